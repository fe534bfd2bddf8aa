use std::net::TcpListener;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};

use super::*;
use crate::error::BindError;
use beanpole_link::Secret;
use beanpole_protocol::admin::{Reply, Request};
use beanpole_raft::Timing;

fn builder() -> ServerBuilder {
    Server::builder().listen("127.0.0.1:0").memory(128 << 20)
}

fn with(change: impl FnOnce(&mut Settings)) -> ServerBuilder {
    let mut builder = builder();
    change(&mut builder.settings);
    builder
}

fn cluster(change: impl FnOnce(&mut ClusterConfig)) -> ClusterConfig {
    let mut cluster = ClusterConfig {
        listen: "127.0.0.1:0".to_owned(),
        address: None,
        client_address: None,
        secret: Secret::new(b"correct horse battery staple").unwrap(),
        timing: Timing::default(),
        close_without_majority: true,
    };
    change(&mut cluster);
    cluster
}

async fn error_of(builder: ServerBuilder) -> BuildError {
    builder.start().await.err().expect("the start fails")
}

async fn first_line(mut stream: impl AsyncRead + AsyncWrite + Unpin, command: &str) -> String {
    stream.write_all(command.as_bytes()).await.unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await.unwrap();
    line
}

async fn ask(server: &Server, command: &str) -> String {
    first_line(TcpStream::connect(server.client_address()).await.unwrap(), command).await
}

#[tokio::test]
async fn a_job_survives_a_restart_on_the_same_port_and_directory() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("jobs");
    let first = builder().data_dir(&dir).start().await.unwrap();
    assert_eq!(ask(&first, "put 0 0 60 2\r\nhi\r\n").await, "INSERTED 1\r\n");
    let address = first.client_address().to_owned();
    first.stop().await.unwrap();

    let second = builder().listen(address).data_dir(&dir).must_exist(true).start().await.unwrap();
    assert_eq!(ask(&second, "peek 1\r\n").await, "FOUND 1 2\r\n");
    second.stop().await.unwrap();
}

#[tokio::test]
async fn a_server_on_a_unix_socket_enforces_its_job_size() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("socket");
    let address = format!("unix:{}", path.display());
    let server = builder().listen(&address).job_size_max(1).start().await.unwrap();
    assert_eq!(server.client_address(), address);
    let stream = UnixStream::connect(path).await.unwrap();
    assert_eq!(first_line(stream, "put 0 0 60 2\r\nhi\r\n").await, "JOB_TOO_BIG\r\n");
    server.stop().await.unwrap();
}

#[tokio::test]
async fn a_new_member_starts_without_a_quorum_and_is_ready_once_it_has_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let member = || builder().data_dir(dir.path()).cluster(cluster(|_| {}));
    let mut server = member().start().await.unwrap();
    assert!(server.member_address().is_some_and(|address| !address.ends_with(":0")));
    assert!(server.until_ready().now_or_never().is_none());
    assert!(matches!(
        server.administrator().execute(Request::Init { addresses: Vec::new() }).await,
        Reply::Done { .. }
    ));
    server.until_ready().await.unwrap();
    assert_eq!(ask(&server, "put 0 0 60 2\r\nhi\r\n").await, "INSERTED 1\r\n");
    server.stop().await.unwrap();
}

#[test]
fn the_default_address_is_loopback() {
    let expected = Address::Tcp { host: "127.0.0.1".to_owned(), port: 11_300 };
    assert_eq!(Server::builder().settings.listen, expected);
}

#[test]
fn an_ipv6_address_loses_its_brackets() {
    let expected = Address::Tcp { host: "::1".to_owned(), port: 7 };
    assert_eq!(check::client_address("[::1]:7").unwrap(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multi_threaded_runtime_is_refused() {
    assert!(matches!(error_of(builder()).await, BuildError::NeedsCurrentThreadRuntime));
}

#[test]
fn an_executor_other_than_tokio_is_refused() {
    let error = error_of(builder()).now_or_never();
    assert!(matches!(error, Some(BuildError::NeedsCurrentThreadRuntime)));
}

#[tokio::test]
async fn a_port_in_use_is_an_error() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let error = error_of(builder().listen(&address)).await;
    assert!(matches!(error, BuildError::Server(ServerError::Bind(BindError::Bind { .. }))));
    assert!(error.to_string().contains(&address), "{error}");
}

#[tokio::test]
async fn a_data_directory_that_cannot_be_opened_is_an_error() {
    let (used, empty) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    let owner = builder().data_dir(used.path()).start().await.unwrap();
    for builder in [
        builder().data_dir(used.path()),
        builder().data_dir(used.path()).cluster(cluster(|_| {})),
        builder().data_dir(empty.path()).must_exist(true),
        builder().data_dir(file.path()),
    ] {
        let error = error_of(builder).await;
        assert!(matches!(error, BuildError::Server(ServerError::Start(_))), "{error}");
    }
    owner.stop().await.unwrap();
}

#[tokio::test]
async fn waiting_for_a_failed_start_never_hangs() {
    let empty = tempfile::tempdir().unwrap();
    let bound = builder().data_dir(empty.path()).must_exist(true).bind().await.unwrap();
    let mut server = bound.spawn();
    assert!(matches!(server.until_ready().await, Err(ServerError::Start(_))));
    assert!(matches!(server.until_ready().await, Err(ServerError::Stopped)));
}

#[tokio::test]
async fn invalid_settings_are_refused_with_their_limits() {
    for (builder, expected) in [
        (builder().listen("11300"), "invalid listen \"11300\": expected HOST:PORT"),
        (builder().listen("127.0.0.1:65536"), "the port must be a number from 0 to 65535"),
        (builder().listen("::1:0"), "with an IPv6 address in brackets"),
        (builder().listen("unix:"), "invalid listen \"unix:\": the path is empty"),
        (builder().data_dir(""), "invalid data_dir \"\": the path is empty"),
        (builder().must_exist(true), "must_exist needs data_dir"),
        (builder().cluster(cluster(|_| {})), "cluster needs data_dir"),
        (builder().memory(1), "invalid memory 1: expected 100663296 to"),
        (builder().memory(u64::MAX), "to 9223372036854775807"),
        (builder().job_size_max((4 << 20) + 1), "job_size_max 4194305: expected 0 to 4194304"),
        (builder().memory(1 << 40).job_size_max(u32::MAX), "expected 0 to 67108864"),
        (builder().segment_size_max(0), "invalid segment_size_max 0: expected 1048576 to"),
        (with(|it| it.disk_free_min = 0), "invalid disk_free_min 0: expected 8388608 to"),
        (
            with(|it| it.checkpoints.log_bytes_min = 0),
            "invalid checkpoint_log_min 0: expected 1048576 to",
        ),
        (
            with(|it| it.checkpoints.replay_ops_max = 999),
            "invalid checkpoint_ops_max 999: expected 1000 to",
        ),
        (with(|it| it.other_files = u64::MAX), "invalid other_files"),
        (builder().sync(SyncPolicy::Every(Duration::ZERO)), "invalid sync (milliseconds) 0"),
        (builder().sync(SyncPolicy::Every(Duration::MAX)), "invalid sync (milliseconds)"),
    ] {
        let error = error_of(builder).await.to_string();
        assert!(error.contains(expected), "{error}, not {expected}");
    }
}

#[tokio::test]
async fn invalid_cluster_settings_are_refused_before_the_directory_is_created() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("jobs");
    let member = |change: fn(&mut ClusterConfig)| builder().data_dir(&dir).cluster(cluster(change));
    for (builder, expected) in [
        (member(|_| {}).sync(SyncPolicy::Never), "cluster needs SyncPolicy::Always"),
        (member(|it| it.listen = "127.0.0.1".to_owned()), "invalid cluster.listen"),
        (member(|it| it.listen = "0.0.0.0:0".to_owned()), "needs cluster.address"),
        (member(|it| it.address = Some("127.0.0.1:0".to_owned())), "cannot connect to port 0"),
        (member(|it| it.client_address = Some(String::new())), "invalid cluster.client_address"),
        (member(|it| it.timing.heartbeat = Duration::ZERO), "heartbeat_ms 0: expected 10 to"),
        (member(|it| it.timing.lease = it.timing.election_max), "twice election_max_ms (800 ms)"),
        (member(|it| it.timing.silent_release = true), "invalid cluster.dead_after_ms \"2000\""),
    ] {
        let error = error_of(builder).await.to_string();
        assert!(error.contains(expected), "{error}, not {expected}");
    }
    assert!(!dir.exists());
}
