//! Tests the commands and both sides of the admin socket, with fake administrators.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::admin::*;

use crate::commands::Command;
use crate::commands::tests::read;
use beanpole_admin::{AdminSocket, AskError, AtMember, Route, ask_to_the_end, ask_within};

/// Answers each request with its own name, and `Transfer` never.
struct Echo;

impl Administrator for Echo {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        Box::pin(async move {
            match request {
                Request::Transfer { .. } => std::future::pending().await,
                Request::Check => Reply::Check { can_stop: false, reason: "alone".to_owned() },
                Request::Status => Reply::Status(ClusterStatus {
                    phase: PHASE_SERVING.to_owned(),
                    ..Default::default()
                }),
                Request::Remove { .. } => Reply::refused("it leads"),
                other => Reply::Done { text: format!("{other:?}") },
            }
        })
    }
}

/// A fake member in a directory of its own. It ends when this is dropped.
struct Member {
    dir: tempfile::TempDir,
    runtime: tokio::runtime::Runtime,
}

impl Member {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let runtime = runtime();
        let socket = runtime.block_on(async { AdminSocket::bind(dir.path()).unwrap() });
        runtime.spawn(socket.run(Arc::new(Echo)));
        Self { dir, runtime }
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    /// What `beanpole cluster LINE` prints and answers at this member.
    fn command(&self, line: &str) -> (bool, String) {
        command(self.path(), line)
    }
}

fn ask(dir: &Path, request: &Request) -> Result<Reply, AskError> {
    runtime().block_on(ask_to_the_end(dir, request, |_| {}))
}

fn runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

/// What `beanpole cluster LINE` prints and answers at the member with the data directory `dir`.
fn command(dir: &Path, line: &str) -> (bool, String) {
    let Ok(Command::Cluster(arguments)) = read(&format!("cluster {line}")) else {
        panic!("{line}")
    };
    let member = AtMember { route: Route::Socket(dir.to_owned()), limit: None };
    let mut out = Vec::new();
    let is_done = arguments.command.send(&member, arguments.connection.json, &mut out).unwrap();
    (is_done, String::from_utf8(out).unwrap())
}

#[test]
fn the_commands_are_read_with_their_values() {
    let member = Member::start();
    for (line, request) in [
        ("init", Request::Init { addresses: Vec::new() }),
        ("add a:1", Request::Add { address: "a:1".into() }),
        ("replace 3 a:1", Request::Replace { member: 3, address: "a:1".into() }),
        ("memory", Request::Memory),
        ("history", Request::History),
        ("limits --held 7", Request::Limits(LimitsRequest { held: Some(7), ..Default::default() })),
    ] {
        assert_eq!(member.command(line), (true, format!("{request:?}\n")));
    }
    for (line, expected) in [
        ("status", "Status(Arguments { fail_on: None })"),
        ("remove 3", "Remove(Remove { member: 3, force: false })"),
        ("transfer", "Transfer { to: None }"),
        ("transfer 2", "Transfer { to: Some(2) }"),
    ] {
        let read = read(&format!("cluster {line} --json --data-dir /srv/x"));
        let Ok(Command::Cluster(arguments)) = read else { panic!("{line}: {read:?}") };
        assert_eq!(format!("{:?}", arguments.command), expected);
        assert!(arguments.connection.json);
        assert_eq!(arguments.connection.local.data_dir.as_deref(), Some("/srv/x".as_ref()));
    }
}

#[test]
fn messages_look_as_documented() {
    let requests = [
        (Request::Init { addresses: Vec::new() }, r#"{"do":"init"}"#),
        (Request::Add { address: "a:1".into() }, r#"{"do":"add","address":"a:1"}"#),
        (
            Request::Replace { member: 3, address: "a:1".into() },
            r#"{"do":"replace","member":3,"address":"a:1"}"#,
        ),
        (Request::Transfer { to: None }, r#"{"do":"transfer","to":null}"#),
        (Request::Check, r#"{"do":"check"}"#),
        (Request::Memory, r#"{"do":"memory"}"#),
        (
            Request::Limits(LimitsRequest { held: Some(7), ..LimitsRequest::default() }),
            r#"{"do":"limits","tubes":null,"watches":null,"held":7,"sessions":null}"#,
        ),
    ];
    for (request, json) in requests {
        assert_eq!(serde_json::to_string(&request).unwrap(), json);
        assert_eq!(serde_json::from_str::<Request>(json).unwrap(), request);
    }
    let status = Reply::Status(ClusterStatus::default());
    let json = serde_json::to_string(&status).unwrap();
    assert!(json.starts_with(r#"{"reply":"status","cluster":"","this_member":0,"#), "{json}");
    assert_eq!(serde_json::from_str::<Reply>(&json).unwrap(), status);
}

#[test]
fn a_member_answers_and_its_socket_is_its_users_alone() {
    let member = Member::start();
    let reply = ask(member.path(), &Request::Init { addresses: Vec::new() }).unwrap();
    assert_eq!(reply, Reply::Done { text: "Init { addresses: [] }".to_owned() });
    let mode = fs::metadata(member.path().join(SOCKET_NAME)).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn commands_print_the_answer_and_tell_whether_it_is_good() {
    let member = Member::start();
    assert_eq!(member.command("remove 1"), (false, "refused: it leads\n".to_owned()));
    assert_eq!(member.command("check"), (false, "cannot be stopped: alone\n".to_owned()));
    let (is_done, printed) = member.command("check --json");
    let json = "{\"reply\":\"check\",\"can_stop\":false,\"reason\":\"alone\"}\n";
    assert_eq!((is_done, printed.as_str()), (false, json));
    let (is_done, printed) = member.command("init a:1 b:2");
    let added = |address: &str| format!("Add {{ address: \"{address}\" }}\n");
    assert!(is_done);
    let init = r#"Init { addresses: ["a:1", "b:2"] }"#;
    assert_eq!(printed, format!("{init}\n{}{}", added("a:1"), added("b:2")));
}

/// Completes a request only when it comes for the second time.
#[derive(Default)]
struct Slow(std::sync::atomic::AtomicBool);

impl Administrator for Slow {
    fn execute(&self, _: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let reply = match self.0.swap(true, std::sync::atomic::Ordering::Relaxed) {
            false => Reply::Refused {
                reason: "half way".to_owned(),
                is_under_way: true,
                kind: Default::default(),
            },
            true => Reply::Done { text: "done".to_owned() },
        };
        Box::pin(std::future::ready(reply))
    }
}

#[test]
fn a_request_is_repeated_while_it_is_under_way() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime();
    let socket = runtime.block_on(async { AdminSocket::bind(dir.path()).unwrap() });
    runtime.spawn(socket.run(Arc::new(Slow::default())));
    assert_eq!(command(dir.path(), "add a:1"), (true, "done\n".to_owned()));
}

#[test]
fn the_json_of_a_refusal_has_no_new_keys() {
    let json = r#"{"reply":"refused","reason":"it leads"}"#;
    assert_eq!(serde_json::to_string(&Reply::refused("it leads")).unwrap(), json);
    assert_eq!(serde_json::from_str::<Reply>(json).unwrap(), Reply::refused("it leads"));
}

#[test]
fn init_waits_while_the_new_member_opens_its_socket_again() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime();
    let waiting = runtime.block_on(async { AdminSocket::bind(dir.path()).unwrap() });
    let path = dir.path().to_owned();
    let (begun, begins) = tokio::sync::oneshot::channel();
    runtime.spawn(async move {
        let asked = Arc::new(Begins(parking_lot::Mutex::new(Some(begun))));
        waiting.run_until(asked, async { drop(begins.await) }).await;
        drop(waiting);
        // Longer than a member takes for the request that comes in between.
        tokio::time::sleep(Duration::from_millis(200)).await;
        AdminSocket::bind(&path).unwrap().run(Arc::new(Echo)).await;
    });
    let printed = "begun\nAdd { address: \"a:1\" }\n".to_owned();
    assert_eq!(command(dir.path(), "init a:1"), (true, printed));
}

/// Ends when it is first asked.
struct Begins(parking_lot::Mutex<Option<tokio::sync::oneshot::Sender<()>>>);

impl Administrator for Begins {
    fn execute(&self, _: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        drop(self.0.lock().take());
        Box::pin(std::future::ready(Reply::Done { text: "begun".to_owned() }))
    }
}

#[test]
fn one_connection_may_send_several_requests_also_invalid_ones() {
    let member = Member::start();
    let mut stream = UnixStream::connect(member.path().join(SOCKET_NAME)).unwrap();
    stream.write_all(b"{\"do\":\"init\"}\n{\"do\":\"sing\"}\n{\"do\":\"check\"}\n{").unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), 4, "{text}");
    assert!(lines[0].contains("done"), "{text}");
    assert!(lines[1].contains("refused") && lines[1].contains("sing"), "{text}");
    assert!(lines[2].contains("check"), "{text}");
    assert!(lines[3].contains("without a newline"), "{text}");
}

#[test]
fn a_request_that_is_too_long_is_refused() {
    let member = Member::start();
    let address = "x".repeat(usize::try_from(MESSAGE_BYTES_MAX).unwrap());
    let mut stream = UnixStream::connect(member.path().join(SOCKET_NAME)).unwrap();
    // The member may close the connection before it has read all of it.
    drop(writeln!(stream, "{{\"do\":\"add\",\"address\":\"{address}\"}}"));
    let mut first = [0; 18];
    stream.read_exact(&mut first).unwrap();
    assert_eq!(&first, br#"{"reply":"refused""#);
}

#[test]
fn a_request_that_takes_for_ever_does_not_stop_others() {
    let member = Member::start();
    let limit = Duration::from_millis(50);
    let transfer = Request::Transfer { to: None };
    let error = member.runtime.block_on(ask_within(member.path(), &transfer, limit)).unwrap_err();
    assert!(matches!(error, AskError::TimedOut { .. }), "{error}");
    assert!(ask(member.path(), &Request::Check).is_ok());
}

#[test]
fn a_stale_socket_is_replaced_and_a_file_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(SOCKET_NAME);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _inside = runtime.enter();
    drop(UnixListener::bind(&path).unwrap());
    assert!(path.exists());
    drop(AdminSocket::bind(dir.path()).unwrap());
    assert!(!path.exists(), "its end removes it");
    fs::write(&path, "precious").unwrap();
    let error = AdminSocket::bind(dir.path()).unwrap_err();
    assert!(error.to_string().ends_with("exists and is not a socket"), "{error}");
    assert_eq!(fs::read_to_string(&path).unwrap(), "precious");
}

#[test]
fn a_path_too_long_for_a_socket_is_told_on_both_sides() {
    let dir = tempfile::tempdir().unwrap();
    let deep = dir.path().join("x".repeat(100));
    fs::create_dir(&deep).unwrap();
    let error = AdminSocket::bind(&deep).unwrap_err();
    assert!(error.to_string().contains("choose a shorter data directory"), "{error}");
    let error = ask(&deep, &Request::Status).unwrap_err();
    assert!(error.to_string().contains("choose a shorter data directory"), "{error}");
}

#[test]
fn a_missing_member_has_its_own_error() {
    let dir = tempfile::tempdir().unwrap();
    let error = ask(dir.path(), &Request::Status).unwrap_err();
    assert!(matches!(error, AskError::Nobody { .. }), "{error}");
}
