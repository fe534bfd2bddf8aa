//! A cluster that is short of CPU recovers from a stall, although all of its clients reconnect at once.

use std::thread::sleep;
use std::time::{Duration, Instant};

use beanpole::client::{Client as RustClient, Options, Session};
use beanpole_protocol::TubeName;
use beanpole_setup::Profile;
use beanpole_testbed::CpuGroup;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};

use super::stall_tests::{CLIENT, busiest, fleet, report};
use crate::support::{Client, Cluster, ClusterOptions, alone, cluster_options, left_out, now};

/// How long both followers are stopped. It exceeds the lease, so the leader disconnects all its clients.
const STALL: Duration = Duration::from_secs(3);

/// A client that has stayed connected is served this soon after the stall, and whenever it asks later.
const SERVED_WITHIN: Duration = Duration::from_secs(3);

/// All clients are back this soon.
const BACK_WITHIN: Duration = Duration::from_secs(60);

const TUBE: &str = "tube-held";

/// It outlasts the test, so that a job is lost only with its session.
const TTR: u32 = 3600;

fn created_cluster() -> Cluster {
    let options = ClusterOptions { is_created: true, ..cluster_options() };
    Cluster::start_with(options).expect("the cluster starts")
}

/// Gives each member `percent` of a core; `None` if this machine cannot.
fn confine(cluster: &Cluster, percent: f64) -> Option<Vec<CpuGroup>> {
    let groups = (0..3).map(|member| CpuGroup::confine(cluster.pid(member), percent));
    let groups = groups.collect::<Result<_, _>>();
    groups.inspect_err(|why| left_out(&format!("members with a CPU quota: {why}"))).ok()
}

/// The longest wait of a put of `client`, which is repeated until `is_over` holds. A put that fails counts as
/// [`BACK_WITHIN`].
fn longest_wait(client: &mut Client, is_over: impl Fn() -> bool) -> Duration {
    let mut longest = Duration::ZERO;
    loop {
        let sent = now();
        client.send(b"put 0 0 60 1\r\nx\r\n").expect("its member reads");
        if !client.reply(BACK_WITHIN).is_some_and(|reply| reply.starts_with(b"INSERTED ")) {
            return BACK_WITHIN;
        }
        longest = longest.max(now() - sent);
        if is_over() {
            return longest;
        }
        sleep(Duration::from_millis(250));
    }
}

/// Stalls the cluster. `touch_all` then touches the job of each client, and returns how many still held theirs by
/// its deadline.
fn recovers(
    (name, count): (&str, u32),
    (mut cluster, percent): (Cluster, f64),
    touch_all: impl FnOnce(Instant) -> usize + Send,
) {
    let leader = cluster.leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let mut connected = cluster.client(followers[0]);
    let Some(groups) = confine(&cluster, percent) else { return };
    let settled = now() + Duration::from_secs(5);
    let before = longest_wait(&mut connected, || now() > settled);
    assert!(before < SERVED_WITHIN, "the quota does not carry the idle clients: {before:?}");

    followers.iter().for_each(|member| cluster.freeze(*member));
    sleep(STALL);
    followers.iter().for_each(|member| cluster.thaw(*member));
    let ended = now();
    let (served, (holders, back)) = std::thread::scope(|scope| {
        let crowd = scope.spawn(|| (touch_all(ended + BACK_WITHIN), now() - ended));
        let served = longest_wait(&mut connected, || crowd.is_finished());
        (served, crowd.join().expect("the clients run"))
    });

    let throttled: u64 = groups.iter().map(CpuGroup::throttled_periods).sum();
    report(&format!(
        "{count} {name}, {percent:.1} % of a core | longest wait of a connected client {served:.1?} | \
         {holders} back with their jobs after {back:.1?} | {throttled} periods throttled"
    ));
    let logs = cluster.logs();
    // A group can be removed only after its process has ended.
    drop(cluster);
    assert!(served < SERVED_WITHIN, "{logs}");
    assert_eq!(holders, count as usize, "{logs}");
    assert!(throttled > 0, "the members were never short of CPU");
}

#[test]
#[ignore = "release: stalls"]
fn four_hundred_agents_return_after_a_stall_of_members_with_twice_their_idle_cpu() {
    const AGENTS: u32 = 400;
    let _alone = alone();
    let cluster = created_cluster();
    let agents = fleet(&cluster, AGENTS);
    let hold_a_job = |mut worker: Client| {
        worker.expect_prefix(&format!("use {TUBE}"), "USING");
        let inserted = worker.put(&format!("0 0 {TTR}"), b"x").expect("the agent answers");
        let id = inserted.strip_prefix("INSERTED ").expect("it may put").to_owned();
        worker.send(format!("reserve-job {id}\r\n").as_bytes()).expect("the agent reads");
        assert!(worker.reply(BACK_WITHIN).is_some_and(|reply| reply.starts_with(b"RESERVED ")));
        (worker, id)
    };
    let mut workers: Vec<_> = agents.iter().map(|agent| hold_a_job(agent.client())).collect();
    let percent = 2.0 * busiest(&cluster, &[0, 1, 2]);
    recovers(("agents", AGENTS), (cluster, percent), |deadline| {
        for (worker, id) in &mut workers {
            drop(worker.send(format!("touch {id}\r\n").as_bytes()));
        }
        let left = || deadline.saturating_duration_since(now()).max(Duration::from_millis(1));
        let replies = workers.iter_mut().filter_map(|(worker, _)| worker.reply(left()));
        replies.filter(|reply| reply == b"TOUCHED\r\n").count()
    });
}

/// A new client, with its own connection to each member.
async fn hold_a_job(profile: &Profile) -> (RustClient, Session, u64) {
    let (members, security) = (profile.client_addresses(), profile.security());
    let client = RustClient::connect_with(members, Options::default(), security);
    let client = client.expect("the options are valid");
    let session = client.session().await.expect("a member serves");
    session
        .use_tube(&TubeName::new(TUBE.as_bytes()).expect("it is a name"))
        .await
        .expect("it may put");
    let id = session.put(0, 0, TTR, "x").await.expect("it may put");
    session.reserve_job(id).await.expect("it may work");
    (client, session, id)
}

/// Waits until a client is connected to all members again, and returns whether it still holds its job.
async fn is_back((client, session, id): &(RustClient, Session, u64)) -> bool {
    // The first reply may come from a follower, long before the crowd has reconnected to the leader.
    let was_held = session.touch(*id).await.is_ok();
    while client.sessions().contains(&None) {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    was_held && session.touch(*id).await.is_ok()
}

#[test]
#[ignore = "release: stalls"]
fn a_thousand_rust_clients_return_after_a_stall_of_members_with_a_tenth_of_a_core() {
    const CLIENTS: u32 = 1000;
    let _alone = alone();
    beanpole_system::open_files::raise_limit();
    let cluster = created_cluster();
    drop(fleet(&cluster, 1));
    let profile = Profile::open(cluster.profile_dir(CLIENT)).expect("an agent has joined");
    let runtime = tokio::runtime::Runtime::new().expect("there are descriptors");
    let arrivals = stream::iter(0..CLIENTS).map(|_| hold_a_job(&profile));
    let workers: Vec<_> = runtime.block_on(arrivals.buffer_unordered(16).collect());
    recovers(("Rust clients", CLIENTS), (cluster, 10.0), |deadline| {
        let back = workers.iter().map(async |worker| {
            tokio::time::timeout_at(deadline.into(), is_back(worker)).await == Ok(true)
        });
        runtime.block_on(join_all(back)).into_iter().filter(|is_back| *is_back).count()
    });
}
