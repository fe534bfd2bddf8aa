//! Keeps an accidental second start away from the sockets of the first.
//!
//! A Unix socket replaces whatever socket has its path, as in beanstalkd. It is bound before the data directory is
//! locked, because the process may drop its privileges in between.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;
use socket2::Type;

use super::socket::connect_unix;
use crate::error::{BindError, ServerError};
use crate::settings::Settings;
use beanpole_wal::identity;

/// How often a start tries the lock of the socket's directory.
const LOCK_ATTEMPTS_MAX: u32 = 100;

/// How often it checks on a socket that is bound but closed. That outlasts a clean stop of the socket's server.
const SOCKET_CHECKS_MAX: u32 = 400;

const PAUSE: Duration = Duration::from_millis(20);

/// Checks that a server with the data directory `dir` may bind `socket`. Other starts wait until the result is dropped.
pub(super) async fn claim_socket(
    socket: &Path,
    dir: &Path,
    settings: &Settings,
) -> Result<Option<OwnedFd>, ServerError> {
    // A setup command keeps the data directory locked while its member starts. The member's TCP ports, which are bound
    // already, exclude a second start.
    let is_set_up = settings.enrolment.is_some() && socket.parent() == Some(dir);
    let turn = if is_set_up { None } else { lock_parent(socket).await };
    for _ in 0..SOCKET_CHECKS_MAX {
        // This comes first: a server that listens has its lock already.
        let is_undecided = is_bound_but_closed(socket);
        // If the data directory cannot be opened, the Unix socket stays with its present owner.
        identity::check_before_open(dir, settings.must_exist)?;
        if !is_undecided {
            return Ok(turn);
        }
        tokio::time::sleep(PAUSE).await;
    }
    let source = io::Error::new(io::ErrorKind::AddrInUse, "another server is starting or stopping");
    Err(BindError::Bind { address: format!("unix:{}", socket.display()), source }.into())
}

/// A stale socket refuses connections too. Only one that a process has bound rejects another socket type.
fn is_bound_but_closed(socket: &Path) -> bool {
    let error = |kind| connect_unix(socket, kind).err().and_then(|it| Errno::from_io_error(&it));
    error(Type::DGRAM) == Some(Errno::PROTOTYPE) && error(Type::STREAM) == Some(Errno::CONNREFUSED)
}

/// The directory may be unreadable, or locked by another program. Neither must prevent a start.
async fn lock_parent(socket: &Path) -> Option<OwnedFd> {
    let parent = socket.with_file_name(".");
    let dir = rustix::fs::open(parent, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    for _ in 0..LOCK_ATTEMPTS_MAX {
        match rustix::fs::flock(&dir, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) => tokio::time::sleep(PAUSE).await,
            locked => return locked.ok().map(|()| dir),
        }
    }
    None
}
