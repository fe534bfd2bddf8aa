//! Schedules on real members. When turns come is tested in `crates/cluster/coordination`.

use std::thread::sleep;
use std::time::Duration;

use beanpole_system::clock::{Clock, SystemClock};

use super::set;
use crate::support::{PATIENCE, cluster_of};

const MINUTE: Duration = Duration::from_secs(60);

/// How much of the present minute has passed.
fn passed() -> Duration {
    let wall = SystemClock::new(None).wall_nanos();
    Duration::from_nanos(wall % u64::try_from(MINUTE.as_nanos()).expect("it is short"))
}

#[test]
#[ignore = "release: long"]
fn each_turn_puts_one_job_while_leaders_die() {
    let mut cluster = cluster_of(3);
    // The rule has to be there before the first turn.
    if MINUTE - passed() < Duration::from_secs(10) {
        sleep(MINUTE - passed());
    }
    set(&cluster, "report", &["schedule=* * * * *", "schedule_body=now"]);
    // One leader dies before it can propose the turn, and one when it has.
    for (turn, after) in [(1, Duration::ZERO), (2, Duration::from_millis(20))] {
        let leader = cluster.leader();
        sleep(MINUTE - passed() + after);
        cluster.kill(leader);
        let created = format!("total-jobs: {turn}\n");
        cluster.wait_for(&created, PATIENCE, |it| {
            it.client((leader + 1) % 3)
                .ask("stats-tube report")
                .is_ok_and(|it| it.contains(&created))
        });
        cluster.restart(leader);
        cluster.wait_in_step();
    }
    // A repeated turn would come within a second.
    sleep(Duration::from_secs(5));
    let stats = cluster.client(0).ask("stats-tube report").expect("a reply");
    assert!(stats.contains("total-jobs: 2\n"), "{stats}");
}
