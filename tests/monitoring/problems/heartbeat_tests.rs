//! Replays an outage in which the monitoring hangs, with the recipes of the manual and a mock heartbeat service.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use std::{fs, thread};

use beanpole_testbed::manual::repository_file;
use rustix::process::Signal;
use serde_json::json;

use super::scene::Scene;
use crate::monitoring::metrics::Prometheus;
use crate::support::{
    MEMBER, Machine, PATIENCE, Process, Target, left_out, now, run_to_end, wait_until,
};

/// The service raises its alarm after this long without a request.
const GRACE: Duration = Duration::from_secs(10);

/// How long the service takes to answer. Alertmanager counts its `repeat_interval` from the answer.
const LATENCY: Duration = Duration::from_millis(500);

struct HeartbeatService {
    url: String,
    pings: Receiver<()>,
}

impl HeartbeatService {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
        let (sender, pings) = channel();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                if stream.read_exact(&mut [0]).is_ok() && sender.send(()).is_ok() {
                    thread::sleep(LATENCY);
                    drop(stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n"));
                    drop(stream.read_to_end(&mut Vec::new()));
                }
            }
        });
        Self { url, pings }
    }

    /// The code block of the manual that begins with this comment, with the URL of this service.
    fn recipe(&self, title: &str) -> String {
        let manual =
            ["docs/production.md", "docs/operate/monitoring.md"].map(repository_file).concat();
        let block = manual.split("```").find_map(|it| it.split_once(title)?.1.split_once('\n'));
        let recipe =
            block.expect("the manual has it").1.replace("https://heartbeat.example/ID", &self.url);
        assert!(!recipe.contains("https:"), "a test must stay on this host: {recipe}");
        recipe
    }
}

/// It listens on the host's second port. `None` if it is not installed.
fn start_alertmanager(host: &Machine, routes: &str) -> Option<Process> {
    let mut alertmanager = Command::new("prometheus-alertmanager");
    Command::new(alertmanager.get_program()).arg("--version").output().ok()?;
    let routes = routes.replace("route:\n", "route:\n  receiver: people\n") + "  - name: people\n";
    fs::write(host.path("routes.yml"), routes).expect("the directory is writable");
    alertmanager.args([
        "--config.file=routes.yml",
        "--storage.path=.",
        "--cluster.listen-address=",
    ]);
    alertmanager.arg(format!("--web.listen-address=127.0.0.1:{}", host.port + 1));
    Some(host.spawn(alertmanager.current_dir(host.path(""))))
}

#[test]
#[ignore = "release: attention"]
fn with_only_cron_a_frozen_member_ends_the_heartbeat_and_sends_a_mail() {
    let (scene, service, monitor) = (Scene::start(&[]), HeartbeatService::start(), Machine::new());
    let token = scene.members[0].invite("--monitor cron");
    let _monitor = monitor
        .start(&format!("monitor --join {token} --listen 0 --foreground"), "ready, listening");
    let recipe = service.recipe("# Ping the heartbeat service");
    // Returns the mail, which must be there exactly if the ping is not.
    let cron = |host: &Machine, options: &str| {
        let line = recipe.strip_prefix("* * * * * root ").unwrap();
        let line =
            line.replace("beanpole cluster status", &format!("\"$0\" cluster status {options}"));
        let (mut shell, began) = (host.program(Path::new("sh")), now());
        shell.args(["-c", &line]).arg(Target::Beanpole.program().unwrap()).env("no_proxy", "*");
        let mail = run_to_end(&mut shell).unwrap().stdout;
        println!("{options}: {:?} after {:?}", mail.lines().next(), now() - began);
        assert!(now() - began < Duration::from_secs(15));
        assert_eq!(service.pings.try_iter().count(), usize::from(mail.is_empty()), "{mail}");
        mail
    };
    let mails = || [cron(&scene.members[1], MEMBER), cron(&monitor, "--profile beanpole/monitor")];
    assert_eq!(mails(), ["", ""]);
    for (frozen, start) in
        [(0, "beanpole PROBLEM (unreachable): "), (2, "beanpole PROBLEM: no quorum"), (1, "")]
    {
        scene.servers[frozen].signal(Signal::STOP).unwrap();
        mails()
            .iter()
            .for_each(|mail| assert!(!mail.is_empty() && mail.starts_with(start), "{mail}"));
    }
    scene.servers.iter().for_each(|it| it.signal(Signal::CONT).unwrap());
    wait_until("the heartbeat returns", PATIENCE, || mails() == ["", ""]);
}

#[test]
#[ignore = "release: attention"]
fn the_documented_route_sends_a_request_every_minute() {
    let (service, host) = (HeartbeatService::start(), Machine::new());
    let Some(_alertmanager) = start_alertmanager(&host, &service.recipe("# Route the heartbeat"))
    else {
        return left_out("the heartbeat: prometheus-alertmanager is not installed");
    };
    let port = host.port + 1;
    wait_until("it listens", PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let alerts = json!([{"labels": {"alertname": "BeanpoleHeartbeat"}}]).to_string();
    let head = "POST /api/v2/alerts HTTP/1.0\r\nContent-Type: application/json";
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{alerts}", alerts.len());
    let mut api = TcpStream::connect(("127.0.0.1", port)).unwrap();
    api.write_all(request.as_bytes()).unwrap();
    service.pings.recv_timeout(PATIENCE).expect("the heartbeat begins");
    for _ in 0..2 {
        let began = now();
        service.pings.recv_timeout(Duration::from_secs(65)).expect("a request comes in a minute");
        let pause = now() - began;
        println!("a request came after {pause:?}");
        assert!(pause > Duration::from_secs(55));
    }
}

#[test]
#[ignore = "release: attention"]
fn a_frozen_prometheus_ends_the_heartbeat() {
    let ((member, _server), service, host) =
        (Machine::created(""), HeartbeatService::start(), Machine::new());
    // The intervals become a second, here and in the delay with which Prometheus repeats an alert.
    let routes =
        service.recipe("# Route the heartbeat").replace(": 30s", ": 1s").replace(": 45s", ": 1s");
    let Some(_alertmanager) = start_alertmanager(&host, &routes) else {
        return left_out("the heartbeat: prometheus-alertmanager is not installed");
    };
    let address = format!("127.0.0.1:{}", host.port + 1);
    let targets = json!([{"targets": [format!("127.0.0.1:{}", member.port + 80)]}]);
    let jobs =
        json!([{"job_name": "beanpole", "scrape_interval": "5s", "static_configs": targets}]);
    let alerting = json!({"alertmanagers": [{"static_configs": [{"targets": [address]}]}]});
    let (config, rule) = (
        format!("scrape_configs: {jobs}\nalerting: {alerting}\n"),
        service.recipe("# Fire the heartbeat"),
    );
    let Some(prometheus) =
        Prometheus::with_rules(&config, &rule, &["--rules.alert.resend-delay=1s"])
    else {
        return left_out("the heartbeat: prometheus is not installed");
    };
    service.pings.recv_timeout(2 * PATIENCE).expect("the heartbeat begins");
    // This outlasts the 20 s after which an alert expires unless it is repeated.
    let began = now();
    while now() - began < PATIENCE {
        service.pings.recv_timeout(GRACE).expect("the heartbeat continues");
    }

    prometheus.process.signal(Signal::STOP).unwrap();
    let began = now();
    wait_until("the service raises its alarm", 2 * PATIENCE, || {
        service.pings.recv_timeout(GRACE).is_err()
    });
    println!("the alarm came after {:?}", now() - began);
    prometheus.process.signal(Signal::CONT).unwrap();
    service.pings.recv_timeout(PATIENCE).expect("the heartbeat returns");
}
