//! The bench leaves no job behind, deletes nobody else's, and does not mistake a rule for a loss.

use super::running::{Bench, Single, TUBE, jobs, port};
use crate::support::Machine;

#[track_caller]
fn expect_refusal(host: &Machine, arguments: &str, code: i32, words: &str) {
    let ended = host.run(&format!("bench {arguments}"));
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(code), ""), "{arguments}: {ended:?}");
    assert!(ended.stderr.contains(words), "{arguments}: {ended:?}");
}

#[test]
fn the_load_ends_by_itself_after_the_jobs_that_were_asked_for() {
    let server = Single::start();
    let output = server.machine.output(&format!("bench {} --seconds 2 --rate 1", server.address()));
    assert!(output.contains("\n     2  "), "{output}");
    assert!(output.ends_with("\njobs: 2 delivered, 0 lost, 0 repeated\n"), "{output}");
    assert_eq!(jobs(server.client()), 0);
}

#[test]
fn invalid_flags_are_refused_before_a_connection_is_tried() {
    let host = Machine::new();
    let address = format!("127.0.0.1:{}", port(&host));
    for (flag, value) in [
        ("--rate", "0"),
        ("--rate", "fast"),
        ("--seconds", "0"),
        ("--connections", "0"),
        ("--connections", "257"),
        ("--size", "31"),
        ("--size", "1G"),
        ("--tube", "a*"),
        ("--tube", "default"),
    ] {
        expect_refusal(&host, &format!("{address} {flag} {value}"), 5, flag);
    }
    expect_refusal(&host, &format!("tls:{address}"), 5, "the address of an agent");
    expect_refusal(&host, &address, 69, "no answer from");
}

#[test]
fn an_unsuitable_tube_is_refused_and_stays_as_it_was() {
    let server = Single::start();
    let mut worker = server.client();
    worker.expect("watch watched", "WATCHING 2");
    server.tube("put filled text --delay 1h");
    server.tube("pause paused");
    server.tube("set * coalesce=true");
    for (options, words) in [
        ("--tube watched", "has workers"),
        ("--tube filled", "has jobs"),
        ("--tube paused", "is paused"),
        ("--size 1M", "Lower --size"),
        ("", "\"beanpole tube set 'beanpole-bench' coalesce=false\""),
    ] {
        expect_refusal(&server.machine, &format!("{} {options}", server.address()), 1, words);
        assert_eq!(jobs(server.client()), 1, "{options}");
    }
    server.tube("set beanpole-bench coalesce=false");
    server.machine.output(&format!("bench {} --seconds 1", server.address()));
}

#[test]
fn jobs_that_rules_refuse_or_set_aside_are_not_lost() {
    let server = Single::start();
    server.tube("set bean* rate=1/s max_jobs=10 expire=1s dead_letter=failed");
    let outcome = Bench::start(&server.address(), "--rate 200").interrupt();
    outcome.expect(0, &["refused", "withheld"], &["lost", "repeated"]);
    assert_eq!(jobs(server.client()), 0);
}

#[test]
fn the_backlog_is_bounded_while_nothing_is_delivered() {
    let server = Single::start();
    server.tube("set * rate=1/h");
    let bench = Bench::start(&server.address(), "--rate max");
    bench.wait_for_second(|puts, _| puts == 0);
    assert!(jobs(server.client()) <= 272);
    bench.interrupt().expect(0, &["withheld"], &["lost", "refused"]);
    assert_eq!(jobs(server.client()), 0);
}

#[test]
fn a_job_of_another_client_stops_the_bench_and_is_kept() {
    let server = Single::start();
    let bench = Bench::start(&server.address(), "");
    let mut application = server.client();
    application.expect_prefix(&format!("use {TUBE}"), "USING");
    let inserted = application.put("77 0 60", b"mail").unwrap();
    let outcome = bench.outcome();
    outcome.expect(1, &[], &["lost", "repeated"]);
    assert!(outcome.output.contains("another client has put job"), "{}", outcome.output);
    let stats = application.expect_prefix(&inserted.replace("INSERTED", "stats-job"), "OK");
    assert!(stats.contains("state: ready\npri: 77\n"), "{stats}");
    assert!(stats.contains("\nreserves: 1\n"), "{stats}");
    assert_eq!(jobs(application), 1);
}

#[test]
fn a_late_worker_of_a_pool_stops_the_bench() {
    let server = Single::start();
    server.tube("set bean* pool=all");
    let bench = Bench::start(&server.address(), "");
    let mut worker = server.client();
    worker.expect("watch all", "WATCHING 2");
    let outcome = bench.outcome();
    assert!(outcome.output.contains("has workers"), "{}", outcome.output);
    assert_eq!(jobs(worker), 0);
}

#[test]
fn a_client_that_deletes_jobs_is_named_as_the_cause_of_their_loss() {
    let server = Single::start();
    let bench = Bench::start(&server.address(), "");
    let mut other = server.client();
    other.expect_prefix(&format!("use {TUBE}"), "USING");
    crate::support::wait_until("it has deleted a job", crate::support::PATIENCE, || {
        let found = other.ask("peek-delayed").unwrap();
        found
            .split(' ')
            .nth(1)
            .is_some_and(|id| other.ask(&format!("delete {id}")).unwrap() == "DELETED")
    });
    let outcome = bench.interrupt();
    assert!(outcome.output.contains("another client deletes jobs"), "{}", outcome.output);
    assert_eq!(jobs(other), 0);
}

#[test]
fn a_stall_of_deliveries_shows_in_the_result() {
    let server = Single::start();
    let bench = Bench::start(&server.address(), "");
    server.client().expect(&format!("pause-tube {TUBE} 4"), "PAUSED");
    bench.wait_for_second(|_, deletes| deletes == 0);
    bench.wait_for_work();
    let outcome = bench.interrupt();
    assert!(outcome.number("longest_wait_ms") > 2000.0, "{}", outcome.output);
}
