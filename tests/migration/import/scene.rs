//! A beanstalkd that has been worked with, and what a server says about its jobs.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use crate::support::{Client, Ended, Random, Server, ServerOptions, Target, now, run_to_end};

pub(crate) const TUBES: [&str; 4] = ["default", "mails", "a.b/c", "zz"];

/// Fields of `stats-job` that are times: they may differ by the time between two questions.
const TIMES: [&str; 2] = ["age", "time-left"];

/// What a server says about its jobs, by id: the fields of `stats-job`, and the reply to `peek`.
pub(crate) type Jobs = BTreeMap<u64, (Vec<(String, String)>, String)>;

/// A server that has locked and read its directory.
pub(crate) fn server(target: Target, dir: &Path, flags: &[&str]) -> Server {
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let options = ServerOptions { flags, data: Some(dir.to_owned()), ..Default::default() };
    let mut server = Server::start(target, options);
    // beanstalkd listens before it locks.
    server.connect().ask("stats").expect("the server answers");
    server
}

/// Puts jobs and works with them. Returns the greatest id.
pub(crate) fn work(client: &mut Client, random: &mut Random, steps: u64) -> u64 {
    let mut greatest = 0;
    let mut ask = |command: String| client.ask(&command).expect("the server answers");
    TUBES.iter().for_each(|tube| drop(ask(format!("watch {tube}"))));
    for _ in 0..steps {
        ask(format!("use {}", random.pick(&TUBES)));
        let priority = random.within(0..5);
        let delay = random.pick(&[0, 0, 100, 1000]);
        if random.once_in(2) {
            let body: String =
                (0..random.within(0..300)).map(|_| random.pick(&BODY_CHARS)).collect();
            let ttr = random.within(1..1000);
            let reply = ask(format!("put {priority} {delay} {ttr} {}\r\n{body}", body.len()));
            // On a full disk it is refused.
            let Some(id) = reply.strip_prefix("INSERTED ") else { continue };
            greatest = id.parse().expect("an id");
        } else if random.once_in(10) {
            ask(format!("kick {}", random.within(1..4)));
        } else {
            let reserved = ask("reserve-with-timeout 0".to_owned());
            let Some(id) = reserved.split(' ').nth(1).map(str::to_owned) else { continue };
            match random.within(0..6) {
                0 => ask(format!("release {id} {priority} {}", delay + 100)),
                1 => ask(format!("bury {id} {priority}")),
                2 => continue,
                _ => ask(format!("delete {id}")),
            };
        }
    }
    greatest
}

/// Ends of lines and zeros among them, as in binary bodies.
const BODY_CHARS: [char; 6] = ['\r', '\n', '\0', 'a', '7', '\u{1}'];

/// `beanpole import --from FROM`
pub(crate) fn import_command(from: &Path) -> Command {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.arg("import").arg("--from").arg(from);
    command
}

/// Imports into a new data directory, and returns how that has ended.
pub(crate) fn import(from: &Path, flags: &[&str], to: Option<&Path>) -> Ended {
    let mut command = import_command(from);
    command.args(flags);
    if let Some(to) = to {
        command.arg("--data-dir").arg(to);
    }
    run_to_end(&mut command).expect("it ends")
}

/// What `stats-job` and `peek` say about each job.
pub(crate) fn jobs(client: &mut Client, greatest: u64) -> Jobs {
    let mut jobs = BTreeMap::new();
    for id in 1..=greatest {
        let peeked = client.ask(&format!("peek {id}")).expect("the server answers");
        if peeked.starts_with("FOUND") {
            let stats = client.ask(&format!("stats-job {id}")).expect("the server answers");
            let field = |line: &str| {
                let (name, value) = line.split_once(": ")?;
                let is_other = name == "file";
                (!is_other).then(|| (name.to_owned(), value.replace('"', "")))
            };
            jobs.insert(id, (stats.lines().filter_map(field).collect(), peeked));
        }
    }
    jobs
}

/// Fails unless the jobs are the same. Times may differ by what has passed since the first question, at `began`.
pub(crate) fn expect_same(expected: &Jobs, found: &Jobs, began: Instant) {
    // Each server rounds to seconds.
    let seconds = (now() - began).as_secs() + 1;
    let ids = |jobs: &Jobs| jobs.keys().copied().collect::<Vec<_>>();
    assert_eq!(ids(expected), ids(found));
    for (id, (stats, body)) in expected {
        let (found_stats, found_body) = &found[id];
        assert_eq!(body, found_body, "{id}");
        assert_eq!(stats.len(), found_stats.len(), "{id}");
        for ((name, value), (found_name, found_value)) in stats.iter().zip(found_stats) {
            assert_eq!(name, found_name, "{id}");
            if TIMES.contains(&name.as_str()) {
                let [value, found]: [u64; 2] =
                    [value, found_value].map(|value| value.parse().expect("it is a number"));
                assert!(value.abs_diff(found) <= seconds, "{id}: {name} {value}, not {found}");
            } else {
                assert_eq!(value, found_value, "{id}: {name}");
            }
        }
    }
}

/// The order in which workers get the jobs of each tube, first the ready ones, then each buried one after a
/// `kick`, and then the id of a new job.
pub(crate) fn order(client: &mut Client) -> (Vec<String>, u64) {
    let mut order = Vec::new();
    let mut ask = |command: &str| client.ask(command).expect("the server answers");
    for tube in TUBES {
        ask(&format!("watch {tube}"));
        TUBES
            .iter()
            .filter(|other| **other != tube)
            .for_each(|other| drop(ask(&format!("ignore {other}"))));
        ask(&format!("use {tube}"));
        loop {
            let reserved = ask("reserve-with-timeout 0");
            if let Some(id) = reserved.split(' ').nth(1) {
                ask(&format!("delete {id}"));
                order.push(reserved);
            } else if ask("peek-buried") == "NOT_FOUND" {
                break;
            } else {
                ask("kick 1");
            }
        }
    }
    let put = ask("put 0 0 60 0\r\n");
    (order, put.strip_prefix("INSERTED ").expect("it has room").parse().expect("an id"))
}
