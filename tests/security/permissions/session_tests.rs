//! Permissions over the life of a session: revocations, jobs that move, and what real libraries send.

use std::fs;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::Tokens;
use crate::support::{
    Agent, Certificates, Client, PATIENCE, Server, ServerOptions, Target, free_port, now,
    run_to_end, tube_command, wait_for_log,
};

const PUT: &str = "put 0 0 60 1\r\nx";

/// A durable server, and an agent with the token `app`.
struct Scene {
    agent: Agent,
    server: Server,
    root: Client,
    tokens: Tokens,
}

impl Scene {
    fn new(permissions: &[&str]) -> Self {
        let tokens = Tokens::new(&[("app", permissions), ("root", &["put=*", "work=*", "look=*"])]);
        let dir = tokens.dir.path();
        let program = Target::Beanpole.program().expect("it was built");
        let certificates =
            Certificates::make(&program, &dir.join("tls"), &["server=127.0.0.1", "app"])
                .expect("they are new");
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let mut flags = certificates.flags("server");
        flags.push(format!("--tls-listen={address}"));
        flags.push(format!("--tokens={}", tokens.path().display()));
        let options = ServerOptions { flags, data: Some(dir.join("data")), ..Default::default() };
        let mut server = Server::start(Target::Beanpole, options);
        let token = dir.join("app.token");
        fs::write(&token, tokens.line("app").trim_start_matches("auth ")).expect("it is writable");
        let mut flags = certificates.flags("app");
        flags.push(format!("--token-file={}", token.display()));
        let agent = Agent::with_flags(&program, &[address], &flags, &dir.join("agent.log"));
        let root = tokens.client(&mut server, "root");
        Self { agent: agent.expect("it starts"), server, root, tokens }
    }

    /// A direct connection of `app`, and one through the agent.
    fn clients(&mut self) -> [Client; 2] {
        [self.tokens.client(&mut self.server, "app"), self.agent.client()]
    }

    fn tube(&self, arguments: &[&str]) {
        let mut command = tube_command(&self.tokens.dir.path().join("data"), arguments);
        let ended = run_to_end(&mut command).expect("it ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    fn change_permissions(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.tokens.path()).expect("it exists");
        let draft = self.tokens.path().with_extension("new");
        fs::write(&draft, text.replace(from, to)).expect("it is writable");
        fs::rename(draft, self.tokens.path()).expect("it is writable");
        self.server.signal(Signal::HUP).expect("it runs");
        wait_for_log(|| self.server.log(), "reloaded the tokens and permissions");
    }

    fn stat(&mut self, command: &str, key: &str) -> String {
        self.root.send(format!("{command}\r\n").as_bytes()).expect("it reads");
        let reply = String::from_utf8(self.root.reply(PATIENCE).expect("a reply")).expect("text");
        let value = reply.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
        value.unwrap_or_default().to_owned()
    }

    fn wait_for_stat(&mut self, command: &str, key: &str, value: &str) {
        let deadline = now() + PATIENCE;
        while self.stat(command, key) != value {
            assert!(now() < deadline, "{command}: {key} is not {value}");
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn log_records(&mut self) -> usize {
        self.stat("stats", "binlog-records-written").parse().expect("a number")
    }
}

/// Sends all commands in one write, and checks how each reply starts.
fn pipeline(client: &mut Client, steps: &[(&str, &str)]) {
    let commands: String = steps.iter().flat_map(|(command, _)| [*command, "\r\n"]).collect();
    client.send(commands.as_bytes()).expect("it reads");
    for (command, expected) in steps {
        let reply = client.reply_line().expect("a reply");
        assert!(reply.starts_with(expected), "{command}: {reply}, expected {expected}");
    }
}

fn converse(client: &mut Client, steps: &[(&str, &str)]) {
    steps.chunks(1).for_each(|step| pipeline(client, step));
}

#[test]
fn a_resumed_session_is_authorized_again() {
    let mut scene = Scene::new(&["work=mail,pay"]);
    converse(&mut scene.root, &[("use pay", "USING"), (PUT, "INSERTED 1")]);
    let mut holder = scene.agent.client();
    converse(&mut holder, &[("reserve-job 1", "RESERVED")]);
    let [mut pay, mut mail] = ["pay", "mail"].map(|tube| {
        let mut worker = scene.agent.client();
        converse(
            &mut worker,
            &[(&format!("watch {tube}"), "WATCHING"), ("ignore default", "WATCHING")],
        );
        worker.send(b"reserve\r\n").expect("it reads");
        worker
    });
    scene.wait_for_stat("stats", "current-waiting", "2");
    // The job is ready by the time the sessions resume.
    scene.agent.signal(Signal::STOP);
    scene.change_permissions("work=mail,pay", "work=mail");
    scene.wait_for_stat("stats", "current-waiting", "0");
    converse(&mut scene.root, &[(PUT, "INSERTED 2"), ("use mail", "USING"), (PUT, "INSERTED 3")]);
    scene.agent.signal(Signal::CONT);

    assert_eq!(pay.reply_line().ok(), None);
    assert!(pay.is_closed_within(PATIENCE));
    assert_eq!(mail.reply_line().expect("a reply"), "RESERVED 3 1\r\nx");
    assert_eq!(holder.ask("bury 1 0").ok(), None);
    scene.wait_for_stat("stats-job 1", "state", "ready");
    assert_eq!(scene.stat("stats-job 2", "reserves"), "0");
}

#[test]
fn a_pool_delivers_only_from_tubes_that_are_permitted_now() {
    let mut scene = Scene::new(&["work=shop,shop.a,shop.b"]);
    converse(&mut scene.root, &[("use shop.c", "USING"), (PUT, "INSERTED 1")]);
    let [mut direct, mut behind_agent] = scene.clients();
    for (worker, waiting) in [(&mut direct, "1"), (&mut behind_agent, "2")] {
        converse(worker, &[("watch shop", "WATCHING")]);
        worker.send(b"reserve\r\n").expect("it reads");
        scene.wait_for_stat("stats", "current-waiting", waiting);
    }
    scene.tube(&["set", "shop.*", "pool=shop"]);
    converse(&mut scene.root, &[("use shop.b", "USING"), (PUT, "INSERTED 2")]);
    assert_eq!(direct.reply_line().expect("a reply"), "RESERVED 2 1\r\nx");
    converse(&mut direct, &[("delete 2", "DELETED"), ("reserve-with-timeout 0", "TIMED_OUT")]);

    scene.agent.signal(Signal::STOP);
    scene.change_permissions(",shop.b", "");
    scene.wait_for_stat("stats", "current-waiting", "0");
    converse(&mut scene.root, &[(PUT, "INSERTED 3"), ("use shop.a", "USING"), (PUT, "INSERTED 4")]);
    scene.agent.signal(Signal::CONT);
    assert_eq!(behind_agent.reply_line().expect("a reply"), "RESERVED 4 1\r\nx");
    assert_eq!(scene.stat("stats-tube shop", "current-jobs-ready"), "2");
}

#[test]
fn a_worker_without_permission_for_any_tube_of_its_pool_is_reported() {
    let scene = Scene::new(&["work=shop"]);
    scene.tube(&["set", "shop.*", "pool=shop"]);
    converse(
        &mut scene.agent.client(),
        &[("watch shop", "WATCHING"), ("reserve-with-timeout 0", "TIMED_OUT")],
    );
    wait_for_log(|| scene.server.log(), "permission denied: reserve (all tubes of the pool shop)");
}

#[test]
fn a_wider_pattern_is_not_a_revocation() {
    let mut scene = Scene::new(&["put=mail.eu"]);
    let [mut client, _] = scene.clients();
    scene.change_permissions("put=mail.eu", "put=mail.*");
    converse(&mut client, &[("use mail.us", "USING"), (PUT, "INSERTED")]);
}

#[test]
fn a_job_in_a_forbidden_dead_letter_tube_is_not_found() {
    let mut scene = Scene::new(&["put=mail", "work=mail"]);
    scene.tube(&["set", "mail", "max_failures=1", "failed_to=failed"]);
    let [_, mut worker] = scene.clients();
    let put = "put 0 0 1 1\r\nx";
    converse(
        &mut worker,
        &[("use mail", "USING"), (put, "INSERTED 1"), ("reserve-job 1", "RESERVED")],
    );
    scene.wait_for_stat("stats-job 1", "tube", "\"failed\"");
    converse(&mut worker, &[("reserve-job 1", "NOT_FOUND"), ("delete 1", "NOT_FOUND")]);
    wait_for_log(|| scene.server.log(), "permission denied: reserve-job 1 (tube failed)");
}

#[test]
fn a_delete_is_checked_again_when_it_is_applied() {
    let mut scene = Scene::new(&["put=mail", "work=mail,wake"]);
    let [mut worker, _] = scene.clients();
    converse(
        &mut worker,
        &[("use mail", "USING"), (PUT, "INSERTED 1"), ("reserve-job 1", "RESERVED")],
    );
    converse(
        &mut worker,
        &[
            ("release 1 0 0", "RELEASED"),
            ("watch wake", "WATCHING"),
            ("ignore default", "WATCHING"),
        ],
    );
    worker.send(b"reserve\r\ndelete 1\r\n").expect("it reads");
    scene.wait_for_stat("stats", "current-waiting", "1");
    scene.tube(&["move", "mail", "--to", "secret", "--yes"]);
    converse(&mut scene.root, &[("use wake", "USING"), (PUT, "INSERTED 2")]);
    assert_eq!(worker.reply_line().expect("a reply"), "RESERVED 2 1\r\nx");
    assert_eq!(worker.reply_line().expect("a reply"), "NOT_FOUND");
}

#[test]
fn reserve_skips_a_forbidden_default_tube() {
    let mut scene = Scene::new(&["put=mail", "work=mail"]);
    converse(&mut scene.root, &[(PUT, "INSERTED 1")]);
    let poll = "reserve-with-timeout 0";
    let steps = [
        (poll, "UNKNOWN_COMMAND"),
        ("watch mail", "WATCHING 2"),
        (poll, "TIMED_OUT"),
        ("watch mail", "WATCHING 1"),
        ("use mail", "USING"),
        (PUT, "INSERTED"),
        ("reserve", "RESERVED"),
        ("watch default", "WATCHING 2"),
        (poll, "TIMED_OUT"),
        ("watch default", "WATCHING 2"),
        ("ignore mail", "WATCHING 1"),
        (poll, "UNKNOWN_COMMAND"),
    ];
    // They stay open, so that their jobs stay reserved.
    let (mut conversing, mut pipelining) = (scene.clients(), scene.clients());
    conversing.iter_mut().for_each(|client| converse(client, &steps));
    pipelining.iter_mut().for_each(|client| pipeline(client, &steps));
    assert_eq!(scene.stat("stats-job 1", "reserves"), "0");
}

#[test]
fn each_pipelined_put_is_judged_by_its_own_tube() {
    let mut scene = Scene::new(&["put=a", "work=b"]);
    let (inserted, refused) = ((PUT, "INSERTED"), (PUT, "UNKNOWN_COMMAND"));
    let [a, b, default] = ["use a", "use b", "use default"].map(|command| (command, "USING"));
    let steps = [refused, a, inserted, inserted, b, refused, a, inserted, default, refused];
    for mut client in scene.clients() {
        for size in 1..=steps.len() {
            steps.chunks(size).for_each(|chunk| pipeline(&mut client, chunk));
        }
    }
}

#[test]
fn pipelined_commands_share_log_entries() {
    const JOBS: usize = 200;
    let mut scene = Scene::new(&["put=a", "work=a"]);
    for (at, mut client) in scene.clients().into_iter().enumerate() {
        let opening = [("watch a", "WATCHING"), ("use a", "USING"), ("ignore default", "WATCHING")];
        pipeline(&mut client, &opening);
        let deletes: Vec<_> = (1..=JOBS).map(|id| format!("delete {}", at * JOBS + id)).collect();
        for steps in [
            vec![(PUT, "INSERTED"); JOBS],
            vec![("reserve", "RESERVED"); JOBS],
            deletes.iter().map(|delete| (delete.as_str(), "DELETED")).collect(),
        ] {
            let before = scene.log_records();
            pipeline(&mut client, &steps);
            let records = scene.log_records() - before;
            assert!(records < JOBS / 2, "{records} log records for {JOBS} times {:?}", steps[0]);
        }
    }
}
