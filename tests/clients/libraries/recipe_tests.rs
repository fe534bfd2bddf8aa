//! Each library without an agent, as its recipe shows. If its member is killed or frozen, it changes to
//! another address of its list. No job may be lost, and keys must prevent double
//! puts. Reserved jobs may come again.

use std::thread;
use std::time::Duration;

use super::account::Findings;
use super::crew::Crew;
use super::library::{BEANEATER, GREENSTALK, JACKD, Library, PHEANSTALK};
use crate::support::{Cluster, alone, cluster_of, now};

/// How many puts must succeed while a member is down, and after that.
const PUTS: u64 = 100;
/// The least time for which a member is down. A frozen one is so for longer than the recipes wait for a reply.
const KILLED_FOR: Duration = Duration::from_secs(2);
const FROZEN_FOR: Duration = Duration::from_secs(6);

#[test]
#[ignore = "release: long"]
fn greenstalk_goes_on_at_another_member() {
    goes_on(&GREENSTALK);
}

#[test]
#[ignore = "release: long"]
fn pheanstalk_goes_on_at_another_member() {
    goes_on(&PHEANSTALK);
}

#[test]
#[ignore = "release: long"]
fn beaneater_goes_on_at_another_member() {
    goes_on(&BEANEATER);
}

#[test]
#[ignore = "release: long"]
fn jackd_goes_on_at_another_member() {
    goes_on(&JACKD);
}

/// All clients begin at the first member. When that is killed, they change to the second, which is then frozen.
fn goes_on(library: &Library) {
    if !library.is_there_for("members in a list") {
        return;
    }
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let members: Vec<_> = (0..3).map(|member| cluster.address(member).to_string()).collect();
    wander(library, &mut cluster, &members.join(","));
}

fn wander(library: &Library, cluster: &mut Cluster, addresses: &str) {
    let mut crew = Crew::start(|role| {
        let mut script = library.script("wandering");
        script.args([role, addresses]);
        script
    });
    crew.wait_for_puts(PUTS);
    let began = now();
    cluster.kill(0);
    thread::sleep(KILLED_FOR);
    crew.wait_for_puts(PUTS);
    cluster.restart(0);
    cluster.wait_in_step();
    let restarted = now();
    cluster.freeze(1);
    thread::sleep(FROZEN_FOR);
    crew.wait_for_puts(PUTS);
    cluster.thaw(1);
    cluster.wait_in_step();
    crew.wait_for_puts(PUTS);
    let account = crew.finish(&mut cluster.client(0));
    let killed = account.longest_pause(began, restarted);
    let frozen = account.longest_pause(restarted, now());
    eprintln!("{}: a pause of {killed:?} for a kill, of {frozen:?} for a freeze", library.name);
    let Findings { lost, doubled, held_again, .. } = account.findings();
    let (jobs, again) = (account.put_count(), held_again.len());
    eprintln!("{}: {jobs} jobs, {again} of them held more than once", library.name);
    assert_eq!((lost, doubled), (vec![], vec![]), "{}", cluster.logs());
}
