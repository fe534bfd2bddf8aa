//! What a member says of a session's commands after a move.

use beanpole_protocol::trunk::ChannelNumber;
use beanpole_protocol::{Reply, TubeName};
use bytes::Bytes;

use super::entry::{Entry, Progress};
use super::{Breach, Event, SessionCore, Stage};

impl SessionCore {
    /// Continues on `channel`, at a member that has the session.
    pub(super) fn resume(
        &mut self,
        channel: ChannelNumber,
        last: u64,
        waiting: Option<u64>,
        kept: &[(u64, Bytes)],
    ) -> Result<Event, Breach> {
        self.settle(last, waiting, kept)?;
        self.is_inquiring = false;
        self.journal.is_open_committed = true;
        self.replay_after(last);
        self.stage = Stage::Attached(channel);
        Ok(self.finish_replays().unwrap_or(Event::Attached))
    }

    /// Takes in which commands were carried out, `last` the latest, and what they came to.
    ///
    /// What was not carried out is sent again, under numbers that are new: the former connection can do
    /// nothing for the session any more, so that none of it comes a second time.
    fn settle(
        &mut self,
        last: u64,
        waiting: Option<u64>,
        kept: &[(u64, Bytes)],
    ) -> Result<(), Breach> {
        let sent = self.next_number - 1;
        if last > sent {
            return Err(Breach::FromTheFuture { last, sent });
        }
        if let Some(number) = waiting {
            let is_ours = |entry: &Entry| entry.unanswered_number() == Some(number);
            // A job that came for it would be nobody's.
            if !self.entries.iter().any(is_ours) && !self.is_closing {
                return Err(Breach::UnknownNumber { number });
            }
        }
        let last_ignore = self
            .entries
            .iter()
            .rposition(|entry| entry.payload().starts_with(b"ignore ") && !entry.is_unapplied());
        for at in 0..self.entries.len() {
            let (before, rest) = self.entries.make_contiguous().split_at_mut(at);
            let entry = &mut rest[0];
            let Some(number) = entry.unanswered_number() else { continue };
            let told = kept.iter().find(|(told, _)| *told == number);
            if waiting == Some(number) {
                entry.wait_on(number);
            } else if let Some((_, line)) = told {
                if !entry.recall(number, line) {
                    return Err(Breach::NoReply { number });
                }
            } else if number > last {
                entry.ask_anew();
            } else {
                let used = before.iter().rev().find_map(Entry::used_tube).or(self.used.as_ref());
                settle_untold(entry, number, used, last_ignore > Some(at))?;
            }
        }
        self.wait_in_order();
        Ok(())
    }

    /// Prepares to open the session again after `lapsed`, if its early opening may have been lost. Returns false if
    /// the session is over.
    ///
    /// Unless the opening `is_recent`, the session may also have existed until its lease ran out. Then no command
    /// may be repeated that it could have carried out, so the next `resume` leaves the decision to the cluster, which
    /// records expired sessions.
    pub(crate) fn reopen(&mut self, is_recent: bool) -> bool {
        let is_resuming = self.is_begun && matches!(self.stage, Stage::Asking(_));
        let is_safe = is_recent || !self.has_command_in_doubt();
        if !is_resuming || self.is_closing || self.journal.is_open_committed || self.is_inquiring {
            return false;
        }
        if !is_safe {
            self.is_inquiring = true;
            return true;
        }
        self.forget_opening();
        true
    }

    /// The session was not opened after all, so none of the commands behind its opening has had an effect.
    pub(super) fn forget_opening(&mut self) {
        self.is_begun = false;
        let unanswered = self.entries.iter_mut().filter(|it| it.unanswered_number().is_some());
        unanswered.for_each(Entry::ask_anew);
        self.replay_after(0);
    }

    /// Whether the cluster is being asked to open the session if its opening was lost.
    pub(crate) fn is_inquiring(&self) -> bool {
        self.is_inquiring
    }

    /// Queues the answered changes of tubes after command `last`, ahead of all other commands.
    fn replay_after(&mut self, last: u64) {
        if !self.is_closing {
            self.journal
                .take_lost(last)
                .for_each(|ask| self.entries.push_front(Entry::replay(ask)));
        }
    }

    /// A reserve whose job is gone would be sent again behind a later one that waits, and its client would
    /// not see the job that comes for that one. So it takes over the wait, or ends as its timeout would end it.
    fn wait_in_order(&mut self) {
        let Some(waiting) = self.entries.iter().position(Entry::is_waiting) else { return };
        for before in 0..waiting {
            if !self.entries[before].is_reserve_to_send() {
                continue;
            }
            if self.entries[before].payload() == self.entries[waiting].payload() {
                let later =
                    std::mem::replace(&mut self.entries[waiting].progress, Progress::Unsent(None));
                self.entries[before].progress = later;
                return;
            }
            if self.entries[before].payload().starts_with(b"reserve-with-timeout ") {
                self.entries[before].answer_with(&Reply::TimedOut);
            }
        }
    }
}

/// A command that others behind it have overtaken, and of which nothing is kept: it never came into the
/// log, because it was refused or changed nothing. It is not sent again if the later commands have changed its
/// meaning: a `kick` would act on the tube of a later `use`.
fn settle_untold(
    entry: &mut Entry,
    number: u64,
    used: Option<&TubeName>,
    precedes_ignore: bool,
) -> Result<(), Breach> {
    if let Some(reply) = entry.unlogged_reply(used) {
        entry.answer_with(&reply);
    } else if precedes_ignore && entry.payload().starts_with(b"watch ") {
        return Err(Breach::Untold { number });
    } else {
        entry.ask_anew();
    }
    Ok(())
}
