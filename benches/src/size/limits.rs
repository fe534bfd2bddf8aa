//! Sets the limit of open files, for the bench and for the server that it starts.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::common::server::{Server, ServerError, ServerKind};

/// The usual default. beanpole is started with it, and has to raise it itself.
const ORDINARY_SOFT_LIMIT: u64 = 1024;
/// File descriptors that the bench needs beside its connections.
const SPARE_FILES: u64 = 64;

/// Starts a server with the usual soft limit of open files, as a shell does. beanstalkd does not raise the
/// limit itself, so it gets the highest. Then raises the limit of the bench for `connections`.
///
/// # Errors
///
/// The server does not start, or the hard limit is too low for the bench.
pub(crate) fn start_for_many(
    kind: ServerKind,
    connections: u32,
    flags: &[&str],
) -> Result<Server, ServerError> {
    let needed = u64::from(connections) + SPARE_FILES;
    let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    if hard < needed {
        let source = io::Error::other(format!("{needed} needed, the hard limit is {hard}"));
        return Err(ServerError::Io { what: "too few open files", source });
    }
    let raises_by_itself = matches!(kind, ServerKind::BeanpoleB | ServerKind::Beanpole);
    set_soft(if raises_by_itself { ORDINARY_SOFT_LIMIT.min(hard) } else { hard })?;
    let server = Server::start_with(kind, flags);
    set_soft(hard)?;
    server
}

fn set_soft(soft: u64) -> Result<(), ServerError> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: Some(soft), maximum }).map_err(|errno| {
        ServerError::Io { what: "cannot set the limit of open files", source: errno.into() }
    })
}
