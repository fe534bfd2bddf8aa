//! What commands print and how they exit must not mislead an operator or a script.

use std::fs::{self, File};
use std::process::Command;

use tempfile::TempDir;

use super::run;
use crate::support::{
    Ended, PATIENCE, Process, Server, ServerOptions, Target, run_to_end, tube_command, wait_for_log,
};

struct Scene {
    server: Server,
    data: TempDir,
}

impl Scene {
    fn start(flags: &[&str]) -> Self {
        let data = tempfile::tempdir().expect("a temporary directory can be made");
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let options = ServerOptions { data: Some(data.path().into()), flags, ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        server.connect().ask("list-tube-used").expect("it serves");
        Self { server, data }
    }

    fn put(&mut self, body: &str) {
        let reply = self.server.connect().put("0 0 60", body.as_bytes()).expect("it serves");
        assert!(reply.starts_with("INSERTED"), "{reply}");
    }

    fn run(&self, line: &str) -> Ended {
        let data = self.data.path().to_str().expect("it is ASCII");
        run(Target::Beanpole, &line.split(' ').chain(["-b", data]).collect::<Vec<_>>())
    }

    fn output(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }
}

fn program() -> Command {
    Command::new(Target::Beanpole.program().expect("it was built"))
}

#[test]
fn the_long_help_can_be_piped() {
    let ended = run(Target::Beanpole, &["--help"]);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    assert_eq!(ended.stdout, run(Target::Beanpole, &["-h"]).stderr);
}

#[test]
fn a_count_is_not_called_a_size() {
    for (value, cause) in [("99999999999999999999", "the maximum is 9"), ("x", "expected a whole")]
    {
        let ended = run(Target::Beanpole, &["--checkpoint-ops-max", value]);
        let words = format!("invalid value for --checkpoint-ops-max: {value}: {cause}");
        assert!(ended.code == Some(5) && ended.stderr.contains(&words), "{ended:?}");
    }
}

#[test]
fn output_that_cannot_be_written_fails_the_command() {
    let mut scene = Scene::start(&[]);
    scene.put("no line end");
    let mut check = program();
    check.arg("--check-config");
    for mut command in [tube_command(scene.data.path(), &["job", "1", "--raw"]), check] {
        let full = File::create("/dev/full").expect("Linux has it");
        let process = Process::start(command.stdout(full).stderr(std::process::Stdio::null()));
        let status = process.expect("it starts").wait_for_end(PATIENCE).expect("it ends");
        assert_eq!(status.code(), Some(1), "{command:?}");
    }
}

#[test]
fn options_conflict_across_a_subcommand() {
    let mut scene = Scene::start(&[]);
    scene.put("x");
    for line in ["tube --json job 1 --raw", "tube --config none.toml list"] {
        let ended = scene.run(line);
        assert!(ended.code == Some(5) && ended.stderr.contains("cannot be used with"), "{ended:?}");
    }
    assert!(scene.output("tube --json job 1").starts_with('{'));
}

#[test]
fn an_endless_pause_is_listed_as_such() {
    let scene = Scene::start(&[]);
    scene.output("tube pause default");
    assert!(scene.output("tube list").contains(" until resumed "));
    scene.output("tube pause default --for 400d");
    assert!(scene.output("tube list").contains(" 399 d "));
}

#[test]
fn tables_use_the_documented_name_of_a_rule() {
    let scene = Scene::start(&[]);
    for line in
        ["tube set * max_failures=1 dead_letter=old", "tube show", "tube set mail max_jobs=1"]
    {
        let output = scene.output(line);
        assert!(output.contains("dead_letter") && !output.contains("failed_to"), "{output}");
    }
}

#[test]
fn a_class_is_found_as_it_is_shown() {
    let mut scene = Scene::start(&[]);
    scene.put(r#"{"displayName":"App\\Jobs\\SendMail"}"#);
    scene.put(r#"{"displayName":"App\\Jobs\\SendSms"}"#);
    assert!(scene.output("tube job 1").contains(r" App\Jobs\SendMail"));
    assert_eq!(scene.output(r"tube search App\Jobs\SendMail").lines().count(), 2);
    let cleared = scene.output(r"tube clear * --yes --contains App\Jobs\SendMail");
    assert_eq!(cleared, "jobs deleted: 1\n");
}

#[test]
fn a_snapshot_of_top_has_no_key_legend() {
    let shown = Scene::start(&[]).output("top --once --every 1");
    assert!(shown.lines().last().is_some_and(|line| line.starts_with("default ")), "{shown}");
}

#[test]
fn top_needs_no_token_on_the_host_of_the_server() {
    let tokens = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&tokens, "anonymous: put=*\n").expect("the file is writable");
    let mut scene = Scene::start(&["--tokens", tokens.path().to_str().expect("it is ASCII")]);
    scene.put("x");
    let json: serde_json::Value =
        serde_json::from_str(&scene.output("top --once --json")).expect("it is JSON");
    assert_eq!(json["server"]["cmd-put"], 1, "{json}");
    assert_eq!(json["tubes"][0]["current-jobs-urgent"], 1, "{json}");
}

#[test]
fn a_tokens_file_may_have_carriage_returns_as_line_ends() {
    let tokens = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&tokens, "# Clients\ranonymous: put=*\r").expect("the file is writable");
    Scene::start(&["--tokens", tokens.path().to_str().expect("it is ASCII")]).put("x");
}

#[test]
fn only_limits_that_an_operator_has_set_cause_a_warning() {
    let scene = Scene::start(&["--memory", "96M"]);
    scene.output("cluster limits --tubes 999999");
    let log = wait_for_log(|| scene.server.log(), "limits changed");
    let (start, _) = log.split_once("limits changed").expect("it was awaited");
    assert!(!start.contains("exceed the memory budget"), "{log}");
    wait_for_log(|| scene.server.log(), "exceed the memory budget");
}

#[test]
fn health_ignores_the_service_variables_of_kubernetes() {
    let server = Server::with_flags(Target::Beanpole, &["--metrics", "0"]);
    let port = crate::monitoring::metrics::port(&server.log()).expect("the log names the port");
    let mut health = program();
    health.arg("health").env("BEANPOLE_METRICS", port.to_string());
    let ended = run_to_end(health.env("BEANPOLE_PORT", "tcp://10.96.0.7:11300")).expect("it ends");
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
