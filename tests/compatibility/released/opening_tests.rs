//! Tests that this build finds the same jobs as the release, with bodies, order, priorities, states and times
//! to run, and the same counters, pauses and next id.

use std::fs;
use std::process::Command;

use beanpole_finished::{History, Ring, file};
use beanpole_protocol::INHERITANCE_LEVEL;
use beanpole_protocol::admin::{Series, Span};
use beanpole_system::disk::RealDisk;
use serde::Deserialize;
use serde_json::Value;

use super::hosts::{self, Members};
use super::{Left, TURN_ADDRESS, left, take_turn};
use crate::jobs::admin_requests::bytes_tests::expect_bytes_of_jobs;
use crate::support::{Client, Host, PATIENCE, Target, run_to_end, tube_command, wait_until};

#[test]
fn the_data_of_a_server_that_was_killed_under_load_is_complete() {
    for left in left("killed") {
        let server = left.look(left.server());
        left.take_all(server);
    }
}

#[test]
fn a_log_of_overlapping_writes_is_complete() {
    for left in left("overlapping") {
        assert!(padding_records(&left) >= PADDINGS_MIN, "{}", left.name);
        let server = left.look(left.server());
        left.take_all(server);
    }
}

#[test]
fn the_complete_state_is_read_from_run_files_checkpoint_and_log() {
    for left in left("kept") {
        let server = left.look(left.server());
        left.take_all(server);
    }
}

#[test]
fn the_bytes_of_tubes_are_counted_from_the_run_files_of_every_format() {
    for left in left("kept") {
        let _server = left.server();
        expect_bytes_of_jobs(&left.data(1));
    }
}

#[test]
fn three_members_form_their_cluster_again_with_their_old_data() {
    let _turn = take_turn(TURN_ADDRESS);
    for left in left("members") {
        let members = left.members();
        let mut members: Vec<_> = members.into_iter().map(|member| left.look(member)).collect();
        // The other members stay, because the last one needs a majority.
        let last = members.pop().expect("there are three");
        left.take_all(last);
    }
}

#[test]
fn rules_and_the_changes_of_operators_are_read_from_checkpoint_and_log() {
    for left in left("rules") {
        let server = left.look(left.server());
        for name in ["early", "late"] {
            expect_rules(&left, name, FAILURE_RULES);
            let slow =
                r#"{"expire":"40000d","max_reserved":"2","overrun":"10m","retry_delays":"10s,1m"}"#;
            // A pattern that was set before rules were inherited still hides the rules of the broader one.
            let slow = match left.format() >= INHERITANCE_LEVEL {
                true => format!("{},{}", FAILURE_RULES.trim_end_matches('}'), &slow[1..]),
                false => slow.to_owned(),
            };
            expect_rules(&left, &format!("{name}-slow"), &slow);
        }
        // The transcript of 0.2.0 ends an operator's pause with `pause-tube`. Today only an operator can end it.
        if left.stem.ends_with("format-2/rules") {
            let resumed = run_to_end(&mut left.command("tube resume *-slow")).expect("it ends");
            assert_eq!(resumed.code, Some(0), "{resumed:?}");
        }
        left.take_all(server);
    }
}

#[test]
fn a_backup_is_verified_and_restored_with_its_rules() {
    for left in left("backup") {
        restore(&left);
        let server = left.look(left.server());
        expect_rules(&left, "early", FAILURE_RULES);
        left.take_all(server);
    }
}

#[test]
fn failure_records_schedules_pauses_and_tokens_are_read_from_run_files_checkpoint_and_log() {
    left("operated").iter().for_each(expect_everything);
}

#[test]
fn pools_continue_their_rounds_and_rate_limits_and_coalescing_stay_in_force() {
    left("pools").iter().for_each(expect_everything);
}

#[test]
fn pools_that_share_their_workers_continue_their_rounds() {
    left("shared").iter().for_each(expect_everything);
}

/// The rules must have their old effect on new jobs, although the level has risen to one at which they are inherited.
#[test]
fn a_pattern_hides_all_rules_of_broader_ones_in_old_data() {
    left("hidden").iter().for_each(expect_everything);
}

#[test]
fn overdue_jobs_return_without_a_failure_and_ended_overruns_keep_their_results() {
    left("overdue").iter().for_each(expect_everything);
}

#[test]
fn the_timeouts_of_abandoned_jobs_continue_from_a_checkpoint() {
    for left in left("abandoned") {
        let server = left.single();
        let port = server.port().expect("it listens on TCP");
        let connect = || Client::tcp(port).expect("it listens");
        left.answers().compare(|line| left.command(line), connect);
    }
}

#[test]
fn the_end_of_an_overrun_at_a_frozen_member_is_read_from_the_log() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    for left in left("frozen") {
        Members::start(&left).compare_answers(&left);
    }
}

#[test]
fn a_member_that_has_repaired_a_run_file_serves_its_jobs() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    left("repaired").iter().for_each(|left| expect_repaired(left, "damaged"));
}

#[test]
fn a_member_installs_the_copy_that_a_release_has_downloaded_for_its_repair() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    left("repairing").iter().for_each(|left| expect_repaired(left, "repair"));
}

#[test]
fn the_data_of_a_full_disk_is_complete_and_comes_to_own_its_space() {
    for left in left("full") {
        let spares = ["spare-1", "spare-2"].map(|name| left.data(1).join("checkpoints").join(name));
        assert!(!spares.iter().any(|it| it.exists()), "{}", left.name);
        let server = left.look(left.server());
        wait_until("it has both spares", PATIENCE, || spares.iter().all(|it| it.exists()));
        left.take_all(server);
    }
}

#[test]
fn staged_jobs_stay_invisible_until_their_transfers_are_resumed() {
    left("staged").iter().for_each(expect_everything);
}

#[test]
fn the_records_of_finished_jobs_are_read_from_the_history() {
    left("history").iter().for_each(expect_everything);
}

/// A server shows only the last week, so this reads the file itself.
#[test]
fn the_graphs_are_read_from_the_history() {
    for left in left("history") {
        let recorded = fs::read(left.home.path().join("graphs.json")).expect("it was archived");
        let recorded: Value = serde_json::from_slice(&recorded).expect("it is JSON");
        let cluster = u128::from_str_radix(recorded["cluster"].as_str().expect("an id"), 16);
        let (mut history, mut ring) = (History::default(), Ring::new(0));
        file::load(&RealDisk, &left.data(1), cluster.expect("an id"), &mut history, &mut ring)
            .unwrap_or_else(|error| panic!("{}: {error}", left.name));
        for span in Span::ALL {
            let graph = Series::deserialize(&recorded["graphs"][span.name()]).expect("a series");
            let found = history.series(span, graph.now_ms);
            assert_eq!((found.points, found.marks), (graph.points, graph.marks), "{}", left.name);
        }
    }
}

#[test]
fn a_backup_of_a_cluster_is_restored_with_failure_records_schedules_pauses_and_credentials() {
    for left in left("created-backup") {
        restore(&left);
        expect_everything(&left);
    }
}

#[test]
fn a_server_takes_over_its_spares_and_finds_no_job_in_them() {
    for left in left("spares") {
        let spares = ["spare-1", "spare-2"].map(|name| left.data(1).join("checkpoints").join(name));
        assert!(spares.iter().all(|it| it.exists()), "{}", left.name);
        let server = left.look(left.server());
        assert!(spares.iter().all(|it| it.exists()), "{}", left.name);
        left.take_all(server);
    }
}

#[test]
fn a_job_that_was_set_aside_is_reported_until_it_is_deleted() {
    for left in left("unreadable") {
        let server = left.single();
        let port = server.port().expect("it listens on TCP");
        let is_reported = || {
            let status = run_to_end(&mut left.command("cluster status --json")).expect("it ends");
            status.stdout.contains("job 1 is unreadable, and is set aside")
        };
        // Nothing has read the body yet, so only the file `unreadable` can tell.
        wait_until("the problem is reported", PATIENCE, is_reported);
        let host = left.look(Host::One(Box::new(server)));
        let connect = || Client::tcp(port).expect("it listens");
        left.answers().compare(|line| left.command(line), connect);
        wait_until("the problem ends", PATIENCE, || !is_reported());
        left.take_all(host);
    }
}

#[test]
fn pools_deliver_by_the_time_that_their_tubes_have_used() {
    left("timed").iter().for_each(expect_everything);
}

/// The level does not rise meanwhile, so the rules must also have their old effect on new jobs.
#[test]
fn tubes_inherit_the_same_rules_as_in_the_release() {
    left("inherited").iter().for_each(expect_everything);
}

#[test]
fn pauses_of_patterns_raised_ids_burials_and_releases_are_read_from_checkpoint_and_log() {
    left("actions").iter().for_each(expect_everything);
}

#[test]
fn silent_agents_keep_their_jobs_and_crashed_ones_have_lost_theirs() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    for left in left("silent") {
        Members::start(&left).compare_answers(&left);
    }
}

#[test]
fn a_member_replaces_the_files_that_a_release_has_marked_as_outdated() {
    let _turn = take_turn(hosts::TURN_ADDRESS);
    for left in left("outdated") {
        assert!(left.home.path().join("3/beanpole/member/outdated").exists(), "{}", left.name);
        let members = Members::start(&left);
        members.compare_answers(&left);
        assert!(!members.machines[2].data().join("outdated").exists(), "{}", left.name);
    }
}

/// As in `generator/queue_scenes.py`.
const PADDINGS_MIN: usize = 100;

/// Only overlapping writes leave these records. See "Write-ahead log" in `docs/internals/STORAGE.md`.
fn padding_records(left: &Left) -> usize {
    let is_padding = |head: &&[u8]| head.starts_with(b"rec1") && head.ends_with(&[9, 0, 0, 0]);
    let files = fs::read_dir(left.data(1).join("wal")).expect("there is a log");
    let files =
        files.map(|file| fs::read(file.expect("it is listed").path()).expect("it is a file"));
    files.map(|bytes| bytes.windows(12).step_by(8).filter(is_padding).count()).sum()
}

fn restore(left: &Left) {
    fs::create_dir(left.home.path().join("1")).expect("the directory is writable");
    for arguments in ["backup check backup", "restore --from backup --data-dir 1/data"] {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.current_dir(left.home.path()).args(arguments.split(' '));
        let ended = run_to_end(&mut command).expect("it ends");
        assert_eq!(ended.code, Some(0), "{arguments}: {ended:?}");
    }
}

/// Starts a single server, and compares it with both the transcript and the answers.
fn expect_everything(left: &Left) {
    let server = left.single();
    let port = server.port().expect("it listens on TCP");
    let host = left.look(Host::One(Box::new(server)));
    left.answers().compare(|line| left.command(line), || Client::tcp(port).expect("it listens"));
    left.take_all(host);
}

/// Takes the jobs of the damaged file from the third member, at which the release has left `folder`.
fn expect_repaired(left: &Left, folder: &str) {
    assert!(left.home.path().join("3/beanpole/member").join(folder).exists(), "{}", left.name);
    let members = Members::start(left);
    members.compare_answers(left);
    let data = members.machines[2].data();
    assert!(data.join("damaged").exists() && !data.join("repair").exists(), "{}", left.name);
}

const FAILURE_RULES: &str = r#"{"failed_to":"failed","max_failures":"1","max_jobs":"5"}"#;

fn expect_rules(left: &Left, tube: &str, expected: &str) {
    let shown = run_to_end(&mut tube_command(&left.data(1), &["show", tube, "--json"]));
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("it is JSON");
    assert_eq!(parse(&shown.expect("it ends").stdout)["rules"][0]["values"], parse(expected));
}
