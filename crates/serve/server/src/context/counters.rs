//! The counters that are not replicated: commands that bypass the log, and connections without a session. `stats` adds
//! them to the counters of the queue.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use beanpole_protocol::{CommandName, TubeName};

use beanpole_metrics::RefusalCounters;
use beanpole_queue::Counters;
use beanpole_system::histogram::{Histogram, HistogramFigures, REPLY_TIMES};

/// How many commands there are: each has a counter.
const COMMANDS: usize = CommandName::ALL.len();

/// Counters of this incarnation of the member.
#[derive(Debug)]
pub(crate) struct LocalCounters {
    commands: [AtomicU64; COMMANDS],
    /// Connections of clients that this member has accepted.
    pub accepted: AtomicU64,
    /// Open connections that have no session in the queue.
    pub unopened: AtomicU64,
    /// Closed connections that never had a session.
    pub never_opened: AtomicU64,
    /// When the last backup was complete, milliseconds since 1970; 0: none was made here.
    pub backed_up_at_ms: AtomicU64,
    /// Refused commands and connections.
    pub refusals: RefusalCounters,
    /// Open connections whose puts were all refused: beanstalkd counts them as producers, too.
    pub refused_producers: AtomicU64,
    command_times: [Histogram; COMMANDS],
    /// The queue's counters when this process started serving.
    start: OnceLock<Counters>,
}

impl LocalCounters {
    /// All at zero.
    pub(crate) fn new() -> Self {
        Self {
            commands: [const { AtomicU64::new(0) }; COMMANDS],
            accepted: AtomicU64::new(0),
            unopened: AtomicU64::new(0),
            never_opened: AtomicU64::new(0),
            backed_up_at_ms: AtomicU64::new(0),
            refusals: RefusalCounters::default(),
            refused_producers: AtomicU64::new(0),
            command_times: [const { Histogram::new(REPLY_TIMES) }; COMMANDS],
            start: OnceLock::new(),
        }
    }

    /// Records the queue's counters as the baseline, when this process starts serving.
    pub(crate) fn begin(&self, queue: Counters) {
        self.start.get_or_init(|| queue);
    }

    /// The queue's counters, with commands and connections relative to the baseline. The local counters start at the
    /// same time, so the sum of both never decreases.
    pub(super) fn since_start(&self, queue: Counters) -> Counters {
        let Some(start) = self.start.get() else { return queue };
        let mut since = queue;
        for (count, before) in since.commands.iter_mut().zip(start.commands) {
            *count = count.saturating_sub(before);
        }
        since.total_connections = since.total_connections.saturating_sub(start.total_connections);
        since
    }

    /// Like [`Self::since_start`], and also for the totals of jobs, because every metric counter starts at zero.
    pub(crate) fn all_since_start(&self, queue: Counters) -> Counters {
        let mut since = self.since_start(queue);
        let Some(start) = self.start.get() else { return since };
        since.total_jobs = since.total_jobs.saturating_sub(start.total_jobs);
        since.job_timeouts = since.job_timeouts.saturating_sub(start.job_timeouts);
        since
    }

    /// Counts a command that this member answers without the log.
    pub(crate) fn count(&self, name: CommandName) {
        self.commands[name as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The connections without a session that use and watch `tube`. A connection gets its session with its first op.
    /// Until then, it uses and watches `default`.
    pub(crate) fn unopened_on(&self, tube: &TubeName) -> u64 {
        if *tube == TubeName::default_tube() { self.unopened.load(Ordering::Relaxed) } else { 0 }
    }

    /// Records the latency of a command.
    pub(crate) fn time(&self, name: CommandName, time: Duration) {
        self.command_times[name as usize].add(time);
    }

    /// The latency histograms of the commands that have occurred.
    pub(crate) fn command_times(&self) -> impl Iterator<Item = (CommandName, HistogramFigures)> {
        let all = CommandName::ALL.into_iter();
        let figures = all.map(|name| (name, self.command_times[name as usize].figures()));
        figures.filter(|(_, figures)| figures.count() > 0)
    }

    /// How often [`count`](Self::count) was called for `name`.
    pub(crate) fn counted(&self, name: CommandName) -> u64 {
        self.commands[name as usize].load(Ordering::Relaxed)
    }
}
