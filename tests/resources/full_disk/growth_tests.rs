//! The state also grows without puts. On a full disk, that is refused before it could block the log or exhaust the memory.

use beanpole_testbed::FileSystem;

use super::servers::Servers;
use crate::support::{Client, alone, left_out};

const BATCH: usize = 500;

/// A server with so many tiny jobs, whose disk another program keeps full.
fn full_server(jobs: usize) -> Option<(Servers, Client)> {
    let started = Servers::start(1, (FileSystem::Ext4, 500 << 20), &["--memory", "96M"]);
    let servers =
        started.inspect_err(|why| left_out(&format!("the fault full-disk: {why}"))).ok()?;
    let mut client = servers.connect(0).expect("it listens");
    for _ in 0..jobs / BATCH {
        let replies = ask(&mut client, (0..BATCH).map(|_| "put 0 0 600 1\r\nx".to_owned()));
        assert!(replies.iter().all(|reply| reply.starts_with("INSERTED")), "{replies:?}");
    }
    servers.disks().try_for_each(|disk| disk.keep_full()).expect("it can be filled");
    Some((servers, client))
}

fn ask(client: &mut Client, commands: impl Iterator<Item = String>) -> Vec<String> {
    let commands = Vec::from_iter(commands.map(|command| command + "\r\n"));
    client.send(commands.concat().as_bytes()).expect("it takes commands");
    Vec::from_iter(commands.iter().map(|_| client.reply_line().expect("it answers")))
}

fn delete_all(client: &mut Client, jobs: usize) {
    for first in (1..=jobs).step_by(BATCH) {
        let replies = ask(client, (first..first + BATCH).map(|id| format!("delete {id}")));
        assert!(replies.iter().all(|reply| reply == "DELETED"), "{replies:?}");
    }
}

#[test]
#[ignore = "release: draining"]
fn releases_are_refused_before_evicted_jobs_exhaust_the_memory() {
    const JOBS: usize = 500_000;
    let _alone = alone();
    let Some((mut servers, mut client)) = full_server(JOBS) else { return };
    let refused_at = (1..=JOBS).step_by(BATCH).find(|first| {
        let both = |id| [format!("reserve-job {id}"), format!("release {id} 0 3600")];
        let replies = ask(&mut client, (*first..first + BATCH).flat_map(both));
        replies.iter().any(|reply| reply == "OUT_OF_MEMORY")
    });
    assert!(refused_at.is_some_and(|at| (50_000..250_000).contains(&at)), "{refused_at:?}");
    servers.restart(0).unwrap();
    delete_all(&mut servers.connect(0).unwrap(), JOBS);
}

#[test]
#[ignore = "release: draining"]
fn new_tubes_are_refused_before_a_checkpoint_outgrows_its_file() {
    const JOBS: usize = 1000;
    let _alone = alone();
    let Some((servers, mut client)) = full_server(JOBS) else { return };
    let refused_at = (0..90_000).step_by(BATCH).find(|first| {
        let watches = (*first..first + BATCH).map(|tube| format!("watch {tube:0>200}"));
        ask(&mut client, watches).iter().any(|reply| reply == "OUT_OF_MEMORY")
    });
    assert!(refused_at.is_some_and(|at| at >= 1000), "{refused_at:?}");
    // These fill the log's files twice.
    let mut worker = servers.connect(0).unwrap();
    for _ in 0..250 {
        let replies = ask(&mut worker, (0..BATCH).map(|tube| format!("use {tube:0>200}")));
        assert!(replies.iter().all(|reply| reply.starts_with("USING")), "{replies:?}");
    }
    delete_all(&mut worker, JOBS);
}
