//! Limits of `ulimit` on the address space, the data, the threads and files: the server stays within each, or says why
//! it cannot.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::geteuid;

use crate::support::{Client, PATIENCE, Process, Target, alone, free_port, left_out};

const LIMIT_MIB: usize = 256;
static BODY: [u8; 60_000] = [b'x'; 60_000];

/// A user without other processes, which would count towards its limit.
const USER_ID: u32 = 61_873;

/// Runs a server with its data in `dir` under this option of `prlimit`.
fn start(prlimit: &mut Command, limit: &str, program: &Path, dir: &Path) -> (Process, Client) {
    let (port, log) = (free_port(), dir.join("log"));
    prlimit.arg(limit).arg(program).args(["-l", "127.0.0.1", "-p", &port.to_string(), "-b"]);
    let output = File::create(&log).expect("the directory is writable");
    let mut server = Process::logging(prlimit.arg(dir.join("data")), output).expect("it starts");
    let text = || fs::read_to_string(&log).unwrap_or_default();
    let ready = server.wait_for(PATIENCE, || text().contains("ready, listening").then_some(()));
    ready.unwrap_or_else(|why| panic!("{limit}: {why}\n{}", text()));
    (server, Client::tcp(port).expect("it listens"))
}

fn put(client: &mut Client, jobs: usize, dir: &Path) {
    for count in 0..jobs {
        let reply = client.put("0 0 60", &BODY);
        let log = || fs::read_to_string(dir.join("log")).unwrap_or_default();
        let is_inserted = reply.as_ref().is_ok_and(|it| it.starts_with("INSERTED "));
        assert!(is_inserted, "{reply:?} after {count} jobs\n{}", log());
    }
}

#[test]
#[ignore = "release: long"]
fn a_backlog_may_be_larger_than_the_limit_of_the_address_space_or_the_data() {
    let _alone = alone();
    let program = Target::Beanpole.program().expect("it was built");
    for resource in ["as", "data"] {
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let limit = format!("--{resource}={}", LIMIT_MIB << 20);
        let (_server, mut client) =
            start(&mut Command::new("prlimit"), &limit, program.as_ref(), dir.path());
        put(&mut client, (LIMIT_MIB << 20) / BODY.len(), dir.path());
        client.expect_prefix("reserve", "RESERVED 1 ");
    }
}

#[test]
fn a_limit_of_the_file_size_is_reported() {
    let program = Target::Beanpole.program().expect("it was built");
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let mut prlimit = Command::new("prlimit");
    // A log segment that exceeds the limit aborts the server. On a slow disk, one may do so before puts are refused.
    prlimit.env("BEANPOLE_SEGMENT_SIZE_MAX", "8M");
    let (mut server, mut client) =
        start(&mut prlimit, "--fsize=10000000", program.as_ref(), dir.path());
    let is_refused = |_| client.put("0 0 60", &BODY).unwrap() == "OUT_OF_MEMORY";
    assert!((0..1000).any(is_refused), "no file grew that large");
    let log = fs::read_to_string(dir.path().join("log")).expect("it is text");
    assert!(log.contains("File too large"), "{log}");
    client.expect("delete 1", "DELETED");
    assert_eq!(server.ended(), None);
}

#[test]
fn a_log_may_have_more_segments_than_the_limit_of_open_files() {
    const FILES: usize = 64;
    let program = Target::Beanpole.program().expect("it was built");
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let start = || {
        let mut prlimit = Command::new("prlimit");
        prlimit.env("BEANPOLE_SEGMENT_SIZE_MAX", "1M").env("BEANPOLE_MEMORY", "1G");
        start(&mut prlimit, &format!("--nofile={FILES}"), program.as_ref(), dir.path())
    };
    let (server, mut client) = start();
    let jobs = (FILES << 20) / BODY.len();
    put(&mut client, jobs, dir.path());
    drop(server);
    assert!(fs::read_dir(dir.path().join("data/wal")).expect("it exists").count() > FILES);
    let (_server, mut client) = start();
    for id in [1, jobs] {
        client.expect_prefix(&format!("peek {id}"), "FOUND ");
    }
}

#[test]
fn threads_for_overlapping_writes_leave_room_for_the_others() {
    if !geteuid().is_root() {
        return left_out("a limit of threads: only root can become another user");
    }
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o777)).expect("the directory is ours");
    // That user may have no access to the build directory.
    let program = dir.path().join("beanpole");
    let built = Target::Beanpole.program().expect("it was built");
    let copied = Command::new("cp").arg(built).arg(&program).status();
    assert!(copied.is_ok_and(|status| status.success()));
    for threads in [3, 4] {
        let mut prlimit = Command::new("prlimit");
        prlimit.uid(USER_ID).gid(USER_ID).arg(format!("--nproc={threads}")).arg(&program);
        prlimit.args(["-l", "127.0.0.1", "-p", "0", "-b"]).arg(dir.path().join("data"));
        let log = File::create(dir.path().join("log")).expect("the directory is writable");
        let status = Process::logging(&mut prlimit, log).expect("it starts").wait_for_end(PATIENCE);
        // A supervisor retries this code, but not that of a bad directory.
        assert_eq!(status.and_then(|it| it.code()), Some(1), "{threads} threads");
    }
    for threads in [5, 8, 16] {
        let mut prlimit = Command::new("prlimit");
        prlimit.uid(USER_ID).gid(USER_ID);
        let (mut server, mut client) =
            start(&mut prlimit, &format!("--nproc={threads}"), &program, dir.path());
        put(&mut client, 10, dir.path());
        // A shutdown needs a thread for blocking work.
        server.signal(rustix::process::Signal::TERM).expect("it runs");
        let status = server.wait_for_end(PATIENCE);
        assert_eq!(status.and_then(|it| it.code()), Some(0), "{threads} threads");
    }
}
