//! Deals with the other moves at the target: takes over their batches, yields to a newer command, and names the rest.

use std::time::Duration;

use super::recognition::{Relation, has_same_id, relation, relation_to_own};
use super::{Staged, leftovers, open};
use crate::mover::error::MoveError;
use crate::mover::source::Source;
use crate::transfer::{REMINDER_INTERVAL, Report, TransferError, warn};
use beanpole_protocol::admin::TransferStatus;
use beanpole_system::clock::since_boot;

/// How often a command that follows its source reviews the transfers.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

impl Staged<'_> {
    /// Notices what other commands have done since this one began. Without jobs to move, it would not ask the target for hours.
    pub(in crate::mover) fn review_transfers(
        &mut self,
        (source, report): (&mut Source, &mut Report),
    ) -> Result<(), MoveError> {
        if !self.control.follows || self.control.is_stopped() || since_boot() < self.next_review {
            return Ok(());
        }
        self.transfer.require_unfenced()?;
        for other in self.target.transfers()?.iter().filter(|it| it.is_interrupted()) {
            // The other command may only be slow, so this one must be able to do all of its work.
            let can_replace = self.chosen.is_empty() && has_same_id(source, &other.name);
            let is_current = other.name == self.transfer.name;
            if is_current && self.leftovers.is_empty() {
                // A restore of the target has brought back the last batch.
                self.leftovers = leftovers::examine(&mut self.transfer, source, report)?;
            } else if !is_current && can_replace {
                self.adopt((source, report), &other.name)?;
            }
        }
        if since_boot() >= self.next_reminder && self.warn_of_others(source)? {
            self.next_reminder = since_boot() + REMINDER_INTERVAL;
        }
        self.next_review = since_boot() + REVIEW_INTERVAL;
        Ok(())
    }

    /// Names the interrupted moves that this command has not taken over. Returns whether there are any.
    pub(in crate::mover) fn warn_of_others(&self, source: &Source) -> Result<bool, TransferError> {
        let mut others = self.other_moves()?;
        others.retain(TransferStatus::is_interrupted);
        for other in &others {
            warn(&format!(
                "{other}. If {} is that source, repeat this command with --resume {}",
                source.server.typed_address(),
                other.name
            ));
        }
        Ok(!others.is_empty())
    }

    /// Takes over the batches of other moves from this source, and that of the transfer `named`.
    pub(super) fn adopt_others(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        named: Option<&str>,
    ) -> Result<(), MoveError> {
        let (tubes, others) = (source.tubes(self.chosen)?, self.other_moves()?);
        self.former.retain(|name| others.iter().any(|it| it.name == *name));
        for other in others {
            let jobs = self.target.staged_jobs(&other.name)?;
            // A move of other tubes may be running beside this one.
            let overlaps = self.chosen.is_empty()
                || jobs.iter().filter_map(leftovers::tube_of).any(|it| tubes.contains(&it));
            let relation = match overlaps {
                _ if named == Some(&other.name) => Relation::Source,
                _ if self.former.contains(&other.name) => relation_to_own(source, &other, &jobs)?,
                true => relation(source, &other, &jobs)?,
                false => Relation::Unrelated,
            };
            match relation {
                Relation::Source => self.adopt((source, report), &other.name)?,
                Relation::Uncertain => {
                    let (name, address) = (other.name, other.source);
                    return Err(MoveError::Unrecognized { name, address });
                }
                Relation::Unrelated => {}
            }
        }
        Ok(())
    }

    fn adopt(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        name: &str,
    ) -> Result<(), MoveError> {
        let mut other = open(self.target, name, source)?;
        leftovers::examine(&mut other, source, report)?;
        self.transfer.adopt(other)?;
        self.leftovers = self.transfer.staged_jobs()?;
        Ok(())
    }

    fn other_moves(&self) -> Result<Vec<TransferStatus>, TransferError> {
        let mut transfers = self.target.transfers()?;
        transfers.retain(|it| it.name != self.transfer.name && !it.is_import());
        Ok(transfers)
    }
}
