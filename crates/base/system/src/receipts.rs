//! Tells from the behavior of a worker's socket which of its jobs it has not received.
//!
//! Members and agents share these rules. A job is *unreceived* if none of its reply was written before the worker's
//! input ended. It is also unreceived if the worker had been waiting for it, and its connection is reset just after
//! the reply: that is how a kernel closes a socket with unread data.
//!
//! A worker that a job crashes in the middle of its reply also leaves unread data. So a reset excuses a job only if one
//! read takes all of it, or if another worker has read it to its end.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::since_boot;

/// The most unsent jobs that are tracked. A connection has no more reserves in flight.
const UNSENT_MAX: usize = 64;

/// A later reset does not show that the reply was unread: some systems reset the sockets of every process that dies.
const RESET_WITHIN: Duration = Duration::from_secs(1);

/// For how long after its first reset a job is excused for further ones. A pool of workers stops within that time,
/// whereas a job that crashes workers keeps causing resets.
const BURST: Duration = Duration::from_secs(2);

/// A reset this long after the first one begins a new burst.
const BURSTS_APART: Duration = Duration::from_secs(600);

/// The largest job that a library's first read takes, with its reply line. Read buffers have at least 4 KiB.
const ONE_READ_BYTES_MAX: u64 = 4000;

/// The most jobs that [`Resets`] remembers.
const RESETS_MAX: usize = 1024;

/// The jobs on their way to the worker of one connection.
#[derive(Debug, Default)]
pub struct Receipts {
    /// Jobs whose replies were not written while the input was open.
    unsent: Vec<u64>,
    /// The worker had been waiting for the last of them.
    has_waited: bool,
    /// The last of them needs several reads.
    is_large: bool,
    /// The last job that was written, and whether it needs several reads.
    last_written: Option<(u64, bool)>,
    /// When that was, if the worker had been waiting and has sent nothing since.
    unconfirmed: Option<Duration>,
    input: Input,
    was_reset: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Input {
    #[default]
    Open,
    /// It ended right behind a command, so the client may be reading the replies.
    HalfClosed,
    /// It ended during a wait, or the connection is broken.
    Abandoned,
}

/// When jobs first caused a reset, among the connections of one server or agent. `None` for a job that a worker has
/// read, and that has caused no reset since.
#[derive(Debug, Default)]
pub struct Resets(Mutex<VecDeque<(u64, Option<Duration>)>>);

impl Receipts {
    /// Adds a job whose reply is about to be written. `has_waited`: its `reserve` was blocked.
    pub fn add(&mut self, job: u64, size_bytes: u64, has_waited: bool) {
        if self.unsent.len() == UNSENT_MAX {
            self.unsent.remove(0);
        }
        self.unsent.push(job);
        self.has_waited = has_waited;
        self.is_large = size_bytes > ONE_READ_BYTES_MAX;
    }

    /// Must precede each write. `has_input_ended` costs a system call, so it is asked only after a wait.
    pub fn before_write(&mut self, has_input_ended: impl FnOnce() -> bool) {
        if self.has_waited && self.input == Input::Open && has_input_ended() {
            self.input = Input::Abandoned;
        }
    }

    /// Records that the socket has accepted some output. One byte is enough, because a job can crash its worker
    /// by its size alone.
    #[inline]
    pub fn written(&mut self) {
        if self.input == Input::Open
            && let Some(last) = self.unsent.last().copied()
        {
            self.unconfirmed = std::mem::take(&mut self.has_waited).then(since_boot);
            self.last_written = Some((last, self.is_large));
            self.unsent.clear();
        }
    }

    /// Records that the worker has sent something, so it has outlived the earlier replies.
    #[inline]
    pub fn heard(&mut self) {
        self.unconfirmed = None;
    }

    /// Records that the worker will send no more. `is_waiting`: it is blocked in `reserve`.
    pub fn input_ended(&mut self, is_waiting: bool) {
        if self.input == Input::Open {
            let has_left = is_waiting || self.has_waited;
            self.input = if has_left { Input::Abandoned } else { Input::HalfClosed };
        }
    }

    /// Records that nothing more will be written, with the error of the socket if there is one.
    pub fn closed(&mut self, error: Option<ErrorKind>) {
        self.was_reset |= matches!(error, Some(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe));
        self.input = Input::Abandoned;
    }

    /// True if the client may still read the replies of unreceived jobs.
    pub fn may_be_read(&self) -> bool {
        self.input != Input::Abandoned
    }

    /// The jobs that the worker has not received, for the end of its session.
    pub fn unreceived(&self, resets: &Resets) -> Vec<u64> {
        self.unreceived_at(resets, since_boot())
    }

    fn unreceived_at(&self, resets: &Resets, now: Duration) -> Vec<u64> {
        let is_just_written = self.unconfirmed.is_some_and(|at| now < at + RESET_WITHIN);
        let mut jobs = self.unsent.clone();
        match self.last_written {
            Some((job, _)) if !self.was_reset => resets.set(job, None),
            Some((job, is_large)) if is_just_written && resets.excuse(job, is_large, now) => {
                jobs.insert(0, job)
            }
            _ => {}
        }
        jobs
    }
}

impl Resets {
    /// Records a reset after the reply of `job`. Returns true if it belongs to a [`BURST`].
    fn excuse(&self, job: u64, is_large: bool, now: Duration) -> bool {
        let known = self.0.lock().iter().find(|(known, _)| *known == job).map(|(_, first)| *first);
        match known {
            None if is_large => false,
            Some(Some(first)) if now < first + BURSTS_APART => now < first + BURST,
            _ => {
                self.set(job, Some(now));
                true
            }
        }
    }

    fn set(&self, job: u64, first: Option<Duration>) {
        let mut firsts = self.0.lock();
        firsts.retain(|(known, _)| *known != job);
        if firsts.len() == RESETS_MAX {
            firsts.pop_front();
        }
        firsts.push_back((job, first));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: [u64; 0] = [];

    /// A connection that is reset after job 7 was written at the time `at`.
    fn reset(has_waited: bool, at: Duration) -> Receipts {
        let mut receipts = Receipts::default();
        receipts.add(7, 1, has_waited);
        receipts.before_write(|| false);
        receipts.written();
        receipts.unconfirmed = receipts.unconfirmed.and(Some(at));
        receipts.closed(Some(ErrorKind::ConnectionReset));
        receipts
    }

    #[test]
    fn only_jobs_behind_the_end_of_the_input_are_unreceived() {
        let mut receipts = Receipts::default();
        for (job, has_ended) in [(1, false), (2, true)] {
            receipts.add(job, 1, true);
            receipts.before_write(|| has_ended);
            receipts.written();
        }
        assert_eq!(receipts.unreceived(&Resets::default()), [2]);
        assert!(!receipts.may_be_read());
    }

    #[test]
    fn a_reset_excuses_only_a_job_that_has_just_ended_a_wait() {
        let (resets, at) = (Resets::default(), Duration::from_secs(5));
        assert_eq!(reset(false, at).unreceived_at(&resets, at), NONE);
        assert_eq!(reset(true, at).unreceived_at(&resets, at + RESET_WITHIN), NONE);
        let mut receipts = reset(true, at);
        assert_eq!(receipts.unreceived_at(&resets, at), [7]);
        receipts.heard();
        assert_eq!(receipts.unreceived_at(&resets, at), NONE);
    }

    #[test]
    fn a_job_that_keeps_causing_resets_is_not_excused_for_long() {
        let resets = Resets::default();
        let is_excused = |at| !reset(true, at).unreceived_at(&resets, at).is_empty();
        let times = [Duration::ZERO, BURST / 2, BURST, BURST * 100];
        assert_eq!(times.map(is_excused), [true, true, false, false]);
        assert!(is_excused(BURSTS_APART) && !is_excused(BURSTS_APART + BURST));
        let holder = Receipts { was_reset: false, ..reset(false, BURSTS_APART) };
        assert_eq!(holder.unreceived(&resets), NONE);
        assert!(is_excused(BURSTS_APART + BURST), "the pool stops again");
    }
}
