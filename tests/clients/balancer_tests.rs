//! The packaged configuration of HAProxy, before members that refuse puts.

use rustix::process::Signal;

use super::proxy::Proxy;
use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, cluster_command, cluster_of, cluster_options,
    left_out, run_to_end, wait_for_log, wait_until,
};

/// Enough connections for several at each member.
const CONNECTIONS: usize = 12;

const DISK_BYTES: u64 = 512 << 20;

/// Opens connections through the proxy, and returns them with the replies to a put on each.
fn producers(proxy: &Proxy) -> (Vec<Client>, Vec<String>) {
    let put = |_| {
        let mut client = Client::to(proxy.address()).expect("the proxy listens");
        let reply = client.put("0 0 600", b"x").expect("a member answers");
        (client, reply)
    };
    (0..CONNECTIONS).map(put).unzip()
}

#[track_caller]
fn expect_accepted(proxy: &Proxy) {
    let (_, replies) = producers(proxy);
    assert!(replies.iter().all(|it| it.starts_with("INSERTED ")), "{replies:?}");
}

fn wait_until_avoided(proxy: &Proxy, member: usize) {
    wait_for_log(|| proxy.log(), &format!("accepting/member-{} is stopping", member + 1));
}

#[test]
fn a_draining_member_is_avoided_and_workers_reach_a_queue_that_drains_everywhere() {
    let mut cluster = cluster_of(3);
    let Some(proxy) = Proxy::before(&cluster) else { return };
    let (mut workers, _) = producers(&proxy);
    let reserve = |worker: &mut Client| {
        let reply = worker.ask("reserve-with-timeout 0").expect("a member answers");
        reply.strip_prefix("RESERVED ").expect(&reply).split(' ').next().unwrap().to_owned()
    };
    let held: Vec<_> = workers.iter_mut().map(reserve).collect();
    for member in 0..3 {
        expect_accepted(&proxy);
        cluster.signal(member, Signal::USR1);
        wait_until_avoided(&proxy, member);
    }

    let clients = run_to_end(&mut cluster_command(&cluster.data(0), &["clients", "--json"]));
    let clients = clients.filter(|it| it.code == Some(0)).expect("the member answers").stdout;
    assert!(
        !clients.contains("agent"),
        "a check is no agent that could lose its member: {clients}"
    );

    let (mut late, replies) = producers(&proxy);
    assert_eq!(replies, ["DRAINING"; CONNECTIONS]);
    for worker in &mut late {
        let id = reserve(worker);
        worker.expect(&format!("delete {id}"), "DELETED");
    }
    // No connection was closed, so each worker still holds its job.
    for (worker, id) in workers.iter_mut().zip(held) {
        worker.expect(&format!("touch {id}"), "TOUCHED");
    }

    let follower = cluster.follower_beside(usize::MAX);
    cluster.kill(follower);
    cluster.restart(follower);
    wait_for_log(|| proxy.log(), &format!("accepting/member-{} is UP", follower + 1));
    expect_accepted(&proxy);
}

#[test]
#[ignore = "long: .ci/run long"]
fn a_member_with_a_full_disk_is_avoided_until_it_has_room() {
    let options = ClusterOptions { disk_size: Some(DISK_BYTES), ..cluster_options() };
    let mut cluster = match Cluster::start_with(options) {
        Ok(cluster) => cluster,
        Err(why) => return left_out(&format!("a full disk behind HAProxy: {why}")),
    };
    let Some(proxy) = Proxy::before(&cluster) else { return };
    let full = cluster.follower_beside(usize::MAX);
    let disk = cluster.disk(full).expect("it has one");
    disk.fill().expect("it is mounted");
    wait_until("the member refuses puts", PATIENCE, || {
        cluster.client(full).put("0 0 600", b"x").expect("it answers") == "OUT_OF_MEMORY"
    });
    wait_until_avoided(&proxy, full);
    expect_accepted(&proxy);
    disk.drain().expect("it is mounted");
    wait_for_log(|| proxy.log(), &format!("accepting/member-{} is UP", full + 1));
    expect_accepted(&proxy);
}
