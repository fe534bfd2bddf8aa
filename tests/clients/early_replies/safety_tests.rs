//! Early replies are visible at other members.

use std::time::Duration;

use crate::support::{PATIENCE, alone, cluster_of, now, run_to_end, tube_command};

/// How long a read waits for the commit of an early op.
const READ_WAIT: Duration = Duration::from_millis(250);

/// Checks that a read has the expected text, or lacks it. Only a read that has used up its wait may be repeated.
#[track_caller]
fn observe(mut read: impl FnMut() -> String, text: &str, is_there: bool) {
    let deadline = now() + PATIENCE;
    loop {
        let (started, reply) = (now(), read());
        if reply.contains(text) == is_there {
            return;
        }
        assert!(now() - started >= READ_WAIT && now() < deadline, "{text:?}: {reply}");
    }
}

#[test]
fn other_members_and_operators_see_an_early_reply_at_once() {
    let _alone = alone();
    let cluster = cluster_of(3);
    for (writer, reader) in [(0, 1), (1, 2), (2, 0)] {
        let (mut worker, mut monitor) = (cluster.client(writer), cluster.client(reader));
        worker.expect_prefix("watch a", "WATCHING 2");
        observe(|| monitor.expect_prefix("stats-tube a", ""), "current-watching: 1\n", true);
        worker.expect_prefix("ignore a", "WATCHING 1");
        observe(|| monitor.expect_prefix("list-tubes", "OK "), "- a\n", false);
        worker.expect_prefix(&format!("use used{writer}"), "USING ");
        let list = || {
            run_to_end(&mut tube_command(&cluster.data(reader), &["list"])).expect("it ends").stdout
        };
        observe(list, &format!("used{writer}"), true);
    }
}

#[test]
fn a_tube_that_passes_between_members_keeps_its_pause_only_while_somebody_has_it() {
    let cluster = cluster_of(3);
    let [mut monitor, mut first, mut second] = [0, 1, 2].map(|member| cluster.client(member));
    first.expect_prefix("watch a", "WATCHING 2");
    monitor.expect_prefix("pause-tube a 600", "PAUSED");
    second.expect_prefix("watch a", "WATCHING 2");
    first.expect_prefix("ignore a", "WATCHING 1");
    assert!(monitor.expect_prefix("stats-tube a", "OK ").contains("\npause: 600\n"));
    second.expect_prefix("ignore a", "WATCHING 1");
    first.expect_prefix("watch a", "WATCHING 2");
    observe(|| monitor.expect_prefix("stats-tube a", ""), "\npause: 0\n", true);
}
