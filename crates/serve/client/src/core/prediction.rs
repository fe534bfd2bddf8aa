//! What a proxy's session does without waiting for its member: it sends commands with its opening, and answers those
//! about its own tubes.
//!
//! A predicted change stays among the entries as a *replay*, whose reply nobody waits for. Changes are predicted only
//! while the user waits for no other reply, so replays always precede all other entries. The member either guarantees a
//! prediction, or postpones the change and drops what follows. The change is then sent again as an ordinary command,
//! and nothing follows until its reply has shown whether the tubes are as the user was told.

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::trunk::{
    ANSWERED_OPEN_IN_EPOCH, ChannelNumber, ClientFrame, LocalAnswer, Offer,
};
use beanpole_protocol::{CommandName, Reply, Request};

use super::entry::{Ask, Entry, Progress, written};
use super::topic::Topic;
use super::tubes::Tubes;
use super::{Event, SessionCore, Stage};

/// The most predicted changes that the member has not confirmed. That is half of the commands under way.
const UNCONFIRMED_MAX: usize = 16;

impl SessionCore {
    /// Makes a new session one that predicts.
    pub(crate) fn enable_predictions(&mut self) {
        self.tubes = Some(Box::new(Tubes::new()));
    }

    /// Like [`Self::attach`], but commands follow at once. Returns `None`, and changes nothing, unless this is the first
    /// attempt of a session that predicts, and it has no commands yet.
    ///
    /// From now on the session counts as begun, because its commands may be applied.
    pub(crate) fn open_in_epoch(
        &mut self,
        channel: ChannelNumber,
        job_size_max: u32,
        epoch: u64,
    ) -> Option<ClientFrame> {
        if self.tubes.is_none() || self.was_attached || !self.entries.is_empty() {
            return None;
        }
        self.attach(channel, job_size_max);
        (self.stage, self.is_begun, self.is_opening) = (Stage::Attached(channel), true, true);
        self.is_at_first_member = true;
        let (token, lease_millis) = (self.token, self.lease_millis);
        let answered = ANSWERED_OPEN_IN_EPOCH + epoch;
        Some(ClientFrame::Resume { channel, token, lease_millis, answered })
    }

    /// Takes on a command, and answers it if the member's `offer` allows that. For a read that it has answered, returns
    /// the frame that lets the member count it.
    pub(crate) fn push_or_answer(
        &mut self,
        ask: Ask,
        offer: Option<&Offer>,
    ) -> Option<ClientFrame> {
        self.is_worker |= ask.is_of_worker();
        let may_predict = self.awaits_nothing() && self.entries.len() < UNCONFIRMED_MAX;
        let reply = self.tubes.as_mut().and_then(|tubes| {
            tubes.follow(offer);
            tubes.predict(&ask.topic, offer.filter(|it| may_predict && it.epoch.is_some())?)
        });
        let Some(reply) = reply else {
            self.push(ask);
            return None;
        };
        let read = match ask.topic {
            Topic::ListUsed => Some(CommandName::ListTubeUsed),
            Topic::ListWatched => Some(CommandName::ListTubesWatched),
            Topic::Use(_) if planted::is(Bug::WrongLocalAnswer) => None,
            _ => {
                self.entries.push_back(Entry::predicted(ask, reply.clone()));
                None
            }
        };
        self.entries.push_back(Entry::local(reply));
        self.count(read?)
    }

    /// Answers a `stats-job`. Returns the frame that lets the member count it.
    pub(crate) fn answer_stats_job(&mut self, reply: &Reply) -> Option<ClientFrame> {
        self.entries.push_back(Entry::local(written(reply)));
        self.count(CommandName::StatsJob)
    }

    pub(crate) fn is_worker(&self) -> bool {
        self.is_worker
    }

    /// Whether the session is attached, and its user waits for no reply.
    pub(crate) fn awaits_nothing(&self) -> bool {
        matches!(self.stage, Stage::Attached(_)) && self.entries.iter().all(|entry| entry.is_replay)
    }

    /// How many changes the user knows of, and the member has not confirmed. The opening counts as one.
    pub(crate) fn unconfirmed(&self) -> usize {
        let replays = self.entries.iter().take_while(|entry| entry.is_replay);
        usize::from(self.is_opening) + replays.filter(|entry| entry.prediction().is_some()).count()
    }

    /// Removes the answered replays. Returns an event if one was refused, and the session cannot repair its tubes.
    pub(super) fn finish_replays(&mut self) -> Option<Event> {
        let is_done = |it: &mut Entry| it.is_replay && matches!(it.progress, Progress::Answered(_));
        while let Some(entry) = self.entries.pop_front_if(is_done) {
            let Progress::Answered(reply) = &entry.progress else { unreachable!("it is answered") };
            let is_as_told = entry.prediction().is_none_or(|predicted| predicted == reply);
            let has_succeeded = entry.has_changed_tubes() && is_as_told;
            if let Some(tube) = entry.used_tube() {
                self.used = Some(tube.clone());
            }
            match &mut self.tubes {
                Some(tubes) => tubes.observe_repeated(&entry.ask.topic, reply, has_succeeded),
                None if has_succeeded => {}
                None => {
                    self.stage = Stage::Over;
                    return Some(Event::TubesLost);
                }
            }
        }
        None
    }

    /// Whether the session's tubes may not be those that its user was told. Commands then go one at a time.
    pub(super) fn has_other_tubes(&self) -> bool {
        self.tubes.as_ref().is_some_and(|tubes| tubes.differ())
    }

    /// Keeps the next command from acting on the wrong tubes: it first repeats the missing changes, and fails if that
    /// was tried.
    pub(super) fn repair_tubes(&mut self) {
        let (Some(tubes), Some(first)) = (&mut self.tubes, self.entries.front_mut()) else {
            return;
        };
        let Some(refusal) = tubes.refusal(&first.ask.topic).filter(|_| first.is_unapplied()) else {
            return;
        };
        if std::mem::replace(&mut first.has_tried_repair, true) {
            return first.answer(refusal.clone());
        }
        let changes = tubes.repair(&first.ask.topic);
        // The changes get new numbers, and those of postponed commands must not be lower.
        self.entries.iter_mut().filter(|it| it.is_unapplied()).for_each(Entry::ask_anew);
        let asks = changes.into_iter().rev().filter_map(|it| Ask::of(Request::Command(it)));
        asks.for_each(|ask| self.entries.push_front(Entry::replay(ask)));
    }

    fn count(&self, read: CommandName) -> Option<ClientFrame> {
        let Stage::Attached(channel) = self.stage else { return None };
        let payload = LocalAnswer::Counted(read).payload();
        Some(ClientFrame::Do { channel, number: self.next_number, answered: 0, payload })
    }
}
