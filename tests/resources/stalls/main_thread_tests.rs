//! The main thread serves all clients, so it must not make system calls that wait.

use std::fs::{self, File};

use crate::support::{Machine, PATIENCE, can_trace, left_out, wait_until};

const SERVER: &str = "-l 127.0.0.1 -p 0 -b data";
const READY: &str = "ready, listening";

#[test]
fn another_thread_truncates_a_spare_that_is_too_large() {
    const LARGE: u64 = 64 << 20;
    if !can_trace() {
        return left_out("a disk that hangs, and a slow truncation: strace does not work");
    }
    let mut machine = Machine::new();
    machine.start(SERVER, READY).kill();
    let spare = machine.path("data/checkpoints/spare-1");
    File::create(&spare).and_then(|it| it.set_len(LARGE)).expect("the directory is writable");
    // Without `-f`, only the main thread is traced.
    let strace = "strace -D -qq -o /dev/null -e inject=ftruncate:signal=KILL -P";
    machine.wrapper = strace.split(' ').map(Into::into).chain([spare.clone().into()]).collect();
    let mut server = machine.start(SERVER, READY);
    wait_until("the spare is truncated", PATIENCE, || {
        assert_eq!(server.ended(), None, "the main thread has truncated it");
        fs::metadata(&spare).is_ok_and(|it| it.len() < LARGE)
    });
}

#[test]
fn the_table_of_descriptors_need_not_grow_for_a_thousand_clients() {
    let machine = Machine::new();
    let server = machine.start(SERVER, READY);
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("it runs");
    let size = status.lines().find_map(|it| it.strip_prefix("FDSize:")?.trim().parse::<u32>().ok());
    assert!(size > Some(1000), "{status}");
}
