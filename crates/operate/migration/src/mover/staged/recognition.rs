//! Decides whether a server is the source of an earlier transfer, and whether it still has the staged jobs.
//!
//! A restart changes a server's id and lets it reuse job ids, so the evidence can be ambiguous. No decision may lose a job.

use std::collections::BTreeMap;

use super::batch;
use crate::mover::error::MoveError;
use crate::mover::source::Source;
use crate::transfer::unconfirmed::hash_of;
use beanpole_protocol::admin::{StagingJob, TransferStatus};

/// What a server has under the id of a staged job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Likeness {
    /// No job, or one with another body.
    Absent,
    /// A job with the same body that is younger, in another tube, or at a server that has started empty.
    Similar,
    Equal,
}

impl Likeness {
    /// Whether that is the staged job. After a restart, a similar job may be a new one, which a delete would lose.
    pub(super) fn is_staged_job(self, has_same_id: bool) -> bool {
        self == Self::Equal || self == Self::Similar && has_same_id
    }
}

/// What a server is to a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::mover) enum Relation {
    Source,
    /// It may have staged jobs. Only the operator can tell.
    Uncertain,
    Unrelated,
}

#[derive(Clone, Copy, Debug)]
struct Evidence {
    has_same_id: bool,
    /// It has the source's address and host name, and has started since the transfer.
    has_restarted_in_place: bool,
    /// The greatest likeness to any staged job.
    likeness: Likeness,
}

impl Evidence {
    fn relation(self) -> Relation {
        match self.likeness {
            _ if self.has_same_id || self.has_restarted_in_place => Relation::Source,
            Likeness::Absent => Relation::Unrelated,
            Likeness::Similar | Likeness::Equal => Relation::Uncertain,
        }
    }
}

/// What `source` is to a transfer with these staged jobs.
pub(in crate::mover) fn relation(
    source: &mut Source,
    transfer: &TransferStatus,
    jobs: &[StagingJob],
) -> Result<Relation, MoveError> {
    let evidence = Evidence {
        has_same_id: has_same_id(source, &transfer.name),
        has_restarted_in_place: source.stats.number("uptime") <= with_drift(transfer.age)
            && transfer.source == source.server.typed_address()
            && transfer.host == source.stats.text("hostname"),
        likeness: likenesses(source, jobs)?.into_iter().max().unwrap_or(Likeness::Absent),
    };
    Ok(evidence.relation())
}

/// Like [`relation`], for a transfer of this very command. Its address has kept its meaning, so a server that has started there
/// since the last step is the source even with another host name, such as a recreated container gets.
pub(super) fn relation_to_own(
    source: &mut Source,
    transfer: &TransferStatus,
    jobs: &[StagingJob],
) -> Result<Relation, MoveError> {
    match source.stats.number("uptime") <= with_drift(transfer.idle) {
        true => Ok(Relation::Source),
        false => relation(source, transfer, jobs),
    }
}

pub(super) fn has_same_id(source: &Source, transfer: &str) -> bool {
    transfer.starts_with(&source.transfer_name(&[]))
}

/// What `source` has for each staged job.
pub(super) fn likenesses(
    source: &mut Source,
    jobs: &[StagingJob],
) -> Result<Vec<Likeness>, MoveError> {
    let ids = Vec::from_iter(jobs.iter().map(|job| job.id));
    // Ages count whole seconds, so they do not tell a job from a twin that was put right after a quick restart.
    let best = if source.keeps_jobs() { Likeness::Equal } else { Likeness::Similar };
    inspect(source, &ids, |at, peeked| likeness(&jobs[at], peeked).min(best))
}

/// Calls `judge` with each position in `ids` and its job. Only one batch of bodies is in memory at a time.
fn inspect<T>(
    source: &mut Source,
    ids: &[u64],
    judge: impl Fn(usize, batch::Peeked) -> T,
) -> Result<Vec<T>, MoveError> {
    let stats = source.server.job_stats(ids)?;
    // beanstalkd shows a job whose body it is still receiving, and a peek at that would look like damage.
    let complete =
        ids.iter().copied().enumerate().filter(|(at, _)| stats[*at].text("state") != "invalid");
    let (positions, complete): (Vec<_>, Vec<_>) = complete.unzip();
    let mut found = BTreeMap::new();
    while found.len() < complete.len() {
        for peeked in batch::read(source, &complete[found.len()..])? {
            let at = positions[found.len()];
            found.insert(at, judge(at, peeked));
        }
    }
    Ok((0..ids.len()).map(|at| found.remove(&at).unwrap_or_else(|| judge(at, None))).collect())
}

fn likeness(job: &StagingJob, peeked: batch::Peeked) -> Likeness {
    match peeked.filter(|(_, body)| hash_of(body) == job.hash) {
        Some((stats, _))
            if stats.text("tube") == job.tube && job.age <= with_drift(stats.number("age")) =>
        {
            Likeness::Equal
        }
        Some(_) => Likeness::Similar,
        None => Likeness::Absent,
    }
}

/// The most seconds that another server's clock may have counted meanwhile.
fn with_drift(seconds: u64) -> u64 {
    seconds.saturating_add(1 + seconds / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Server {
        Running,
        Restarted,
        /// At another address, or while the target's clock stood still.
        RestartedUnnoticed,
        Other,
    }

    /// What has really become of the staged job's id at that server.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Fate {
        Kept,
        /// It has changed tubes, or the clock was set back.
        KeptButChanged,
        Gone,
        YoungerTwin,
        OlderTwin,
    }

    #[test]
    fn no_history_loses_a_job_and_only_an_ambiguous_one_duplicates_it() {
        use Fate::*;
        let histories = [
            (Server::Running, &[Kept, KeptButChanged, Gone][..]),
            (Server::Restarted, &[Kept, KeptButChanged, Gone, YoungerTwin]),
            (Server::RestartedUnnoticed, &[Kept, KeptButChanged, Gone, YoungerTwin]),
            (Server::Other, &[Gone, YoungerTwin, OlderTwin]),
        ];
        for (server, &fate) in histories.iter().flat_map(|it| it.1.iter().map(|fate| (it.0, fate)))
        {
            let (has_same_id, has_restarted_in_place) =
                (server == Server::Running, server == Server::Restarted);
            let likeness = match fate {
                Kept | OlderTwin => Likeness::Equal,
                KeptButChanged | YoungerTwin => Likeness::Similar,
                Gone => Likeness::Absent,
            };
            let adopts =
                match (Evidence { has_same_id, has_restarted_in_place, likeness }).relation() {
                    Relation::Source => true,
                    Relation::Uncertain => server != Server::Other,
                    Relation::Unrelated => false,
                };
            let is_moved_again = fate != Gone && !(adopts && likeness.is_staged_job(has_same_id));
            // After a restart, a changed job cannot be told from a twin.
            let must_be =
                matches!(fate, YoungerTwin | OlderTwin) || fate == KeptButChanged && !has_same_id;
            assert_eq!(is_moved_again, must_be, "{server:?}, {fate:?}");
        }
    }
}
