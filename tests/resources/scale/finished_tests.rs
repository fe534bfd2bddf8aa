//! A full ring of finished jobs stays within its memory, and searching it does not delay clients.

use std::io::Write;

use rustix::process::Signal;

use super::{WAIT_MAX, measure};
use crate::support::{Client, Machine, PATIENCE, Server, ServerOptions, Target, alone, now};

const PIPELINED: u64 = 1000;

/// Runs jobs until the oldest records are dropped, and returns their number.
fn fill(mut client: Client, gaps: impl Fn() -> serde_json::Value) -> u64 {
    let mut jobs = 0;
    while jobs % 100_000 > 0 || gaps().get(0).is_none() {
        let job = |id| {
            format!(
                "put 0 0 60 17\r\n{{\"class\":\"Job{:02}\"}}\r\nreserve\r\ndelete {id}\r\n",
                id % 50
            )
        };
        client
            .send((jobs + 1..=jobs + PIPELINED).map(job).collect::<String>().as_bytes())
            .expect("it is served");
        // Parsing each reply would take this build longer than the server needs.
        let last =
            format!("RESERVED {} 17\r\n{{\"class\":\"Job00\"}}\r\nDELETED\r\n", jobs + PIPELINED);
        while !client.unread().ends_with(last.as_bytes()) {
            assert!(client.receive(PATIENCE));
        }
        client.take(client.unread().len());
        jobs += PIPELINED;
    }
    jobs
}

#[test]
#[ignore = "release: finished"]
fn a_full_ring_is_searched_without_delaying_clients() {
    let (_alone, machine) = (alone(), Machine::new());
    let flags = ["--memory=2G", "-F"].map(str::to_owned).into();
    let mut server = Server::start(
        Target::Beanpole,
        ServerOptions { flags, data: Some(machine.path("data")), ..Default::default() },
    );
    let gaps = || machine.json("tube finished -b data")["gaps"].clone();
    let jobs = fill(server.connect(), gaps);
    let memory = machine.json("cluster memory -b data");
    let share = memory["shares"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|it| it["name"] == "finished jobs")
        .expect("it is listed");
    let mut table = format!(
        "| {jobs} jobs: {share} |\n| Command | Time, ms | Longest wait of a client, ms |\n"
    );
    assert!(
        share["used"].as_u64().is_some_and(|used| (39 << 20..=40 << 20).contains(&used)),
        "{share}"
    );
    for (line, text) in [
        ("job 200000", "was deleted"),
        ("job 1", "no record"),
        ("finished", "Job49"),
        ("finished --sort slowest", "Job"),
        ("finished --class none", "CLASS\n\n"),
        ("finished --worker none --sort waited", "CLASS\n\n"),
    ] {
        let started = now();
        let search = |_| {
            assert!(machine.run(&format!("tube {line} -b data")).stdout.contains(text), "{line}")
        };
        let wait = measure::server(&mut server, || (0..10).for_each(search))
            .longest_wait
            .expect("there is a client");
        table += &format!(
            "| tube {line} | {} | {:.1} |\n",
            (now() - started).as_millis() / 10,
            wait.as_secs_f64() * 1e3
        );
        assert!(wait <= WAIT_MAX, "{table}");
    }
    let (started, before) = (now(), gaps());
    server.signal(Signal::TERM).expect("it is running");
    assert!(server.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    table += &format!("| shutdown | {} | |\n", (now() - started).as_millis());
    server.restart();
    assert!(
        machine.run("tube job 200000 -b data").stdout.contains("was deleted"),
        "{before} became {}",
        gaps()
    );
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(std::io::stderr(), "\n{table}").expect("stderr is open");
}
