//! All flags of `agent`, `demo`, `cluster` and `tube`, each with output that shows its effect.

use std::net::TcpListener;
use std::process::Command;

use crate::support::{Ended, Target, run_to_end};

/// All commands about tubes, with all their flags.
const TUBE_COMMANDS: [&str; 17] = [
    "list",
    "list mail* --sort wait --limit 7 --json",
    "jobs mail* --state ready,reserved,delayed,buried --sort priority --older-than 2h --limit 7",
    "job 7",
    "job 7 --raw",
    "search text --tube mail* --state buried --older-than 90 --sort age --limit 7",
    "workers",
    "clear --id 5,7 --yes",
    "kick mail --state buried --older-than 10m --contains text --yes",
    "bury mail --state ready --yes",
    "move mail --to old --yes",
    "copy mail --to old --yes",
    "put mail text --priority 7 --delay 10s --ttr 2m",
    "pause mail* --for 1h",
    "resume mail*",
    "set mail max_failures=3 failed_to=old retry_delays=10s,1m expire=7d max_jobs=9 max_reserved=9 schedule= \
     schedule_body= schedule_ttr=",
    "show mail*",
];

fn run(line: &str) -> Ended {
    let program = Target::Beanpole.program().expect("it was built");
    run_to_end(Command::new(program).args(line.split(' ')).env_remove("BEANPOLE_DATA_DIR"))
        .unwrap_or_else(|| panic!("{line} does not end"))
}

/// Runs a command that has to print `words`, and then end.
fn expect(line: &str, code: i32, words: &str) {
    let ended = run(line);
    assert_eq!(ended.code, Some(code), "{line}: {}", ended.stderr);
    assert!(ended.stderr.contains(words), "{line}: {}", ended.stderr);
}

#[test]
fn every_flag_of_the_agent_the_demo_and_the_cluster_is_taken() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let taken = taken.local_addr().expect("it has an address");
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let dir = scratch.path().display();

    let members = "--members 127.0.0.1:1,127.0.0.1:2";
    for flags in ["--lease 1", "--lease=60", "--verbose", "-V", "--members 127.0.0.1:3"] {
        let line = format!("agent {members} {flags} --listen {taken}");
        expect(&line, 111, &format!("cannot listen on {taken}"));
    }
    expect(&format!("agent --listen {taken}"), 5, "--members");

    let port = taken.port();
    expect(&format!("demo --dir {dir}/demo --port {port}"), 1, &format!("port {port}"));
    assert!(scratch.path().join("demo").is_dir());

    for place in [format!("--data-dir {dir}"), format!("-b {dir}")] {
        for words in ["status --json", "limits --tubes 1 --watches 1 --held 1 --sessions 1"] {
            expect(&format!("cluster {words} {place}"), 69, &format!("{dir}/admin.sock"));
        }
    }
    for words in TUBE_COMMANDS {
        expect(&format!("tube {words} --data-dir {dir}"), 69, &format!("{dir}/admin.sock"));
    }
    std::fs::write(scratch.path().join("file"), format!("data_dir = '{dir}/of-file'\n"))
        .expect("the directory is writable");
    for command in ["cluster status", "tube list"] {
        expect(&format!("{command} --config {dir}/file"), 69, "of-file/admin.sock");
    }
    for command in ["agent", "demo", "cluster", "tube", "health"] {
        let help = run(&format!("{command} --help"));
        assert_eq!((help.code, help.stderr.as_str()), (Some(0), ""), "{command}");
        assert!(help.stdout.contains(&format!("Usage: beanpole {command}")), "{}", help.stdout);
    }
}
