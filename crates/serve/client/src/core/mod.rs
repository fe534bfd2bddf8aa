//! The state of one session: which commands are under way, what has to be sent, and the replies,
//! independent of the connection.
//!
//! Pure: no I/O, no clock. Frames go in by [`SessionCore::receive`] and come out by
//! [`SessionCore::next_frame`]; replies come out in the order of their commands by
//! [`SessionCore::take_reply`]. What a command is, is in `entry`; what a member says of the commands
//! before a move is read in `resumption`. `prediction` has what only the session of a proxy does.
//!
//! The promise: each command is carried out once, whatever becomes of connections and members, as
//! long as the session does not lapse. It rests on the numbers: a member tells the greatest that
//! was carried out, and what came of those that are not known to be answered.

mod closing;
mod entry;
mod failing;
mod held;
mod journal;
mod prediction;
mod resumption;
#[cfg(test)]
mod tests;
mod topic;
mod tubes;

use std::collections::VecDeque;

use beanpole_protocol::trunk::{
    ANSWERED_OPEN_IF_LOST, ChannelNumber, ClientFrame, LEASE_MILLIS_UNSET, MemberFrame, Token,
};
use beanpole_protocol::{PutKey, TubeName};
use bytes::Bytes;

pub(super) use self::entry::Ask;
use self::entry::{Entry, Progress};
use self::held::HeldJobs;
use self::journal::Journal;
pub(super) use self::topic::Topic;
use self::tubes::Tubes;

/// The most commands of a session that are sent and not answered: a member keeps what came of as many.
pub(super) const UNDER_WAY_MAX: usize = 32;

/// The most payload under way beside that of the first command under way, in bytes.
pub(super) const UNDER_WAY_BYTES_MAX: usize = 128 << 10;

/// A session.
#[derive(Debug)]
pub(super) struct SessionCore {
    token: Token,
    lease_millis: u32,
    stage: Stage,
    /// A member has said that the session is there, or has got commands with its opening.
    is_begun: bool,
    /// It was opened with its commands, and the member has not replied to that yet.
    is_opening: bool,
    /// It is still at the member that has got its opening with its commands.
    is_at_first_member: bool,
    was_attached: bool,
    /// Its tubes, if it predicts replies.
    tubes: Option<Box<Tubes>>,
    /// Commands whose replies were not taken, in order.
    entries: VecDeque<Entry>,
    journal: Journal,
    pub(super) held: HeldJobs,
    /// The key for the next `put`.
    key: Option<PutKey>,
    /// The tube of the last successful `use` whose reply was taken.
    used: Option<TubeName>,
    /// No number is used twice, but for a command that was put off.
    next_number: u64,
    /// How many commands were sent, with those that were sent again.
    sent: u64,
    /// The longest body that the member takes, in bytes.
    job_size_max: u32,
    /// A command was put off: nothing is sent until [`SessionCore::resend`].
    is_put_off: bool,
    input: Input,
    is_closing: bool,
    unreceived: Option<Box<Unreceived>>,
    /// The session has lapsed, and members are asked to open it if its opening was lost.
    is_inquiring: bool,
    /// It has watched or reserved, so a new session cannot take its place. Only a proxy's session tracks that.
    is_worker: bool,
    /// It has ignored a job that arrived during a freeze.
    is_reservation_in_doubt: bool,
    has_withdrawn_puts: bool,
}

/// What a closing session reports to each member that it reaches.
#[derive(Debug, Default)]
struct Unreceived {
    /// Jobs whose replies were taken, but not passed on.
    jobs: Vec<u64>,
    may_be_read: bool,
    /// The replies up to this command had arrived when the session was closed.
    answered: Option<u64>,
    /// How many frames of the report the current member has got.
    frames_sent: usize,
}

/// Whether a connection carries the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nowhere.
    Detached,
    /// A member was asked for it.
    Asking(ChannelNumber),
    /// On this channel.
    Attached(ChannelNumber),
    /// Its end was sent.
    Leaving(ChannelNumber),
    /// Nowhere any more.
    Over,
}

/// Whether more commands come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    Open,
    /// None, which the member is to be told behind those that can be sent.
    Ended,
    /// The member was told.
    Told,
}

/// What a frame changes, beside replies to take and frames to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// Nothing.
    None,
    /// The session is carried on here.
    Attached,
    /// Nothing is to be sent for so many milliseconds; then [`SessionCore::resend`].
    PutOff { millis: u32 },
    /// The session is detached: the member has no room for it.
    Refused,
    /// The session is detached: it is not this connection's any more.
    Moved,
    /// The session is over: its lease has run out.
    Lapsed,
    /// The session must be closed: its tubes could not be restored after a move.
    TubesLost,
    /// The session is over, as was asked for.
    Closed,
}

/// A protocol violation by a member, which ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    /// The member sent a frame that is invalid in the session's current state.
    #[error("unexpected frame")]
    Unasked,
    /// The member referred to a command that is not in flight.
    #[error("command {number} is not in flight")]
    UnknownNumber {
        /// The command's sequence number.
        number: u64,
    },
    /// The member acknowledged a command that was never sent.
    #[error("command {last} was acknowledged, but the last one sent is {sent}")]
    FromTheFuture {
        /// The last sequence number that the member acknowledged.
        last: u64,
        /// The last sequence number that this client sent.
        sent: u64,
    },
    /// After a failover, the member reported a command as executed, but not its result.
    #[error("no result for command {number}")]
    Untold {
        /// The command's sequence number.
        number: u64,
    },
    /// After a failover, the member reported an invalid result for a command.
    #[error("invalid reply to command {number}")]
    NoReply {
        /// The command's sequence number.
        number: u64,
    },
}

impl SessionCore {
    /// A session that is to begin.
    pub(super) fn new(token: Token, lease_millis: u32) -> Self {
        Self {
            token,
            lease_millis,
            stage: Stage::Detached,
            is_begun: false,
            is_opening: false,
            is_at_first_member: false,
            was_attached: false,
            tubes: None,
            entries: VecDeque::new(),
            journal: Journal::default(),
            held: HeldJobs::default(),
            key: None,
            used: None,
            next_number: 1,
            sent: 0,
            job_size_max: 0,
            is_put_off: false,
            input: Input::Open,
            is_closing: false,
            unreceived: None,
            is_inquiring: false,
            is_worker: false,
            is_reservation_in_doubt: false,
            has_withdrawn_puts: false,
        }
    }

    /// Takes on a command.
    ///
    /// The caller bounds how many there are.
    pub(super) fn push(&mut self, mut ask: Ask) {
        if let Some(key) = ask.key() {
            self.key = Some(key.clone());
        } else if ask.takes_key()
            && let Some(key) = self.key.take()
        {
            // One command, so that the key cannot be lost on the way to another member.
            ask.set_key(key);
        }
        let mut entry = Entry::new(ask);
        // An unanswered command on the same job may give it up.
        entry.names_held_job = entry.named_job().is_some_and(|job| {
            self.held.contains(job) && self.entries.iter().all(|it| it.named_job() != Some(job))
        });
        self.entries.push_back(entry);
    }

    /// The user sends no more commands: those that wait for a job, or would, end with `TIMED_OUT`.
    pub(super) fn end_input(&mut self) {
        if self.input == Input::Open {
            self.input = Input::Ended;
        }
    }

    pub(super) fn reopen_input(&mut self) {
        self.input = Input::Open;
    }

    /// The session is to end; what is under way is not to be answered any more.
    pub(super) fn close(&mut self) {
        self.prepare_report();
        self.is_closing = true;
        self.entries.clear();
        if self.stage == Stage::Detached {
            self.detach();
        }
    }

    /// Asks a member for a session that is detached, on a channel of a connection to it.
    pub(super) fn attach(&mut self, channel: ChannelNumber, job_size_max: u32) -> ClientFrame {
        assert_eq!(self.stage, Stage::Detached, "who has a member asks for none");
        self.stage = Stage::Asking(channel);
        (self.job_size_max, self.was_attached) = (job_size_max, true);
        let (token, lease_millis) = (self.token, self.lease_millis);
        if self.is_begun {
            let answered = if self.is_inquiring { ANSWERED_OPEN_IF_LOST } else { self.answered() };
            ClientFrame::Resume { channel, token, lease_millis, answered }
        } else {
            ClientFrame::Open { channel, token, lease_millis }
        }
    }

    /// The connection has ended, or is not to be used for this session any more.
    pub(super) fn detach(&mut self) {
        if self.stage == Stage::Over {
            return;
        }
        // One that has done nothing may as well end with its lease, if it has begun at all.
        let is_done = self.is_closing && !self.is_begun;
        self.stage = if is_done { Stage::Over } else { Stage::Detached };
        (self.is_put_off, self.is_opening, self.is_at_first_member) = (false, false, false);
        // The next member may make no offer.
        self.entries.iter_mut().for_each(Entry::unbind);
        if let Some(unreceived) = &mut self.unreceived {
            unreceived.frames_sent = 0;
        }
        if self.input == Input::Told {
            self.input = Input::Ended;
        }
    }

    /// Ends the pause after [`Event::PutOff`].
    pub(super) fn resend(&mut self) {
        self.is_put_off = false;
    }

    /// Takes in a frame about this session.
    ///
    /// # Errors
    ///
    /// [`Breach`]: the connection is of no more use, and what is under way cannot be told.
    pub(super) fn receive(&mut self, frame: MemberFrame) -> Result<Event, Breach> {
        match (frame, self.stage) {
            (
                MemberFrame::Moved { .. },
                Stage::Asking(_) | Stage::Attached(_) | Stage::Leaving(_),
            ) => {
                // Nobody else has asked for the session, so its opening was void. A `resume` would end the next epoch
                // too, which voids further openings.
                if self.is_at_first_member {
                    self.forget_opening();
                }
                self.detach();
                Ok(Event::Moved)
            }
            (MemberFrame::Closed { .. } | MemberFrame::Refused { .. }, Stage::Leaving(_)) => {
                self.stage = Stage::Over;
                Ok(Event::Closed)
            }
            (_, Stage::Leaving(_)) => Ok(Event::None),
            (MemberFrame::Opened { .. }, _) if self.is_opening => {
                self.is_opening = false;
                Ok(Event::Attached)
            }
            (MemberFrame::Refused { .. }, _) if self.is_opening => {
                self.forget_opening();
                self.detach();
                Ok(Event::Refused)
            }
            // Its end could not be sent yet.
            (MemberFrame::Reply { .. } | MemberFrame::Later { .. }, Stage::Attached(_))
                if self.is_closing =>
            {
                Ok(Event::None)
            }
            (MemberFrame::Opened { .. }, Stage::Asking(channel)) if !self.is_begun => {
                self.is_begun = true;
                self.stage = Stage::Attached(channel);
                Ok(Event::Attached)
            }
            (MemberFrame::Opened { .. }, Stage::Asking(channel)) if self.is_inquiring => {
                self.resume(channel, 0, None, &[])
            }
            (MemberFrame::Resumed { last, waiting, kept, .. }, Stage::Asking(channel))
                if self.is_begun =>
            {
                self.resume(channel, last, waiting, &kept)
            }
            (MemberFrame::Lapsed { .. }, Stage::Asking(_)) if self.is_begun => {
                self.stage = Stage::Over;
                Ok(Event::Lapsed)
            }
            (MemberFrame::Closed { .. }, Stage::Asking(_)) => {
                self.stage = Stage::Over;
                Ok(Event::Lapsed)
            }
            (MemberFrame::Refused { .. }, Stage::Asking(_)) => {
                self.detach();
                Ok(Event::Refused)
            }
            (MemberFrame::Reply { number, payload, .. }, Stage::Attached(_)) => {
                self.reply(number, payload)
            }
            (MemberFrame::Later { number, millis, .. }, Stage::Attached(_)) => {
                self.put_off(number, millis)
            }
            _ => Err(Breach::Unasked),
        }
    }

    /// The next frame to send now. Call it until it returns `None`.
    pub(super) fn next_frame(&mut self) -> Option<ClientFrame> {
        let Stage::Attached(channel) = self.stage else { return None };
        if self.is_closing {
            if let Some(report) = self.next_report(channel) {
                return Some(report);
            }
            // It says that the client ends the session, and no relay: the jobs that it holds have failed then.
            if let Some(stop) = self.next_stop(channel) {
                return Some(stop);
            }
            self.stage = Stage::Leaving(channel);
            return Some(ClientFrame::Close { channel });
        }
        if self.is_put_off {
            return None;
        }
        self.next_command(channel).or_else(|| self.next_stop(channel))
    }

    /// The next reply in the order of the commands, as a plain connection carries it.
    pub(super) fn take_reply(&mut self) -> Option<Bytes> {
        let first = self.entries.iter().position(|entry| !entry.is_replay)?;
        let Progress::Answered(reply) = &self.entries[first].progress else { return None };
        let mut reply = reply.clone();
        let entry = self.entries.remove(first)?;
        self.tubes.take_if(|tubes| !tubes.observe(&entry.ask.topic, &mut reply));
        if let Some(tube) = entry.used_tube() {
            self.used = Some(tube.clone());
        }
        self.held.follow(&entry);
        if self.entries.is_empty() {
            // Most sessions do nothing most of the time.
            self.entries.shrink_to(1);
        }
        Some(reply)
    }

    pub(super) fn lease_millis(&self) -> u32 {
        self.lease_millis
    }

    /// Whether it has jobs that the cluster leaves with it through silence. Only the cluster knows for how long, because
    /// a TTR stands still during an outage.
    pub(super) fn keeps_jobs(&self) -> bool {
        self.lease_millis == LEASE_MILLIS_UNSET && !self.held.is_empty()
    }

    /// Whether the session has ended.
    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Whether no connection carries the session.
    pub(super) fn is_detached(&self) -> bool {
        self.stage == Stage::Detached
    }

    /// Whether its frames are sent as they come.
    pub(super) fn is_sending(&self) -> bool {
        matches!(self.stage, Stage::Attached(_) | Stage::Leaving(_)) && !self.is_put_off
    }

    /// Whether all unanswered commands wait for jobs.
    pub(super) fn is_quiet(&self) -> bool {
        matches!(self.stage, Stage::Attached(_))
            && !self.is_opening
            && self.entries.iter().all(Entry::is_reserving)
    }

    /// Whether the first command whose reply was not taken is with a member, and one that waits for a
    /// job.
    pub(super) fn waits(&self) -> bool {
        matches!(self.stage, Stage::Attached(_))
            && self.entries.front().is_some_and(Entry::is_reserving)
    }

    /// All commands up to this number are known to be answered.
    fn answered(&self) -> u64 {
        if let Some(answered) = self.unreceived.as_ref().and_then(|it| it.answered) {
            return answered;
        }
        let under_way = self.entries.iter().take(UNDER_WAY_MAX);
        let unanswered = under_way.filter_map(Entry::unanswered_number).min();
        unanswered.unwrap_or(self.next_number) - 1
    }

    fn next_command(&mut self, channel: ChannelNumber) -> Option<ClientFrame> {
        // A member closes a connection that brings it more than it takes.
        for entry in self.entries.iter_mut().take(UNDER_WAY_MAX) {
            entry.refuse_above(self.job_size_max);
        }
        if self.has_withdrawn_puts {
            self.refuse_unsent_puts();
        }
        self.repair_tubes();
        let (at, payload) = self.next_to_send()?;
        let number = match self.entries[at].progress {
            Progress::Unsent(Some(number)) => number,
            _ => {
                self.next_number += 1;
                self.next_number - 1
            }
        };
        self.entries[at].send(number, self.sent);
        self.sent += 1;
        Some(ClientFrame::Do { channel, number, answered: self.answered(), payload })
    }

    /// The first command that was not sent, if it may be.
    fn next_to_send(&self) -> Option<(usize, Bytes)> {
        let mut bytes_beside_first = None;
        for (at, entry) in self.entries.iter().take(UNDER_WAY_MAX).enumerate() {
            match entry.progress {
                Progress::Answered(_) => {}
                Progress::Sent(_) if entry.is_barrier() => return None,
                Progress::Unsent(_) if at > 0 && self.has_other_tubes() => return None,
                Progress::Unsent(_) if self.entries.range(..at).any(|it| entry.awaits(it)) => {
                    return None;
                }
                Progress::Sent(_) | Progress::Waiting(_) => {
                    bytes_beside_first =
                        Some(bytes_beside_first.map_or(0, |bytes| bytes + entry.bytes()));
                }
                Progress::Unsent(_) => {
                    let bytes = bytes_beside_first.map_or(0, |bytes| bytes + entry.bytes());
                    return (bytes <= UNDER_WAY_BYTES_MAX).then(|| (at, entry.payload()));
                }
            }
        }
        None
    }

    fn next_stop(&mut self, channel: ChannelNumber) -> Option<ClientFrame> {
        // Commands may be left that cannot be sent before one is answered that waits, and it would wait
        // for ever.
        (self.input == Input::Ended).then(|| {
            self.input = Input::Told;
            ClientFrame::Stop { channel }
        })
    }

    fn reply(&mut self, number: u64, payload: Bytes) -> Result<Event, Breach> {
        let entry = sent_as(&mut self.entries, number)?;
        entry.answer(payload);
        self.journal.record(number, entry);
        Ok(self.finish_replays().unwrap_or(Event::None))
    }

    fn put_off(&mut self, number: u64, millis: u32) -> Result<Event, Breach> {
        let entry = sent_as(&mut self.entries, number)?;
        entry.unbind();
        let place = entry.place;
        for entry in self.entries.iter_mut().take(UNDER_WAY_MAX) {
            entry.put_off_from(place);
        }
        self.is_put_off = true;
        if self.input == Input::Told {
            self.input = Input::Ended;
        }
        Ok(Event::PutOff { millis })
    }
}

/// The command that is under way with this number.
fn sent_as(entries: &mut VecDeque<Entry>, number: u64) -> Result<&mut Entry, Breach> {
    let mut under_way = entries.iter_mut().take(UNDER_WAY_MAX);
    under_way.find(|entry| entry.is_sent_as(number)).ok_or(Breach::UnknownNumber { number })
}
