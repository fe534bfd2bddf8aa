//! Calls each function at the path that programs use, and checks that its arguments arrive.

use std::net::TcpListener;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::cli::cluster::{ClusterCommand, certificates};
use crate::cli::{Invocation, UsageError, cluster, health, pages, tube};
use crate::{access, admin, agent, backup, demo, import, mover, top};
use beanpole_protocol::admin::{Administrator, Reply, Request};

/// The arguments of `beanpole LINE`, which is this variant of [`Invocation`].
macro_rules! arguments {
    ($variant:ident, $($line:tt)*) => {
        match read(&format!($($line)*)) {
            Ok(Invocation::$variant(arguments)) => arguments,
            other => panic!("{other:?}"),
        }
    };
}

/// A member that refuses every request, and keeps it as JSON.
#[derive(Default)]
struct Refuser(Mutex<Vec<String>>);

impl Administrator for Refuser {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        self.0.lock().push(serde_json::to_string(&request).expect("it is JSON"));
        Box::pin(std::future::ready(Reply::refused("no")))
    }
}

#[test]
fn each_function_runs_its_command() {
    let dir = tempfile::tempdir().expect("a directory");
    reads_lines();
    writes_files(dir.path());
    asks_a_member(dir.path());
    names_missing_files(dir.path());
    names_unusable_addresses(dir.path());
}

fn read(line: &str) -> Result<Invocation, UsageError> {
    Invocation::read(format!("beanpole {line}").split(' ').map(Into::into))
}

#[track_caller]
fn assert_names<T>(ended: Result<T, impl std::error::Error>, expected: &str) {
    let error = ended.err().expect("it fails");
    let text = beanpole_system::chain::Chain(&error).to_string();
    assert!(text.contains(expected), "{expected}: {text}");
}

fn reads_lines() {
    assert_eq!(arguments!(Serve, "-V").settings.verbose, 1);
    assert!(arguments!(Help, "cluster --help").contains("Usage: beanpole cluster"));
    assert_names(read("-V demo"), "unknown argument: demo");
    assert_names(read("agent"), "--members");
    assert_names(read("agent --members 127.0.0.1:11300"), "choose another --listen");
    assert!(read("backup --to a").is_ok_and(|it| it.copies_jobs()));
    assert!(read("top").is_ok_and(|it| !it.copies_jobs()));
    let agent = arguments!(Agent, "agent --members a:1 --lease 1m --tls-ca ca.pem");
    assert_eq!(agent.lease().as_secs(), 60);
    assert_eq!(agent.tls_files().and_then(|files| files.authority), Some("ca.pem".into()));
}

fn writes_files(dir: &Path) {
    let shown = dir.display();
    let (token, line) = access::token::run(&arguments!(Token, "token new shop --allow put=a"));
    assert!(
        token.starts_with("shop ") && line.starts_with("shop: ") && line.ends_with("put=a"),
        "{line}"
    );
    pages::write(&arguments!(Pages, "pages {shown}")).expect("the directory exists");
    assert!(dir.join("beanpole-tube.1").exists());
    let command = arguments!(Cluster, "cluster certificates --to {shown}/ca app").command;
    let ClusterCommand::Certificates(wanted) = command else { panic!("{command:?}") };
    certificates::run(&wanted).expect("the directory is new");
    assert!(dir.join("ca/app.pem").exists());
}

fn asks_a_member(dir: &Path) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().expect("it starts");
    let socket = runtime.block_on(async { admin::AdminSocket::bind(dir) }).expect("it is new");
    let member = Arc::new(Refuser::default());
    runtime.spawn(socket.run(Arc::clone(&member) as Arc<dyn Administrator>));
    for (line, asked) in [
        ("cluster init a:1", r#""addresses":["a:1"]"#),
        ("cluster remove 3", r#""remove","member":3"#),
        ("cluster replace 3 a:1", r#""member":3,"address":"a:1""#),
        ("cluster transfer 2", r#""to":2"#),
        ("cluster limits --watches 5 --held 7", r#""watches":5,"held":7"#),
        ("tube list m* --sort wait", r#""wait""#),
        ("tube jobs m* --state buried", r#"["buried"]"#),
        ("tube search text", r#""contains":"text""#),
        ("tube kick --id 4,5 --yes", "[4,5]"),
        ("tube copy a --to b --yes", "copy"),
        ("tube put a b --priority 1 --delay 2 --ttr 3", r#""priority":1,"delay":2,"ttr":3"#),
        ("tube pause a --for 1m", r#""seconds":60"#),
    ] {
        let mut out = Vec::new();
        let is_done = match read(line) {
            Ok(Invocation::Cluster(it)) => cluster::run(&it, Some(dir.into()), &mut out),
            Ok(Invocation::Tube(it)) => tube::run(&it, Some(dir.into()), &mut out),
            other => panic!("{other:?}"),
        };
        assert_eq!((is_done.expect(line), &out[..]), (false, &b"refused: no\n"[..]), "{line}");
        let request = member.0.lock().pop().expect(line);
        assert!(request.contains(asked), "{line}: {request}");
    }
}

fn names_missing_files(dir: &Path) {
    let (missing, new) = (dir.join("missing"), dir.join("new"));
    let (from, to, out) = (&missing.display().to_string(), new.display(), &mut Vec::new());
    let backup = arguments!(Backup, "backup --to {to}");
    assert_names(backup::back_up(backup, Some(from.into()), out), from);
    assert_names(backup::restore(&arguments!(Restore, "restore --from {from} -b {to}")), from);
    let damaged = arguments!(Recover, "recover --from {from} --to {to}");
    assert_names(backup::recover_damaged(&damaged, &|_| {}), from);
    let member = arguments!(Cluster, "cluster recover --to {to}");
    let ClusterCommand::Recover(recover) = member.command.clone() else { panic!("{member:?}") };
    assert_names(backup::recover(member, &recover, Some(from.into()), &|_| {}), from);
    assert_names(import::run(&arguments!(Import, "import --from {from} --dry-run"), out), from);
    let (socket, other) = (format!("unix:{from}"), format!("unix:{to}"));
    assert_names(top::run(&arguments!(Top, "top {socket} --once"), None, out), from);
    assert_names(mover::run(&arguments!(Move, "move --from {socket} --to {other}"), out), from);
}

fn names_unusable_addresses(dir: &Path) {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = taken.local_addr().expect("it is bound").to_string();
    let agent = arguments!(Agent, "agent --members 127.0.0.1:1 --listen {address}");
    assert_names(agent::run(&agent, None), &format!("cannot listen on {address}"));
    let demo = arguments!(Demo, "demo --dir {}/demo --port 65535", dir.display());
    assert_names(demo::run(&demo), "65535");
    // It closes the connection without an answer.
    let closer = std::thread::spawn(move || drop(taken.accept()));
    let health = arguments!(Health, "health --metrics {address}");
    assert_names(health::ask(&health, std::iter::empty()), &format!("no answer at {address}"));
    closer.join().expect("it does not panic");
}
