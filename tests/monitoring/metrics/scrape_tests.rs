//! What is at `/metrics`, and what the port refuses.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::json;

use super::{Answer, get, get_until, member_port, port, send};
use crate::support::{
    Cluster, ClusterOptions, Process, Server, ServerOptions, Target, cluster_options, left_out,
    run_to_end,
};

const OPEN_METRICS: &[u8] = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\
    Accept: application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5\r\n\r\n";

fn server() -> (Server, tempfile::TempDir) {
    let data = tempfile::tempdir().expect("a temporary directory can be made");
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let options = ServerOptions { flags, data: Some(data.path().into()), ..Default::default() };
    (Server::start(Target::Beanpole, options), data)
}

fn metrics_port(server: &Server) -> u16 {
    port(&server.log()).expect("the log names the port")
}

#[test]
fn metrics_show_the_work_in_both_formats() {
    let (mut server, _data) = server();
    let port = metrics_port(&server);
    let mut client = server.connect();
    for _ in 0..3 {
        client.put("0 0 10", b"x").expect("the server answers");
    }
    client.ask("reserve").expect("the server answers");
    client.ask("delete 1").expect("the server answers");
    client.ask("reserve").expect("the server answers");
    client.send(b"reserve\r\nreserve\r\n").expect("the server reads");
    let is_shown = "beanpole_jobs{state=\"reserved\"}";
    let metrics = get_until(port, "/metrics", |metrics| metrics.value(is_shown) == Some(2.0));
    for (metric, value) in [
        ("beanpole_jobs{state=\"ready\"}", 0.0),
        ("beanpole_jobs_created_total", 3.0),
        ("beanpole_commands_total{command=\"put\"}", 3.0),
        ("beanpole_connections", 1.0),
        ("beanpole_connections_accepted_total", 1.0),
        ("beanpole_serving", 1.0),
        ("beanpole_leader", 1.0),
        ("beanpole_limit_used{name=\"held\"}", 2.0),
        ("beanpole_job_wait_seconds_count", 3.0),
        ("beanpole_job_run_seconds_count", 1.0),
        ("beanpole_job_run_seconds_bucket{le=\"+Inf\"}", 1.0),
        ("beanpole_command_seconds_count{command=\"put\"}", 3.0),
        ("beanpole_puts_refused_total{reason=\"disk\"}", 0.0),
    ] {
        assert_eq!(metrics.value(metric), Some(value), "{metric}: {}", metrics.body);
    }
    let syncs = metrics.value("beanpole_log_sync_seconds_count");
    assert!(syncs.is_some_and(|count| count >= 3.0), "{}", metrics.body);
    assert!(metrics.head.contains("text/plain; version=0.0.4"), "{}", metrics.head);
    let open = send(port, OPEN_METRICS);
    assert!(open.head.contains("application/openmetrics-text; version=1.0.0"), "{}", open.head);
    assert!(open.body.ends_with("# EOF\n"), "{}", open.body);
}

#[test]
fn totals_begin_at_zero_after_a_restart() {
    let (mut server, _data) = server();
    let mut client = server.connect();
    client.put("0 0 10", b"x").expect("the server answers");
    client.ask("reserve").expect("the server answers");
    client.ask("release 1 0 0").expect("the server answers");
    server.restart();
    let metrics = get_until(metrics_port(&server), "/metrics", |metrics| {
        metrics.value("beanpole_jobs{state=\"ready\"}") == Some(1.0)
    });
    assert_eq!(metrics.value("beanpole_jobs_created_total"), Some(0.0));
    assert_eq!(metrics.value("beanpole_job_wait_seconds_count"), Some(0.0));
}

#[test]
fn totals_go_on_when_another_member_leads() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() });
    let mut cluster = cluster.expect("nothing special is asked for");
    let ports = [0, 1, 2].map(|member| member_port(&cluster, member));
    let leader = cluster.leader();
    let follower = cluster.follower_beside(leader);
    let mut client = cluster.client(follower);
    let totals = [
        "beanpole_jobs_created_total",
        "beanpole_commands_total{command=\"delete\"}",
        "beanpole_job_wait_seconds_count",
        "beanpole_job_run_seconds_count",
    ];
    let mut expect = |jobs: u32| {
        client.put("0 0 60", b"x").expect("the member serves");
        client.ask("reserve").expect("the member serves");
        assert_eq!(client.ask(&format!("delete {jobs}")).expect("the member serves"), "DELETED");
        for port in ports {
            get_until(port, "/metrics", |metrics| {
                let values = totals.map(|total| metrics.value(total).unwrap_or_default());
                assert!(values.iter().all(|value| *value <= f64::from(jobs)), "{}", metrics.body);
                values == [f64::from(jobs); 4]
            });
        }
    };
    expect(1);
    let transfer = json!({"do": "transfer", "to": null});
    cluster.change(leader, &transfer).expect("others are in step");
    assert_ne!(cluster.leader(), leader);
    expect(2);
}

#[test]
fn the_time_of_the_last_backup_is_known_also_after_a_restart() {
    let (mut server, data) = server();
    let time = "beanpole_last_backup_time_seconds";
    let started =
        get(metrics_port(&server), "/metrics").value("beanpole_process_start_time_seconds");
    let program = Target::Beanpole.program().expect("it was built");
    let mut command = Command::new(program);
    command.arg("backup").arg("--data-dir").arg(data.path());
    command.arg("--to").arg(data.path().with_extension("backup"));
    assert_eq!(run_to_end(&mut command).expect("it ends").code, Some(0));
    get_until(metrics_port(&server), "/metrics", |metrics| metrics.value(time) > started);
    server.restart();
    let log = server.log();
    let port = port(&log[log.rfind("metrics are at").expect("it is logged")..]).expect("a port");
    get_until(port, "/metrics", |metrics| {
        metrics.body.contains(time) && metrics.value(time) > started
    });
}

#[test]
fn prometheus_finds_no_fault_and_every_metric_is_in_the_docs() {
    let (server, data) = server();
    let is_whole = |metrics: &Answer| metrics.value("beanpole_tubes").is_some();
    let port = metrics_port(&server);
    let metrics = get_until(port, "/metrics", is_whole).body + &get(port, "/metrics/tubes").body;
    let docs =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md"))
            .expect("the page is there");
    for line in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE beanpole_")) {
        let (name, _) = line.split_once(' ').expect("a name and a type");
        assert!(docs.contains(&format!("| `{name}")), "{name} is not in docs/reference/metrics.md");
    }
    let path = data.path().join("metrics");
    fs::write(&path, metrics).expect("the directory is writable");
    let mut promtool = Command::new("promtool");
    if promtool.arg("--version").stdout(Stdio::null()).status().is_err() {
        return left_out("promtool check metrics: prometheus is not installed");
    }
    let text = File::open(path).expect("it was written here");
    let checked = run_to_end(Command::new("promtool").args(["check", "metrics"]).stdin(text));
    let checked = checked.expect("promtool ends");
    assert_eq!((checked.code, checked.stderr.as_str()), (Some(0), ""));
}

#[test]
fn bad_requests_get_a_status_that_says_why() {
    let server = Server::with_flags(Target::Beanpole, &["--metrics", "0"]);
    let port = metrics_port(&server);
    let unknown = get(port, "/");
    assert_eq!((unknown.status, unknown.body.contains("/metrics")), (404, true));
    let post =
        send(port, b"POST /metrics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n");
    assert_eq!((post.status, post.body.contains("only GET")), (405, true));
    let long = format!("GET /metrics HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(9000));
    assert_eq!(send(port, long.as_bytes()).status, 431);
    assert_eq!(send(port, b"stats\r\n\r\n").status, 400);
    assert_eq!(get(port, "/livez").status, 200, "others are still answered");
}

#[test]
fn a_taken_port_prevents_the_start() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let address = taken.local_addr().expect("it has an address").to_string();
    let program = Target::Beanpole.program().expect("it was built");
    let ended = run_to_end(Command::new(program).args(["-p", "0", "--metrics", &address]));
    let ended = ended.expect("it ends");
    assert_eq!(ended.code, Some(111), "{}", ended.stderr);
    assert!(ended.stderr.contains(&address), "{}", ended.stderr);
}

#[test]
fn a_server_that_stands_still_is_still_watched() {
    let (server, _data) = server();
    let port = metrics_port(&server);
    let age = "beanpole_figures_age_seconds";
    get_until(port, "/metrics", |metrics| metrics.value(age).is_some());
    // Its main thread stands still, as when it reads a job from a disk that hangs.
    let mut strace = Command::new("strace");
    strace.args(["-p", &server.pid().to_string(), "-e", "trace=/^epoll_p?wait"]);
    strace.args(["-e", "inject=/^epoll_p?wait:delay_enter=3600000000"]);
    let strace = Process::start(strace.stdout(Stdio::null()).stderr(Stdio::null()));
    let mut strace = match strace {
        Ok(strace) => strace,
        Err(error) => return left_out(&format!("a disk that hangs: strace: {error}")),
    };
    let stuck =
        get_until(port, "/readyz", |answer| answer.status == 503 || strace.ended().is_some());
    if strace.ended().is_some() {
        return left_out("a disk that hangs: strace cannot attach to a process of ours");
    }
    assert!(stuck.body.starts_with("stuck: "), "{}", stuck.body);
    let metrics = get(port, "/metrics");
    assert!(metrics.value(age).is_some_and(|age| age >= 5.0), "{}", metrics.body);
    assert_eq!(metrics.value("beanpole_serving"), Some(0.0));
    assert_eq!(metrics.value("beanpole_tubes"), Some(1.0), "the copy is served");
    strace.kill();
    get_until(port, "/readyz", |answer| answer.status == 200);
}

#[test]
fn a_disk_that_hangs_shows_while_it_does() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 1, flags, ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let port = member_port(&cluster, 0);
    let keeps_up = |metrics: &Answer| metrics.value("beanpole_keeps_up");
    get_until(port, "/metrics", |metrics| keeps_up(metrics) == Some(1.0));
    if let Err(why) = cluster.hang(0) {
        return left_out(&format!("a disk that hangs: {why}"));
    }
    cluster.client(0).send(b"put 0 0 10 1\r\nx\r\n").expect("the server reads");
    get_until(port, "/metrics", |metrics| keeps_up(metrics) == Some(0.0));
    get_until(port, "/readyz", |ready| ready.status == 503 && ready.body.starts_with("stuck"));
    cluster.heal();
    get_until(port, "/metrics", |metrics| keeps_up(metrics) == Some(1.0));
    get_until(port, "/readyz", |ready| ready.status == 200);
}
