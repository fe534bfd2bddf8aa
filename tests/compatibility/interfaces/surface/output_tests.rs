//! The exit codes and the JSON of commands.

use std::fs;

use serde_json::Value;

use super::{Surface, compare, help, run, work};
use crate::support::{
    Client, Ended, Machine, PATIENCE, Process, Server, Target, cluster_of, wait_for_log, wait_until,
};

/// In this order, each of them has a result. They are recorded under their first three words.
const JSON_COMMANDS: [&str; 22] = [
    "tube set mail max_failures=3 failed_to=failed retry_delays=10s expire=7d max_jobs=9 max_reserved=9",
    "tube show mail",
    "tube put mail text --delay 1h",
    "tube pause mail --for 1h",
    "tube list",
    "tube resume mail",
    "tube jobs mail",
    "tube jobs mail --limit 1",
    "tube job 1",
    "tube job 99",
    "tube search text",
    "tube workers",
    "tube bury mail --yes",
    "tube kick mail --yes",
    "tube copy mail --to other --yes",
    "tube move other --to old --yes",
    "tube clear old --yes",
    "tube finished",
    "tube release mail --yes",
    "cluster status",
    "cluster limits",
    "cluster memory",
];

/// The options for the member of a [`Machine`].
const MEMBER: &str = "-b beanpole/member";

/// For a member at which job 1 has failed and job 2 is reserved. In this order, each of them has a result.
const MEMBER_COMMANDS: [&str; 31] = [
    "tube failed",
    "tube failed --summary",
    "tube job 1",
    "tube job 2",
    "tube jobs failed",
    "tube list --limit 1",
    "tube workers",
    "tube clear failed --dry-run",
    "tube retry mail --dry-run",
    "tube retry mail --yes",
    "tube set mail backoff=1s",
    "tube set report schedule=@yearly schedule_zone=UTC schedule_body=text schedule_ttr=1m",
    "tube show report",
    "token new shop --allow put=mail",
    "token new shop --allow put=mail --offline",
    "cluster invite --agent app --allow put=mail",
    "token list",
    "cluster clients",
    "token set shop --allow put=sms",
    "token set nobody --allow put=sms",
    "token revoke shop",
    "token revoke nobody",
    "top --once",
    "health",
    "backup --to backup",
    "cluster recovery-key",
    "cluster history",
    "cluster dismiss no-redundancy",
    "cluster finish-upgrade",
    "cluster check",
    "cluster init",
];

/// They need no server, but the backup and the binlog.
const FILE_COMMANDS: [&str; 6] = [
    "backup check backup",
    "restore --from backup --data-dir restored",
    "import --from binlog --dry-run",
    "import --from binlog --data-dir imported",
    "cluster certificates --to tls app",
    "token new shop --allow put=mail --tokens tokens",
];

#[test]
fn released_json_keeps_its_keys_and_types() {
    let mut surface = Surface::new();
    describe_tube_commands(&mut surface);
    describe_created_cluster(&mut surface);
    describe_hidden_rules(&mut surface);
    describe_move(&mut surface);
    describe_bench(&mut surface);
    compare("json", &surface);

    let flags = help::describe();
    let is_described = |command: &&str| {
        let mut rests = surface.iter().filter_map(|line| line.strip_prefix(*command));
        rests.any(|rest| rest.starts_with([' ', ':']))
    };
    let with_json = flags.iter().filter_map(|line| line.strip_suffix(" --json"));
    let missing: Vec<_> = with_json.filter(|command| !is_described(command)).collect();
    assert!(missing.is_empty(), "these commands have --json, and must be run here: {missing:?}");
}

fn describe_tube_commands(surface: &mut Surface) {
    let cluster = cluster_of(1);
    let _worker = work(cluster.client(0));
    for command in JSON_COMMANDS {
        let ended = run(&format!("{command} --json --data-dir {}", cluster.data(0).display()));
        describe(&command.split(' ').take(3).collect::<Vec<_>>().join(" "), &ended, surface);
    }
}

fn describe_created_cluster(surface: &mut Surface) {
    let first = Machine::new();
    let (mut server, created) = set_up(&first, "cluster create", "65535");
    describe_json("cluster create: ", &created, surface);
    let worker = fail_a_job(&first);
    for command in MEMBER_COMMANDS {
        describe(command, &first.run(&format!("{command} {MEMBER} --json")), surface);
    }
    drop(worker);
    write_binlog(&first);
    for command in FILE_COMMANDS {
        describe(command, &first.run(&format!("{command} --json")), surface);
    }
    let invitation = first.json(&format!("cluster invite --admin ops {MEMBER}"));
    describe("login", &first.run(&format!("login {} --json", token(&invitation))), surface);
    describe("point", &first.run(&format!("point 127.0.0.1:{} --json", first.port + 90)), surface);
    describe_second_member(&first, token(&created), surface);
    for command in ["cluster rotate --wait 0s", "cluster rotate --status"] {
        describe(command, &first.run(&format!("{command} {MEMBER} --json")), surface);
    }

    server.kill();
    describe_recovery(&first, surface);
}

fn describe_recovery(stopped: &Machine, surface: &mut Surface) {
    let recover = format!("cluster recover {MEMBER} --to recovered --json");
    let refusal = stopped.run(&recover).stderr;
    let word = refusal.split_whitespace().find(|word| word.starts_with("lost-"));
    let word = word.unwrap_or_else(|| panic!("no word to confirm: {refusal}"));
    describe("cluster recover", &stopped.run(&format!("{recover} --confirm {word}")), surface);
    // `recover` refuses a directory that is not damaged.
    fs::remove_file(stopped.data().join("identity")).expect("a server was here");
    let ended = stopped.run("recover --from beanpole/member --to salvaged --json");
    describe("recover", &ended, surface);
}

fn describe_second_member(first: &Machine, token: &str, surface: &mut Surface) {
    let second = Machine::new();
    // `cluster status` reports the different setting as a problem.
    let (_server, joined) = set_up(&second, &format!("join {token}"), "1000");
    describe_json("join: ", &joined, surface);
    let address = format!("127.0.0.1:{}", second.port + 90);
    for command in [
        "cluster status --profile default".to_owned(),
        format!("cluster add ADDRESS {MEMBER}"),
        format!("cluster replace 99 ADDRESS {MEMBER}"),
        format!("cluster transfer 99 {MEMBER}"),
        format!("cluster remove 2 {MEMBER}"),
    ] {
        let ended = first.run(&format!("{} --json", command.replace("ADDRESS", &address)));
        describe(command.trim_end_matches(MEMBER).trim_end(), &ended, surface);
    }
}

/// A new pattern hides the rules that are not inherited.
fn describe_hidden_rules(surface: &mut Surface) {
    let host = Machine::new();
    let _server = host.create("");
    host.output(&format!("tube set mail* expire=1h {MEMBER}"));
    let command = "tube set mail backoff=1s";
    describe(command, &host.run(&format!("{command} {MEMBER} --json")), surface);
}

fn describe_move(surface: &mut Surface) {
    let [mut from, to] = [(); 2].map(|()| Server::with_flags(Target::Beanpole, &[]));
    from.connect().put("0 0 60", b"text").expect("a reply");
    for command in ["move --dry-run", "move"] {
        let line = format!("{command} --from {} --to {} --json", from.address(), to.address());
        describe(command, &run(&line), surface);
    }
}

fn describe_bench(surface: &mut Surface) {
    let server = Server::with_flags(Target::Beanpole, &[]);
    describe("bench", &run(&format!("bench {} --seconds 1 --json", server.address())), surface);
}

/// Runs `cluster create` or `join` until it has printed its JSON.
fn set_up(machine: &Machine, line: &str, job_size_max: &str) -> (Process, Value) {
    let mut command = machine.command(&machine.on_loopback(&format!("{line} --json")));
    command.env("BEANPOLE_JOB_SIZE_MAX", job_size_max).env("BEANPOLE_SEGMENT_SIZE_MAX", "1M");
    let server = machine.spawn(&mut command);
    let log = wait_for_log(|| machine.log(), "\n{\"");
    let printed = log.lines().find(|line| line.starts_with("{\"")).expect("it was waited for");
    (server, serde_json::from_str(printed).unwrap_or_else(|_| panic!("{log}")))
}

fn token(answer: &Value) -> &str {
    answer["token"].as_str().unwrap_or_else(|| panic!("no token: {answer}"))
}

/// Makes job 1 a dead letter whose last worker had a token. Returns a worker that holds job 2.
fn fail_a_job(machine: &Machine) -> Client {
    let json = |line: &str| machine.json(&format!("{line} {MEMBER}"));
    json("tube set mail* max_failures=1 dead_letter=failed");
    let auth = format!("auth worker {}", token(&json("token new worker --allow work=mail")));
    let [failing, holding] = [1, 2].map(|id| {
        json(r#"tube put mail {"displayName":"Mail"}"#);
        let mut worker = Client::unix(&machine.data().join("client.sock")).expect("it listens");
        assert_eq!(worker.ask(&auth).expect("a reply"), "AUTHORIZED");
        assert_eq!(worker.ask("watch mail").expect("a reply"), "WATCHING 2");
        let reserved = worker.ask("reserve").expect("a reply");
        assert!(reserved.starts_with(&format!("RESERVED {id} ")), "{reserved}");
        worker
    });
    drop(failing);
    wait_until("the job has failed", PATIENCE, || json("tube job 1")["job"]["tube"] == "failed");
    holding
}

/// Writes a binlog of beanstalkd 1.12 with one ready job, so that beanstalkd need not be installed.
fn write_binlog(machine: &Machine) {
    let (version, tube, body, ready) = (7_u32, b"mail", b"text\r\n", 1);
    // The id, the TTR, the size of the body, the time of the put and the state.
    let mut record = [0; 80];
    record[..8].copy_from_slice(&1_u64.to_le_bytes());
    record[24..32].copy_from_slice(&60_000_000_000_u64.to_le_bytes());
    record[32..36].copy_from_slice(&6_u32.to_le_bytes());
    record[40..48].copy_from_slice(&1_700_000_000_000_000_000_u64.to_le_bytes());
    record[76] = ready;
    let bytes = [&version.to_le_bytes()[..], &4_u32.to_le_bytes(), tube, &record, body].concat();
    fs::create_dir(machine.path("binlog")).expect("the directory is writable");
    fs::write(machine.path("binlog/binlog.1"), bytes).expect("the directory is writable");
}

/// Adds the exit code and the JSON of a command.
fn describe(name: &str, ended: &Ended, surface: &mut Surface) {
    surface.insert(format!("{name}: exit {}", ended.code.expect("it exits")));
    let reply = serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{name}: {ended:?}"));
    describe_json(&format!("{name}: "), &reply, surface);
}

/// Adds the path and type of each value.
fn describe_json(path: &str, value: &Value, surface: &mut Surface) {
    let kind = match value {
        Value::Object(keys) => {
            return keys
                .iter()
                .for_each(|(key, value)| describe_json(&format!("{path}.{key}"), value, surface));
        }
        Value::Array(items) => {
            items.iter().for_each(|item| describe_json(&format!("{path}[]"), item, surface));
            "array"
        }
        Value::String(tag) if path.ends_with(".reply") => tag,
        Value::String(_) => "string",
        Value::Number(_) => "number",
        Value::Bool(_) => "boolean",
        Value::Null => "null",
    };
    surface.insert(format!("{path} {kind}"));
}
