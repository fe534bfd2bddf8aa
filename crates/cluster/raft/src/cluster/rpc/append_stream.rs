//! Pipelined replication to one member: a stream of AppendEntries requests and their responses.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::time::Sleep;

use super::messages::{self, kind};
use super::throttle::Throttle;
use crate::entry_sizes::entry_bytes;
use crate::offload;
use crate::types::{Entry, LogId, Payload, TypeConfig};
use beanpole_coordination::awaited_commits::AwaitedCommits;
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::rollbacks::Rollbacks;
use beanpole_link::{Frame, LinkError, LinkReader, LinkWriter};
use beanpole_queue::Part;

/// The most requests in flight to one member. openraft queues the same number at the receiver.
const APPENDS_MAX: usize = 64;

/// Sending pauses while this many bytes are in flight to a member. One request is no larger than
/// this, so the member buffers at most twice as much.
const APPENDS_BYTES_MAX: usize = 2 << 20;

/// The base timeout for a response, which a member sends once the entries are on its disk. A new link would not make that
/// disk faster, and the kernel ends a link whose packets are lost.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Added to the timeout for each byte in flight, so that 1 MB/s suffices for entries of any size.
const APPEND_TIMEOUT_PER_BYTE: Duration = Duration::from_micros(1);

/// How long a new commit index may wait to piggyback on the next entry, if it [concerns] the member or that has active
/// clients, but none is waiting for it. Any other commit index travels with the next entry or heartbeat.
pub(super) const COMMIT_DELAY_MAX: Duration = Duration::from_millis(5);

/// The backoff after a response from a rolled-back member. Until it exits, it would be retried in a busy loop.
const ROLLED_BACK_PAUSE: Duration = Duration::from_millis(250);

/// The result of an RPC to another member.
pub(super) type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// The two halves of a replication link.
pub(super) type Halves = (LinkReader, LinkWriter);

/// A stream of AppendEntries requests to one member. Responses arrive in request order.
pub(super) struct AppendStream<'a, S> {
    pub(super) member: u64,
    pub(super) input: S,
    pub(super) reader: LinkReader,
    pub(super) writer: LinkWriter,
    pub(super) clock: &'a LogicalClock,
    pub(super) throttle: Throttle,
    pub(super) awaited: &'a AwaitedCommits,
    pub(super) rollbacks: &'a Rollbacks,
    pub(super) progress: Progress,
    /// The timer for a held commit index. It is not reset for each commit, because that would wake
    /// the thread.
    pub(super) commit_due: Pin<Box<Sleep>>,
    /// Receives the link for reuse once every request has its response.
    pub(super) idle: &'a mut Option<Halves>,
}

/// The sender's state of the stream.
#[derive(Default)]
pub(super) struct Progress {
    in_flight: InFlight,
    /// A request that is held back because it only advances the commit index.
    held: Option<AppendEntriesRequest<TypeConfig>>,
    last_entry: Option<LogId>,
    committed: u64,
    /// The index of the last entry sent that [concerns] the member.
    last_concerning: u64,
    term: u64,
    is_input_over: bool,
    is_over: bool,
}

/// The requests that await a response.
#[derive(Debug, Default)]
struct InFlight {
    /// The size of each request in bytes, oldest first.
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl InFlight {
    fn is_empty(&self) -> bool {
        self.sizes.is_empty()
    }

    fn is_full(&self) -> bool {
        self.sizes.len() >= APPENDS_MAX || self.bytes >= APPENDS_BYTES_MAX
    }

    fn limit(&self) -> Duration {
        let bytes = u32::try_from(self.bytes).unwrap_or(u32::MAX);
        APPEND_TIMEOUT + APPEND_TIMEOUT_PER_BYTE * bytes
    }

    fn sent(&mut self, bytes: usize) {
        self.sizes.push_back(bytes);
        self.bytes += bytes;
    }

    /// Removes the oldest request, whose response has arrived.
    fn answered(&mut self) {
        // An unsolicited response changes nothing.
        self.bytes -= self.sizes.pop_front().unwrap_or_default();
    }
}

enum Event {
    Request(AppendEntriesRequest<TypeConfig>),
    InputOver,
    /// The held commit index must be sent now.
    CommitDue,
    Answer(Result<Option<Frame>, LinkError>),
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> AppendStream<'_, S> {
    /// The next response; `None` after the last one, or after an error.
    pub(super) async fn next(mut self) -> Option<(Rpc<AppendResult<TypeConfig>>, Self)> {
        loop {
            if self.progress.is_over {
                return None;
            }
            let Some(event) = self.event().await else {
                *self.idle = Some((self.reader, self.writer));
                return None;
            };
            let request = match event {
                Event::Request(request) => self.progress.hold(request),
                Event::CommitDue => self.progress.held.take(),
                Event::InputOver => {
                    self.progress.is_input_over = true;
                    continue;
                }
                Event::Answer(Ok(Some(frame))) => return Some(self.answered(&frame).await),
                Event::Answer(Ok(None)) => return Some(self.end(failed(LinkError::Closed))),
                Event::Answer(Err(error)) => return Some(self.end(failed(error))),
            };
            if let Some(request) = request
                && let Err(error) = self.send(request).await
            {
                return Some(self.end(failed(error)));
            }
        }
    }

    async fn answered(mut self, frame: &Frame) -> (Rpc<AppendResult<TypeConfig>>, Self) {
        self.progress.in_flight.answered();
        let (rollbacks, member, term) = (self.rollbacks, self.member, self.progress.term);
        let answer = match messages::read_appended(&frame.body) {
            Ok(answer) => answer,
            Err(error) => return self.end(failed(error)),
        };
        match &answer {
            Ok(Some(last)) => rollbacks.acknowledged(member, term, last.index),
            Ok(None) => {}
            Err(AppendError::Conflict { log_id: at, .. })
                if rollbacks.has_acknowledged(member, term, at.index) =>
            {
                let error = rolled_back(rollbacks, member).await;
                return self.end(error);
            }
            // The follower sends no more responses after a rejection.
            Err(_) => self.progress.is_over = true,
        }
        (Ok(answer), self)
    }

    /// The next event; `None` once the input has ended and every request has its response.
    async fn event(&mut self) -> Option<Event> {
        let must_announce = self.progress.must_announce()
            || self.progress.held.is_some()
                && self.awaited.has_active_clients(self.member, self.progress.committed);
        if must_announce && self.commit_due.is_elapsed() {
            self.commit_due.set(tokio::time::sleep(COMMIT_DELAY_MAX));
        }
        let Progress { in_flight, held, committed, is_input_over, .. } = &self.progress;
        if *is_input_over && in_flight.is_empty() && held.is_none() {
            return None;
        }
        let answer = async {
            match in_flight.is_empty() {
                true => std::future::pending().await,
                false => self.reader.next_within(in_flight.limit()).await,
            }
        };
        let request = async {
            match *is_input_over || in_flight.is_full() {
                true => std::future::pending().await,
                false => self.input.next().await,
            }
        };
        let commit_due = async {
            match held {
                None => std::future::pending().await,
                Some(_) if *is_input_over => {}
                Some(_) => tokio::select! {
                    () = self.awaited.beyond(self.member, *committed) => {}
                    () = self.commit_due.as_mut(), if must_announce => {}
                },
            }
        };
        Some(tokio::select! {
            biased;
            answer = answer => Event::Answer(answer),
            request = request => request.map_or(Event::InputOver, Event::Request),
            () = commit_due => Event::CommitDue,
        })
    }

    async fn send(&mut self, request: AppendEntriesRequest<TypeConfig>) -> Result<(), LinkError> {
        let now = self.clock.leader_time();
        let first = request.entries.first().map(|entry| entry.log_id.index);
        let size = request.entries.iter().map(entry_bytes).sum();
        self.progress.note(self.member, &request);
        let write = move |out: &mut Vec<u8>| messages::append(&request, now, out);
        offload::feed(&mut self.writer, (kind::APPEND, 0), size, write).await;
        let bytes = self.writer.buffered();
        self.progress.in_flight.sent(bytes);
        self.writer.flush().await?;
        if first.is_some_and(|index| self.throttle.applies_to(index)) {
            self.throttle.wait_after(bytes).await;
        }
        Ok(())
    }

    fn end(mut self, error: RPCError<TypeConfig>) -> (Rpc<AppendResult<TypeConfig>>, Self) {
        self.progress.is_over = true;
        tracing::debug!(%error, "the replication stream failed");
        (Err(error), self)
    }
}

impl Progress {
    /// Returns `request` if it must be sent now. One that only advances the commit index is held
    /// back, because the next request carries that index too.
    fn hold(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        self.held = None;
        // openraft also sends empty requests to find where the logs diverge, and waits for those
        // responses.
        let is_commit = request.entries.is_empty()
            && request.prev_log_id.is_some()
            && request.prev_log_id == self.last_entry;
        if !is_commit {
            return Some(request);
        }
        self.held = Some(request);
        None
    }

    /// Whether the held commit index must not wait for a heartbeat.
    fn must_announce(&self) -> bool {
        self.held.is_some() && self.committed < self.last_concerning
    }

    /// Records what `request`, which is about to be sent, tells `member`.
    fn note(&mut self, member: u64, request: &AppendEntriesRequest<TypeConfig>) {
        if let Some(entry) = request.entries.iter().rfind(|entry| concerns(entry, member)) {
            self.last_concerning = entry.log_id.index;
        }
        self.term = request.vote.leader_id.term;
        self.last_entry = request.entries.last().map(|entry| entry.log_id).or(self.last_entry);
        self.committed = request.leader_commit.map_or(0, |commit| commit.index);
    }
}

/// Whether `entry` has anything but the ops of other members' clients.
fn concerns(entry: &Entry, member: u64) -> bool {
    let Payload::Normal(command) = &entry.payload else { return true };
    let is_of_another =
        |part: &Part| matches!(part, Part::Ops { member: sender, .. } if sender.0 != member);
    !command.batch().parts.iter().all(is_of_another)
}

/// Records that `member` has lost an entry that it had acknowledged, and returns an error for
/// openraft. Given the conflict instead, openraft would retry in a busy loop, and count each
/// response as a confirmation of its leadership.
pub(super) async fn rolled_back(rollbacks: &Rollbacks, member: u64) -> RPCError<TypeConfig> {
    rollbacks.set(member, true);
    tokio::time::sleep(ROLLED_BACK_PAUSE).await;
    failed(std::io::Error::other("the member was rolled back"))
}

/// Wraps a transport failure as an RPC error.
pub(super) fn failed(error: impl std::error::Error + 'static) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&error))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::encoding;
    use crate::types::{Command, Vote};
    use beanpole_queue::{Batch, Incarnation, LogicalTime, MemberId, OpNumber};
    use beanpole_wal::wal::EntryId;

    #[test]
    fn only_a_request_that_tells_nothing_but_a_commit_is_held_back() {
        let id = |index| encoding::log_id(EntryId { term: 1, member: 1, index });
        let request = |prev, entries, commit| AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(prev)),
            entries,
            leader_commit: Some(id(commit)),
        };
        let entry = |index| vec![Entry { log_id: id(index), payload: Payload::Blank }];
        let mut progress = Progress::default();
        assert!(progress.hold(request(4, Vec::new(), 4)).is_some(), "a question");
        progress.note(2, &request(4, entry(5), 4));
        assert!(progress.hold(request(5, Vec::new(), 5)).is_none());
        assert!(progress.hold(request(5, Vec::new(), 6)).is_none());
        assert_eq!(progress.held.as_ref().map(|held| held.leader_commit), Some(Some(id(6))));
        assert!(progress.hold(request(5, entry(6), 6)).is_some());
        assert!(progress.held.is_none(), "the entry tells it");
    }

    #[test]
    fn only_the_commit_of_other_members_ops_waits_for_a_heartbeat() {
        let id = |index| encoding::log_id(EntryId { term: 1, member: 1, index });
        let ops = |member| Part::Ops {
            member: MemberId(member),
            incarnation: Incarnation::default(),
            first: OpNumber(1),
            ops: Arc::new([]),
        };
        let batch = |parts| Payload::Normal(Command::new(Batch { now: LogicalTime(1), parts }));
        let request = |index, entries| AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(index)),
            entries,
            leader_commit: Some(id(index)),
        };
        for (case, payload, is_announced) in [
            ("the ops of others", batch(vec![ops(1), ops(3)]), false),
            ("only time", batch(Vec::new()), false),
            ("its own ops", batch(vec![ops(1), ops(2)]), true),
            ("an event of the cluster", batch(vec![Part::Returned]), true),
            ("a new leader", Payload::Blank, true),
        ] {
            let mut progress = Progress::default();
            progress.note(2, &request(4, vec![Entry { log_id: id(5), payload }]));
            assert!(!progress.must_announce(), "{case}");
            progress.hold(request(5, Vec::new()));
            assert_eq!(progress.must_announce(), is_announced, "{case}");
        }
    }

    #[test]
    fn requests_in_flight_are_bounded_by_number_and_by_bytes() {
        let mut small = InFlight::default();
        for _ in 0..APPENDS_MAX {
            assert!(!small.is_full());
            small.sent(100);
        }
        assert!(small.is_full());
        small.answered();
        assert!(!small.is_full());
        let mut large = InFlight::default();
        large.sent(APPENDS_BYTES_MAX - 1);
        assert!(!large.is_full());
        large.sent(APPENDS_BYTES_MAX);
        assert!(large.is_full());
        large.answered();
        assert!(large.is_full());
        large.answered();
        assert!(large.is_empty() && !large.is_full());
    }
}
