//! Checks whether this machine can have a kind of fault.

use std::io::Read;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use super::Kind;
use beanpole_testbed::{
    LoopDisk, MemoryGroup, can_have_cables, can_have_clocks, can_have_production, can_worsen, run,
};

/// The size of a small file system, and the limit of a small control group.
const DISK_BYTES: u64 = 16 << 20;
const GROUP_BYTES: u64 = 32 << 20;
/// A connection that was reset ends within this time.
const RESET_WITHIN: Duration = Duration::from_secs(2);

/// Tries the mechanism of a kind of fault on this machine, as this user. Takes up to half a second.
///
/// # Errors
///
/// What is missing.
pub fn probe(kind: Kind) -> Result<(), String> {
    match kind {
        Kind::Kill | Kind::Restart | Kind::Terminate | Kind::Freeze => Ok(()),
        Kind::FlipLog | Kind::FlipRun | Kind::FlipCheckpoint => Ok(()),
        Kind::Transfer | Kind::Replace | Kind::Grow => Ok(()),
        Kind::CutOneWay | Kind::CutTwoWays | Kind::Isolate => can_have_cables(),
        Kind::CutPattern | Kind::Refuse => can_have_cables(),
        Kind::Delay | Kind::SlowLine | Kind::Loss => can_worsen(),
        Kind::Reset => can_reset(),
        Kind::PowerLoss => can_lose_power(),
        Kind::TornWrite => can_lose_power().and_then(|()| can_trace()),
        Kind::FullDisk => LoopDisk::mount(DISK_BYTES).map(drop),
        Kind::FailedSync | Kind::HungDisk | Kind::SlowDisk => can_trace(),
        Kind::OomKill => MemoryGroup::create(GROUP_BYTES).map(drop),
        Kind::ClockJump => can_have_clocks(),
        Kind::DnsSlow
        | Kind::DnsDown
        | Kind::DnsError
        | Kind::DnsStale
        | Kind::Renewal
        | Kind::BadRenewal
        | Kind::Revocation
        | Kind::Rollback
        | Kind::Clone => can_have_production(),
    }
}

fn can_lose_power() -> Result<(), String> {
    let disk = LoopDisk::mount(DISK_BYTES)?;
    disk.shut_down()?;
    disk.mount_again()
}

fn can_trace() -> Result<(), String> {
    // Yama, as on Ubuntu, lets a user trace a child, but the faults attach to a running server.
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    if scope.is_ok_and(|scope| scope.trim() != "0") && !rustix::process::geteuid().is_root() {
        return Err(
            "kernel.yama.ptrace_scope does not let this user attach to a process".to_owned()
        );
    }
    let injection = ["-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO"];
    run(Command::new("strace").args(["-o", "/dev/null"]).args(injection).arg("true"))
}

/// Resets a connection to itself: some kernels accept the request, but do nothing.
fn can_reset() -> Result<(), String> {
    let said = |error: std::io::Error| error.to_string();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(said)?;
    let address = listener.local_addr().map_err(said)?;
    let mut stream = TcpStream::connect(address).map_err(said)?;
    let port = format!(":{}", address.port());
    run(Command::new("ss").args(["-K", "-t", "dst", "127.0.0.1", "dport", "=", &port]))?;
    stream.set_read_timeout(Some(RESET_WITHIN)).map_err(said)?;
    match stream.read(&mut [0]) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            Err("the kernel does not reset connections".to_owned())
        }
        _ => Ok(()),
    }
}
