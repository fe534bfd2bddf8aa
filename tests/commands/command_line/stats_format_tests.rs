//! `--stats-format`.

use std::fs;

use super::for_both;
use crate::support::{Server, Target};

/// The keys whose values are quoted, in all three kinds of statistics.
fn quoted_keys(target: Target, flags: &[&str]) -> Vec<String> {
    let mut server = Server::with_flags(target, flags);
    let mut client = server.connect();
    assert_eq!(client.put("0 0 60", b"x").expect("a reply"), "INSERTED 1");
    let stats =
        ["stats", "stats-tube default", "stats-job 1"].map(|it| client.ask(it).expect("a reply"));
    stats
        .join("\n")
        .lines()
        .filter_map(|line| Some(line.split_once(": \"")?.0.to_owned()))
        .collect()
}

#[test]
fn format_1_12_quotes_only_the_version_as_beanstalkd_1_12_does() {
    for_both("the format of statistics", |target| {
        let flags: &[&str] =
            if target == Target::Beanpole { &["--stats-format", "1.12"] } else { &[] };
        assert_eq!(quoted_keys(target, flags), ["version"]);
    });
}

#[test]
fn the_flag_overrides_the_configuration_and_the_default_is_1_13() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("config.toml");
    fs::write(&path, "stats_format = 1.12\n").expect("it is writable");
    let config = format!("--config={}", path.display());
    let all = ["version", "hostname", "os", "platform", "name", "tube"];
    assert_eq!(quoted_keys(Target::Beanpole, &[]), all);
    assert_eq!(quoted_keys(Target::Beanpole, &[&config]), ["version"]);
    assert_eq!(quoted_keys(Target::Beanpole, &[&config, "--stats-format=1.13"]), all);
}
