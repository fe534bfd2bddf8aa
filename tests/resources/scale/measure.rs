//! Measures processes through /proc.

use std::fs;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use crate::support::{Client, Process, Server, now};

/// The longest time that one step may take.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(1800);

/// The pause between two samples of memory or latency.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// What a step has cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// User and system time of all threads.
    pub(super) cpu: Duration,
    pub(super) peak_bytes: u64,
    /// The longest time for which a client waited for a reply; `None` if there was no client.
    pub(super) longest_wait: Option<Duration>,
}

/// What a process has cost since it started.
pub(super) fn process(pid: u32) -> Cost {
    // The fields `utime` and `stime`.
    let ticks: u64 = stat(pid)[11..13].iter().map(|it| it.parse::<u64>().expect("a number")).sum();
    let cpu = Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second());
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process exists");
    // A process that has exited has no such line.
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    let kib: u64 = peak.map_or(0, |kib| kib.trim().parse().expect("a number"));
    Cost { cpu, peak_bytes: kib << 10, longest_wait: None }
}

/// What `work` costs the server, and a client that keeps sending requests.
pub(super) fn server(server: &mut Server, work: impl FnOnce()) -> Cost {
    probed(server.pid(), (server.connect(), b"peek-ready\r\n", SAMPLE_INTERVAL), work)
}

/// What `work` costs the process `pid`, and a client of it that sends a request after each pause.
pub(super) fn probed(
    pid: u32,
    (mut client, request, pause): (Client, &'static [u8], Duration),
    work: impl FnOnce(),
) -> Cost {
    let before = process(pid);
    let (running, ended) = channel::<()>();
    let probe = thread::spawn(move || {
        let mut longest = Duration::ZERO;
        while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let sent = now();
            client.send(request).expect("the server reads");
            client.reply(STEP_LIMIT).expect("the server answers");
            longest = longest.max(now() - sent);
        }
        longest
    });
    work();
    drop(running);
    let longest_wait = Some(probe.join().expect("the probe gets its replies"));
    let after = process(pid);
    Cost { cpu: after.cpu - before.cpu, longest_wait, ..after }
}

/// Runs a command that must exit with `code`. Returns its cost and its output.
pub(super) fn command(command: &mut Command, code: i32) -> (Cost, String) {
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let child = Process::logging(command, log.reopen().expect("it exists"));
    let mut child = child.expect("the program starts");
    let (deadline, mut peak_bytes) = (now() + STEP_LIMIT, 0);
    // The CPU time of a zombie can be read until it is waited for.
    while stat(child.pid())[0] != "Z" {
        assert!(now() < deadline, "{command:?} does not end");
        thread::sleep(SAMPLE_INTERVAL);
        peak_bytes = peak_bytes.max(process(child.pid()).peak_bytes);
    }
    let cost = Cost { peak_bytes, ..process(child.pid()) };
    let status = child.wait_for_end(STEP_LIMIT).expect("it has exited");
    let output = fs::read_to_string(log.path()).expect("it is text");
    assert_eq!(status.code(), Some(code), "{command:?}: {output}");
    (cost, output)
}

/// The fields of /proc/PID/stat, from `state` on.
fn stat(pid: u32) -> Vec<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process exists");
    let (_, fields) = stat.rsplit_once(") ").expect("the name is in parentheses");
    fields.split(' ').map(str::to_owned).collect()
}
