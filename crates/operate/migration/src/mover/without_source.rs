//! `move --resume` without `--from`: publishes the staged jobs of a transfer whose source no longer exists.

use std::io::ErrorKind;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::error::MoveError;
use super::server::Server;
use super::source::Source;
use super::staged::leftovers;
use super::staged::recognition::{Relation, relation};
use crate::transfer::{Control, Report, Target, unconfirmed, warn};
use beanpole_admin::AtMember;
use beanpole_admin::plain::ClientPorts;
use beanpole_protocol::CommandName;
use beanpole_protocol::admin::{StagingJob, TransferStatus};

/// How long a source that is said to be gone gets to answer.
const SOURCE_CHECK_LIMIT: Duration = Duration::from_secs(2);

/// Ends an interrupted transfer whose source no longer exists, and returns how many jobs that has published.
///
/// # Errors
///
/// [`MoveError`].
pub fn finish_without_source(member: &AtMember, name: &str) -> Result<u64, MoveError> {
    let is_stopped = AtomicBool::new(false);
    let control = Control::new(&is_stopped);
    let target = Target::find(Some(member), &control)?.ok_or(MoveError::NoAdministrator)?;
    let status = target.transfer_named(name)?;
    require_gone(&status, &target.staged_jobs(name)?)?;
    let (mut transfer, mut report) =
        (target.open(name, &status.source, &status.host, &[])?, Report::new("moved"));
    let jobs = transfer.staged_jobs()?;
    if status.is_import() {
        // The binlog may turn up again.
        let numbers = Vec::from_iter(jobs.iter().map(|job| job.id));
        transfer.publish_and_record(&numbers)?;
        return Ok(numbers.len() as u64);
    }
    unconfirmed::record(&target, &jobs)?;
    leftovers::publish_missing(&mut transfer, jobs, &[], &mut report)?;
    warn(
        "if the source ever starts again with its data, delete these jobs there before a worker gets them",
    );
    Ok(report.total())
}

/// Fails if the server at the address of a transfer may be its source.
fn require_gone(transfer: &TransferStatus, jobs: &[StagingJob]) -> Result<(), MoveError> {
    let address = &transfer.source;
    let with_tls = address.strip_prefix("tls:").filter(|rest| rest.contains(':'));
    let ports = ClientPorts::plain(with_tls.unwrap_or(address));
    let Ok(server) = Server::connect_within(&ports, SOURCE_CHECK_LIMIT) else { return Ok(()) };
    if with_tls.is_some() {
        return Err(MoveError::SourceExists(address.clone()));
    }
    match Source::new(server).and_then(|mut it| relation(&mut it, transfer, jobs)) {
        Ok(Relation::Unrelated) => Ok(()),
        // A proxy without its server closes the connection. A frozen server keeps it open.
        Err(MoveError::Server { source, .. }) if source.kind() != ErrorKind::TimedOut => Ok(()),
        // The source needed no token, so this is another server, such as an agent that has taken over its port.
        Err(MoveError::Refused { command: CommandName::Stats, .. }) => Ok(()),
        _ => Err(MoveError::SourceExists(address.clone())),
    }
}
