//! The entries on their way to one member: a stream of append requests, and of its answers.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::error::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use tokio::time::Sleep;

use super::messages::{self, kind};
use super::throttle::Throttle;
use crate::types::{LogId, TypeConfig};
use beanpole_link::{Frame, LinkError, LinkReader, LinkWriter};
use beanpole_member::awaited_commits::AwaitedCommits;
use beanpole_member::clock::LogicalClock;
use beanpole_member::rollbacks::Rollbacks;

/// The most append requests without an answer to one member: its openraft queues as many.
const APPENDS_MAX: usize = 64;

/// No more append requests are sent to a member that has so many bytes of them to answer. The last
/// request is no larger than this, so the member holds at most twice as much.
const APPENDS_BYTES_MAX: usize = 2 << 20;

/// How long a member may take to answer short entries, which it does when they are on its disk.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// How much longer it may take for each byte without an answer: 1 MB/s is fast enough for every
/// entry.
const APPEND_TIMEOUT_PER_BYTE: Duration = Duration::from_micros(1);

/// How long a commit waits for the next entry if nobody at the member waits for it.
pub(super) const COMMIT_DELAY_MAX: Duration = Duration::from_millis(5);

/// The pause after a rolled-back member has answered. One of an older release keeps running.
const ROLLED_BACK_PAUSE: Duration = Duration::from_millis(250);

/// The result of a call of another member.
pub(super) type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// A link for streams of entries.
pub(super) type Halves = (LinkReader, LinkWriter);

/// A stream of append requests to one member, and of its answers in the same order.
pub(super) struct AppendStream<'a, S> {
    pub(super) member: u64,
    pub(super) input: S,
    pub(super) reader: LinkReader,
    pub(super) writer: LinkWriter,
    pub(super) clock: Arc<LogicalClock>,
    pub(super) throttle: Throttle,
    pub(super) awaited: Arc<AwaitedCommits>,
    pub(super) rollbacks: &'a Rollbacks,
    pub(super) progress: Progress,
    /// Runs while commits are held back. It is not begun anew for each, because that would wake the thread.
    pub(super) commit_due: Pin<Box<Sleep>>,
    /// Gets the link when all requests are answered.
    pub(super) idle: &'a mut Option<Halves>,
}

/// What was sent, and what was not.
#[derive(Default)]
pub(super) struct Progress {
    in_flight: InFlight,
    /// A request that only tells a commit.
    held: Option<AppendEntriesRequest<TypeConfig>>,
    last_entry: Option<LogId>,
    committed: u64,
    term: u64,
    is_input_over: bool,
    is_over: bool,
}

/// The requests without an answer.
#[derive(Debug, Default)]
struct InFlight {
    /// The bytes of each, oldest first.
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

    /// Removes the oldest request, which is answered.
    fn answered(&mut self) {
        // An answer to no request is not counted.
        self.bytes -= self.sizes.pop_front().unwrap_or_default();
    }
}

enum Event {
    Request(AppendEntriesRequest<TypeConfig>),
    InputOver,
    /// The commit that was held back has to be sent.
    CommitDue,
    Answer(Result<Option<Frame>, LinkError>),
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> AppendStream<'_, S> {
    /// The next answer; `None` after the last one, or after an error.
    pub(super) async fn next(mut self) -> Option<(Rpc<StreamAppendResult<TypeConfig>>, Self)> {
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
                Event::Answer(Ok(None)) => return Some(self.end(failed(&LinkError::Closed))),
                Event::Answer(Err(error)) => return Some(self.end(failed(&error))),
            };
            if let Some(request) = request
                && let Err(error) = self.send(&request).await
            {
                return Some(self.end(failed(&error)));
            }
        }
    }

    async fn answered(mut self, frame: &Frame) -> (Rpc<StreamAppendResult<TypeConfig>>, Self) {
        self.progress.in_flight.answered();
        let (rollbacks, member, term) = (self.rollbacks, self.member, self.progress.term);
        let answer = match messages::read_appended(&frame.body) {
            Ok(answer) => answer,
            Err(error) => return self.end(failed(&error)),
        };
        match &answer {
            Ok(Some(last)) => rollbacks.acknowledged(member, term, last.index),
            Ok(None) => {}
            Err(StreamAppendError::Conflict(at))
                if rollbacks.has_acknowledged(member, term, at.index) =>
            {
                let error = rolled_back(rollbacks, member).await;
                return self.end(error);
            }
            // The other member sends nothing after a refusal.
            Err(_) => self.progress.is_over = true,
        }
        (Ok(answer), self)
    }

    /// The next event; `None` when there are no more requests and all are answered.
    async fn event(&mut self) -> Option<Event> {
        if self.progress.held.is_some() && self.commit_due.is_elapsed() {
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
                    () = self.commit_due.as_mut() => {}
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

    async fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), LinkError> {
        let now = self.clock.cluster_time();
        self.writer.feed_with(kind::APPEND, 0, |out| messages::append(request, now, out));
        let bytes = self.writer.buffered();
        self.progress.sent(request, bytes);
        self.writer.flush().await?;
        if request.entries.first().is_some_and(|entry| self.throttle.applies_to(entry.log_id.index))
        {
            self.throttle.wait_after(bytes).await;
        }
        Ok(())
    }

    fn end(mut self, error: RPCError<TypeConfig>) -> (Rpc<StreamAppendResult<TypeConfig>>, Self) {
        self.progress.is_over = true;
        tracing::debug!(%error, "the replication stream failed");
        (Err(error), self)
    }
}

impl Progress {
    /// Holds a request back if it only tells a commit. The next request tells it too. Returns a request that
    /// has to be sent.
    fn hold(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        self.held = None;
        // Without entries, openraft also asks where the logs part. It needs that answer.
        let is_commit = request.entries.is_empty()
            && request.prev_log_id.is_some()
            && request.prev_log_id == self.last_entry;
        if !is_commit {
            return Some(request);
        }
        self.held = Some(request);
        None
    }

    fn sent(&mut self, request: &AppendEntriesRequest<TypeConfig>, bytes: usize) {
        self.in_flight.sent(bytes);
        self.term = request.vote.leader_id.term;
        self.last_entry = request.entries.last().map(|entry| entry.log_id).or(self.last_entry);
        self.committed = request.leader_commit.map_or(0, |commit| commit.index);
    }
}

/// Records that `member` lacks an entry that it had acknowledged. openraft gets an error in place of the
/// conflict, which it would retry in a busy loop and count as a confirmation of its leadership.
pub(super) async fn rolled_back(rollbacks: &Rollbacks, member: u64) -> RPCError<TypeConfig> {
    rollbacks.set(member, true);
    tokio::time::sleep(ROLLED_BACK_PAUSE).await;
    failed(&std::io::Error::other("the member was rolled back"))
}

/// The error of a call that has failed on its way.
pub(super) fn failed<E: std::error::Error + 'static>(error: &E) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding;
    use crate::types::{Entry, Payload, Vote};
    use beanpole_storage::wal::EntryId;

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
        progress.sent(&request(4, entry(5), 4), 100);
        assert!(progress.hold(request(5, Vec::new(), 5)).is_none());
        assert!(progress.hold(request(5, Vec::new(), 6)).is_none());
        assert_eq!(progress.held.as_ref().map(|held| held.leader_commit), Some(Some(id(6))));
        assert!(progress.hold(request(5, entry(6), 6)).is_some());
        assert!(progress.held.is_none(), "the entry tells it");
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
