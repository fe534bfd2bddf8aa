//! Durations, sizes and words are accepted in the same forms everywhere.

use std::fs;
use std::process::Command;

use super::run;
use crate::support::{Server, ServerOptions, Target, run_to_end, tube_command};

#[test]
fn an_ambiguous_duration_is_a_usage_error() {
    for line in [
        "tube -b none clear t --older-than 1M --yes",
        "tube -b none set t expire=1M",
        "tube -b none pause t --for 1M",
        "top unix:none --once --every 1M",
        "--check-config -f 1M",
    ] {
        let ended = run(Target::Beanpole, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(ended.code, Some(5), "{line}: {ended:?}");
        assert!(ended.stderr.contains("M is ambiguous (month or minute)"), "{line}: {ended:?}");
    }
}

#[test]
fn flags_variables_and_the_file_accept_the_same_values() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let file = scratch.path().join("config.toml");
    let program = Target::Beanpole.program().expect("it was built");
    for (key, toml, expected) in [
        ("sync_every", "'50ms'", "50"),
        ("sync_every", "'1.5s'", "1500"),
        ("memory", "'512Mi'", "536870912"),
        ("disk_free_min", "'1.5G'", "1610612736"),
        ("job_size_max", "'1.5 KiB'", "1536"),
        ("metrics", "11380", "\"11380\""),
    ] {
        fs::write(&file, format!("{key} = {toml}")).expect("the directory is writable");
        let value = toml.trim_matches('\'');
        for command in [
            Command::new(&program).arg(format!("--{}={value}", key.replace('_', "-"))),
            Command::new(&program).env(format!("BEANPOLE_{}", key.to_uppercase()), value),
            Command::new(&program).arg("--config").arg(&file),
        ] {
            let ended = run_to_end(command.arg("--check-config")).expect("it ends");
            let line = format!("\n{key} = {expected} ");
            assert!(ended.stdout.contains(&line), "{command:?}: {ended:?}");
        }
    }
}

#[test]
fn tube_commands_accept_common_spellings() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let data = scratch.path().join("data");
    let options = ServerOptions { data: Some(data.clone()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    let mut client = server.connect();
    let tube = |arguments: &[&str]| {
        let ended = run_to_end(&mut tube_command(&data, arguments)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{arguments:?}: {ended:?}");
        ended.stdout
    };
    tube(&["put", "t", "hello", "--delay", "1h30m", "--ttr", "10 min"]);
    let stats = client.ask("stats-job 1").expect("it serves");
    assert!(stats.contains("\ndelay: 5400\nttr: 600\n"), "{stats}");
    assert!(tube(&["jobs", "t", "--state", "Buried,DELAYED", "--sort", "Age"]).contains("hello"));
    assert!(!tube(&["jobs", "t", "--older-than", "1.5h"]).contains("hello"));
    let json = tube(&["set", "t", "expire=1w", "dead_letter=old", "schedule=@daily", "--json"]);
    let values = r#"{"expire":"7d","failed_to":"old","overrun":"10m","schedule":"0 0 * * *"}"#;
    assert!(json.contains(values), "{json}");
}
