//! People at the console: Chromium does what they would do, with `browser.js`.

use std::collections::BTreeSet;
use std::env;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use super::proxy_tests::Proxy;
use super::{PASSWORD, Visitor, flags, guarded, put, start};
use crate::monitoring::metrics::member_port;
use crate::resources::memory::peak_bytes;
use crate::support::{
    Client, Cluster, ClusterOptions, Machine, Server, ServerOptions, Target, Transport, agent_of,
    cluster_options, left_out, number_from_environment,
};

/// A body that has made a worker fail: the amount is a text. It would also harm a careless page.
const FAILING: &[u8] =
    br#"{"to":"kim@example.com","amount":"12,50","note":"</textarea><script>alert(1)</script>"}"#;

/// A name with all the markup that names can have.
const ODD_TUBE: &str = "$(alert(1));lt;/../+x_";

/// The jobs of a large queue, unless `BEANPOLE_JOBS` says it. There are a hundredth as many tubes.
const JOBS: u64 = 50_000;

/// More jobs than the page of a stranger tries to put.
const STRANGER_JOBS_MAX: usize = 16;
const STRANGER_VISITS_MAX: usize = 5;

/// Chromium, driven by a scenario of the script.
pub(crate) struct Person {
    process: Child,
    input: ChildStdin,
    lines: BufReader<ChildStdout>,
}

impl Person {
    /// `None` if there is no browser here, or nothing to drive it with.
    pub(crate) fn start(scenario: &str, port: u16) -> Option<Self> {
        Self::at(scenario, &format!("http://localhost:{port}/"))
    }

    fn at(scenario: &str, url: &str) -> Option<Self> {
        let probe = Command::new("node")
            .args(["-e", "require('playwright-core'); require('axe-core')"])
            .output();
        let has_driver = probe.is_ok_and(|output| output.status.success());
        let path = env::var_os("PATH").unwrap_or_default();
        let chromium =
            env::split_paths(&path).map(|dir| dir.join("chromium")).find(|it| it.is_file());
        let Some(chromium) = chromium.filter(|_| has_driver) else {
            left_out(
                "the console in a browser: chromium, playwright-core or axe-core is not installed",
            );
            return None;
        };
        let script =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/monitoring/console/browser.js");
        let mut command = Command::new("node");
        command.arg(script).args([scenario, url, PASSWORD]).arg(chromium);
        command.args(env::var_os("BEANPOLE_PICTURES"));
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("node was there a moment ago");
        let input = process.stdin.take().expect("it is piped");
        let lines = BufReader::new(process.stdout.take().expect("it is piped"));
        Some(Self { process, input, lines })
    }

    /// Waits until the person has come so far.
    pub(crate) fn wait_for(&mut self, line: &str) {
        let mut said = String::new();
        self.lines.read_line(&mut said).expect("it writes text");
        assert_eq!(said.trim_end(), line, "the script has failed: see above");
    }

    pub(crate) fn go_on(&mut self) {
        writeln!(self.input, "done").expect("it reads");
    }

    pub(crate) fn finish(mut self) {
        let status = self.process.wait().expect("it is our child");
        assert!(status.success(), "the script has failed: see above");
    }
}

impl Drop for Person {
    fn drop(&mut self) {
        // It has ended, unless the test fails.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "release: long"]
fn a_failing_job_is_found_read_mended_and_put_back_by_mouse() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    mend(&mut server, port);
}

/// A job crashes its workers, until a person has given its tube a rule, and mended the job.
fn mend(server: &mut Server, port: u16) {
    let id = put(server, "billing", FAILING).expect("it is served");
    let Some(mut person) = Person::start("mend", port) else { return };
    person.wait_for("let workers crash");
    for _ in 0..3 {
        let mut worker = server.connect();
        worker.ask("watch billing").expect("it is served");
        assert!(worker.ask("reserve").expect("it is served").starts_with("RESERVED"));
    }
    person.go_on();
    person.finish();
    assert_eq!(server.connect().ask(&format!("peek {id}")).expect("it is served"), "NOT_FOUND");
    let mut worker = server.connect();
    worker.ask("watch billing").expect("it is served");
    let reserved = worker.ask("reserve-with-timeout 5").expect("it is served");
    let mended = String::from_utf8_lossy(FAILING).replace("\"12,50\"", "12.50");
    assert!(reserved.ends_with(&mended), "{reserved}");
}

#[test]
#[ignore = "release: long"]
fn a_deleted_job_is_brought_back_by_keyboard() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let id = put(&mut server, ODD_TUBE, FAILING).expect("it is served");
    let Some(mut person) = Person::start("undo", port) else { return };
    let mut client = server.connect();
    let mut is_in = |tube: &str| {
        let stats = client.ask(&format!("stats-job {id}")).expect("it is served");
        stats.replace('"', "").contains(&format!("tube: {tube}\n"))
    };
    person.wait_for("deleted");
    assert!(is_in(&format!("trash.{ODD_TUBE}")));
    person.go_on();
    person.finish();
    assert!(is_in(ODD_TUBE));
}

#[test]
#[ignore = "release: long"]
fn a_page_tells_that_a_member_has_died() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ClusterOptions { flags: flags(dir.path()), ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("nothing special is asked for");
    // A follower, whose page has to outlast an election.
    let leader = cluster.leader();
    let shown = (leader + 1) % 3;
    let port = member_port(&cluster, shown);
    let Some(mut person) = Person::start("kill", port) else { return };
    person.wait_for("kill another");
    cluster.kill(leader);
    person.go_on();
    person.wait_for("kill this");
    cluster.kill(shown);
    person.go_on();
    person.finish();
}

#[test]
#[ignore = "release: long"]
fn an_impatient_operator_of_a_distant_server_acts_once() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    be_impatient(&format!("http://localhost:{port}/"), &mut server.connect(), || ());
}

#[test]
#[ignore = "release: long"]
fn an_impatient_operator_acts_once_behind_the_packaged_proxy_although_the_leader_fails() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let options = ClusterOptions { flags: flags(dir.path()), ..cluster_options() };
    let mut cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let (leader, tls_port) = (cluster.leader(), Machine::new().port + 1);
    let shown = cluster.follower_beside(leader);
    let Some(_proxy) = Proxy::packaged(member_port(&cluster, shown), tls_port) else { return };
    be_impatient(&format!("https://localhost:{tls_port}/"), &mut cluster.client(shown), || {
        cluster.kill(leader);
        cluster.wait_in_step_of(2);
    });
}

/// `meanwhile` runs between a question and its answer.
fn be_impatient(url: &str, client: &mut Client, meanwhile: impl FnOnce()) {
    let Some(mut person) = Person::at("impatient", url) else { return };
    let expect_jobs = |client: &mut Client, tube: &str, jobs: u32| {
        let stats = client.ask(&format!("stats-tube {tube}")).expect("it is served");
        assert!(stats.contains(&format!("current-jobs-ready: {jobs}\n")), "{stats}");
    };
    person.wait_for("asked");
    expect_jobs(client, "mail", 1);
    expect_jobs(client, "copies", 1);
    fill(client, "mail", 50);
    meanwhile();
    person.go_on();
    person.wait_for("cleared");
    expect_jobs(client, "mail", 50);
    fill(client, "trash.mail", 3);
    person.go_on();
    person.finish();
    expect_jobs(client, "mail", 51);
    expect_jobs(client, "trash.mail", 3);
}

#[test]
#[ignore = "release: variants"]
fn each_page_is_accessible_on_a_laptop_and_a_phone() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    for tube in ["billing", "billing", ODD_TUBE, &"w".repeat(200)] {
        put(&mut server, tube, FAILING).expect("it is served");
    }
    let mut worker = server.connect();
    for command in ["reserve-job 1", "bury 1 0", "reserve-job 4"] {
        assert_ne!(worker.ask(command).expect("it is served"), "NOT_FOUND");
    }
    Person::start("tour", port).into_iter().for_each(Person::finish);
}

#[test]
#[ignore = "release: long"]
fn a_pool_is_opened_and_its_failed_jobs_are_handled_on_a_phone() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    assert_eq!(
        Visitor::new(port).post("/rules", "name=a&pattern=orders.*&pool=orders").status,
        303
    );
    let mut worker = server.connect();
    for tube in ["orders.a", "orders.b"] {
        let id = put(&mut server, tube, br#"{"class":"Ship","args":[7]}"#).expect("it is served");
        for command in [format!("reserve-job {id}"), format!("bury {id} 0")] {
            worker.ask(&command).expect("it is served");
        }
    }
    Person::start("pool", port).into_iter().for_each(Person::finish);
}

#[test]
#[ignore = "release: long"]
fn a_finished_job_is_explained_and_its_class_stays_text() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let (mut server, port) = guarded(dir.path());
    let (mut worker, mut trunk) = (server.connect(), server.connect());
    for (tube, class) in
        [("mail", r"App\\Jobs\\SendMail"), (ODD_TUBE, "</code><img src=x onerror=alert(1)>")]
    {
        let id = put(&mut server, tube, format!(r#"{{"displayName":"{class}"}}"#).as_bytes())
            .expect("it is served");
        worker.expect_prefix(&format!("reserve-job {id}"), "RESERVED");
        worker.expect(&format!("delete {id}"), "DELETED");
    }
    trunk.expect_prefix("trunk 1", "TRUNK");
    trunk.expect("do 1 1 0 46\r\nnote version 9.0.0.<script>alert(1)</script>\r\nping 1", "pong 1");
    Person::start("finished", port).into_iter().for_each(Person::finish);
}

#[test]
#[ignore = "release: long"]
fn a_large_queue_is_searched_and_changed() {
    let jobs = number_from_environment("BEANPOLE_JOBS").unwrap_or(JOBS);
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("cargo makes it");
    let flags = [flags(dir.path()), vec!["--memory=512M".to_owned()]].concat();
    let data = Some(dir.path().join("data"));
    let (mut server, port) = start(ServerOptions { flags, data, ..Default::default() });
    // A server has at most 100,000 tubes, and the scenarios need some.
    let tubes = jobs / 100 - 5;
    let mut client = server.connect();
    (0..tubes).for_each(|tube| fill(&mut client, &format!("user.{tube}"), 50));
    (tubes..jobs / 50).for_each(|_| fill(&mut client, "mail", 50));
    put(&mut server, "video", FAILING).expect("it is served");
    Person::start("large", port).into_iter().for_each(Person::finish);
    mend(&mut server, port);
    let stats = client.ask("stats-tube mail").expect("it is served");
    assert!(stats.contains(&format!("current-jobs-ready: {}\n", jobs - tubes * 50)), "{stats}");
    let peak = peak_bytes(&server) >> 20;
    println!("| memory | {peak} MiB |");
    assert!(peak <= 512, "{peak} MiB");
}

fn fill(client: &mut Client, tube: &str, jobs: usize) {
    let puts = format!("put 1024 0 60 100\r\n{:100}\r\n", "a job").repeat(jobs);
    client.send(format!("use {tube}\r\n{puts}").as_bytes()).expect("it is served");
    assert_eq!(client.reply_line().expect("it is served").trim_end(), format!("USING {tube}"));
    for _ in 0..jobs {
        let reply = client.reply_line().expect("it is served");
        assert!(reply.starts_with("INSERTED"), "{reply}");
    }
}

/// Lets a page of another origin send puts to a client port. Returns the bodies of the jobs that are there then.
fn jobs_from_a_stranger(port: u16) -> Option<Vec<String>> {
    Person::start("stranger", port)?.finish();
    let mut worker = Client::tcp(port).expect("the port is open");
    let replies = std::iter::repeat_with(|| worker.ask("reserve-with-timeout 1").expect("a reply"));
    let jobs = replies.take_while(|reply| reply != "TIMED_OUT").take(STRANGER_JOBS_MAX);
    Some(jobs.map(|it| it.split_whitespace().last().expect("a body").to_owned()).collect())
}

#[test]
#[ignore = "release: long"]
fn a_page_of_another_origin_puts_jobs_into_beanstalkd_but_not_into_a_server_or_an_agent() {
    let server = Server::with_flags(Target::Beanpole, &[]);
    let agent = agent_of(&[server.address().parse().expect("it listens on TCP")]);
    for port in [server.port().expect("it listens on TCP"), agent.address().port()] {
        let Some(jobs) = jobs_from_a_stranger(port) else { return };
        assert!(jobs.is_empty(), "{jobs:?}");
    }
    if Target::Beanstalkd.program().is_none() {
        return left_out("a web page that puts jobs: beanstalkd is not installed");
    }
    let beanstalkd = Server::start(
        Target::Beanstalkd,
        ServerOptions { transport: Transport::Tcp, ..Default::default() },
    );
    let (port, mut ways) = (beanstalkd.port().expect("it listens on TCP"), BTreeSet::new());
    // The browser resets the connection at the first reply, which can be before beanstalkd has read the put.
    for _ in 0..STRANGER_VISITS_MAX {
        if ways.len() < 3 {
            ways.extend(jobs_from_a_stranger(port).expect("the browser was there"));
        }
    }
    assert_eq!(Vec::from_iter(ways), ["beacon", "fetch", "form"]);
}
