//! Transfers a batch of reserved jobs, with idempotency keys so that a failed command can be repeated.
//!
//! docs/deploy/migration.md lists the cases in which a repetition still duplicates a job.

use super::Mover;
use super::job::Taken;
use crate::mover::error::MoveError;
use beanpole_protocol::admin::PAGE_MAX;
use beanpole_protocol::{Command, MOVER_TUBE, PutKey, Reply, TubeName};
use beanpole_system::shell::with_connection;
use beanpole_system::stderr;

impl Mover<'_> {
    /// Puts jobs at the target, and deletes those at the source that have arrived.
    ///
    /// A copy with a key has arrived, even if it cannot be buried. The key would outlive a deleted copy, and a
    /// repeated put would succeed without a job.
    pub(super) fn hand_over(&mut self, tube: &TubeName, jobs: &[Taken]) -> Result<(), MoveError> {
        let puts: Vec<_> = jobs.iter().flat_map(|job| [self.key(job), job.put()]).collect();
        let replies = self.to.ask_all(&puts)?;
        let (mut buried, mut arrived, mut refusal) = (Vec::new(), Vec::new(), None);
        for (job, replies) in jobs.iter().zip(replies.chunks(2)) {
            match &replies[1] {
                Reply::Inserted(copy) if job.is_buried => {
                    buried.push((job, *copy, replies[0] == Reply::Keyed));
                }
                Reply::Inserted(_) => arrived.push(job.id),
                reply => refusal = Some(self.to.refused(&job.put(), reply)),
            }
        }
        let buries: Vec<_> = buried.iter().flat_map(|(job, copy, _)| job.bury(*copy)).collect();
        let replies = self.to.ask_all(&buries)?;
        let mut delayed = Vec::new();
        for ((job, copy, has_key), replies) in buried.into_iter().zip(replies.chunks(2)) {
            let outcome = match replies[0] {
                // The key belongs to a copy that is gone: an operator may have deleted it after an earlier attempt.
                Reply::NotFound => self.put_buried_without_key(job),
                _ if has_key => {
                    if let Err(error) = self.require_buried(copy, replies) {
                        delayed.push(copy.to_string());
                        refusal = Some(error);
                    }
                    Ok(())
                }
                _ => self.withdraw_unless_buried(copy, replies),
            };
            match outcome {
                Ok(()) => arrived.push(job.id),
                Err(error @ MoveError::Refused { .. }) => refusal = Some(error),
                Err(error) => return Err(error),
            }
        }
        for ids in delayed.chunks(PAGE_MAX) {
            stderr::print(&with_connection(&format!(
                "warning: buried jobs of tube {tube} were moved, but not buried. They become ready within ten \
                 minutes, so run this at the target now: `beanpole tube bury '{tube}' --yes --id {}`\n",
                ids.join(",")
            )));
        }
        let deletes: Vec<_> = arrived.iter().copied().map(Command::Delete).collect();
        let mut twice = None;
        for (id, reply) in arrived.into_iter().zip(self.from.server.ask_all(&deletes)?) {
            match reply {
                Reply::Deleted => {}
                Reply::NotFound if twice.is_none() => twice = Some(MoveError::Twice { id }),
                Reply::NotFound => {
                    stderr::print(&format!("warning: {}\n", MoveError::Twice { id }))
                }
                reply => return Err(self.from.server.refused(&Command::Delete(id), &reply)),
            }
        }
        twice.or(refusal).map_or(Ok(()), Err)
    }

    fn put_buried_without_key(&mut self, job: &Taken) -> Result<(), MoveError> {
        match self.to.ask(&job.put())? {
            Reply::Inserted(copy) => {
                let replies = self.to.ask_all(&job.bury(copy))?;
                self.withdraw_unless_buried(copy, &replies)
            }
            reply => Err(self.to.refused(&job.put(), &reply)),
        }
    }

    /// No repetition finds a copy without a key, so one that stayed delayed would later go to a worker.
    fn withdraw_unless_buried(&mut self, copy: u64, replies: &[Reply]) -> Result<(), MoveError> {
        let outcome = self.require_buried(copy, replies);
        if outcome.is_err() {
            self.to.ask(&Command::Delete(copy))?;
        }
        outcome
    }

    /// Checks the replies to [`Taken::bury`].
    fn require_buried(&self, copy: u64, replies: &[Reply]) -> Result<(), MoveError> {
        match replies {
            [_, Reply::Buried] => Ok(()),
            [Reply::Reserved { .. }, reply] => {
                Err(self.to.refused(&Command::Bury { id: copy, priority: 0 }, reply))
            }
            _ => Err(self.to.refused(&Command::ReserveJob(copy), &replies[0])),
        }
    }

    /// The key of a put, so that it comes once if the command is repeated. A beanstalkd does not know keys.
    fn key(&self, job: &Taken) -> Command {
        let key = format!("{MOVER_TUBE}/{}/{}", self.from.origin(), job.id);
        Command::Key(
            PutKey::new(key.as_bytes()).expect("it has letters, digits, dashes and slashes"),
        )
    }
}
