//! Decides when a checkpoint is due, and what else has to be done to keep the log short.

/// A checkpoint is due when the log after the last one is so many times as long as that checkpoint.
/// So checkpoints write at most an eighth of what the log writes.
const LOG_PER_STATE: u64 = 8;

/// A checkpoint is also due when the log after the last one has this part of the space left for
/// puts. That log is removed only two checkpoints later, which has to be before the space is used
/// up.
const LEFT_PER_LOG: u64 = 2;

/// On a full disk, a checkpoint must free at least so many bytes.
const FREED_BYTES_MIN: u64 = 256 << 10;

/// Puts wait for checkpoints that will free so many bytes.
const AWAITED_BYTES_MIN: u64 = 32 << 20;

/// The space of a burst is given back when so many bytes are obsolete, and twice as many as the jobs have.
const OBSOLETE_BYTES_MIN: u64 = 64 << 20;

/// The burst is over when there was recently less than one op for so many obsolete bytes.
const OBSOLETE_BYTES_PER_OP: u64 = 64 << 10;

/// It is also over when the load has fallen, and the log has recently written less than this part of the obsolete bytes.
const OBSOLETE_PER_WRITTEN: u64 = 4;

/// A checkpoint is due when one of these limits is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointLimits {
    /// The log after the last checkpoint has so many bytes, and eight times the bytes of that
    /// checkpoint. By default 256 MiB.
    pub log_bytes_min: u64,
    /// The replay at a restart would cost as much as this many ops. By default 3 million.
    pub replay_ops_max: u64,
}

impl Default for CheckpointLimits {
    fn default() -> Self {
        Self { log_bytes_min: 256 << 20, replay_ops_max: 3_000_000 }
    }
}

/// The use of the disk, by which it is decided whether a checkpoint is due.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The whole log, bytes.
    pub log_bytes: u64,
    /// The run files that only checkpoints need, bytes.
    pub dropped_bytes: u64,
    /// The log after the newest checkpoint, bytes.
    pub new_log_bytes: u64,
    /// The cost of replaying the entries after the newest checkpoint, in ops.
    pub new_ops: u64,
    /// The jobs that were evicted since the newest checkpoint, bytes.
    pub unlisted_bytes: u64,
    /// So many cold jobs have changed since then that a replay which cannot evict them would overfill the memory.
    pub replay_overfills: bool,
    /// The memory budget, bytes.
    pub memory_bytes: u64,
    /// An entry was applied since the newest checkpoint.
    pub has_new_entry: bool,
    /// A backup waits for an entry that the newest checkpoint does not have, or a member for a smaller snapshot.
    pub is_wanted: bool,
    /// The newest checkpoint, bytes; `None` if there is none.
    pub newest_bytes: Option<u64>,
    /// How much larger the present checkpoints are than the next one will be, bytes.
    pub surplus_bytes: u64,
    /// The space that the next checkpoint may need, bytes.
    pub state_bytes: u64,
    /// The run files that the jobs need, bytes.
    pub run_bytes: u64,
    /// How far the files of the log exceed those that it has to own, bytes.
    pub unneeded_log_bytes: u64,
    /// The cost of the entries of the last ten seconds or more, in ops.
    pub recent_ops: u64,
    /// What the log has written in that time, bytes.
    pub recent_log_bytes: u64,
    /// The load is far below its peak since space was last given back.
    pub has_load_fallen: bool,
    /// The space left for puts, bytes.
    pub left_bytes: u64,
    /// Puts are refused for want of space.
    pub is_short: bool,
    /// A checkpoint was made a moment ago, so one that only frees space can wait.
    pub is_resting: bool,
    /// What the log has for going on.
    pub log_room: LogRoom,
    /// The log has a finished segment that the newest checkpoint does not cover.
    pub has_uncovered_segment: bool,
    /// The log no longer reaches back to an older checkpoint, so damage to the newest would stop a start.
    pub lacks_fallback: bool,
    /// The last attempt to make a checkpoint has failed.
    pub has_failed: bool,
}

/// What the log has for going on, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogRoom {
    /// It has its spares, or can get them.
    #[default]
    Ample,
    /// It lacks a spare.
    Cramped,
    /// It is in its last file.
    Last,
    /// It waits.
    None,
}

/// What has to be done to keep the log short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    pub checkpoint: bool,
    /// Remove the log that the newest checkpoint covers, though the older one needs it.
    pub purge: bool,
    /// Write an empty entry. A checkpoint would be useful, but there is no new entry since the last one.
    pub entry: bool,
    /// Let the log fill its last file, because no checkpoint can free another until it has done so.
    pub use_rest: bool,
    /// Return to a small log, because a burst is over.
    pub give_back: bool,
    /// Let a put that lacks space wait, because checkpoints will free much of it.
    pub hold_puts: bool,
}

impl Usage {
    pub(crate) fn due(&self, limits: CheckpointLimits) -> Due {
        let newest_bytes = self.newest_bytes.unwrap_or(0);
        let is_long = self.new_log_bytes >= limits.log_bytes_min.max(LOG_PER_STATE * newest_bytes)
            || self.new_ops >= limits.replay_ops_max
            || self.replay_overfills
            || self.unlisted_bytes >= limits.log_bytes_min.max(self.memory_bytes);
        // After an import, or a start with less memory: jobs of the checkpoint are in run files now, which a
        // restart would have to write again.
        let shrinks = newest_bytes.saturating_sub(self.state_bytes)
            >= limits.log_bytes_min.max(self.state_bytes);
        // If the log is what fills the disk, make a checkpoint before puts are refused.
        let growth = self.new_log_bytes.min(self.unneeded_log_bytes);
        let is_filling_up = growth >= self.left_bytes / LEFT_PER_LOG
            && growth >= self.state_bytes.max(FREED_BYTES_MIN);
        let is_stalled = self.log_room == LogRoom::None;
        let rotates = is_stalled || self.log_room >= LogRoom::Cramped && self.has_uncovered_segment;
        // The next two checkpoints free the log that they cover, and the files that they replace.
        let replaced = self.surplus_bytes + self.dropped_bytes;
        let freed = self.log_bytes.min(self.unneeded_log_bytes) + replaced + self.unlisted_bytes;
        let helps_puts = self.is_short && freed >= FREED_BYTES_MIN;
        let obsolete = self.unneeded_log_bytes + replaced + self.unlisted_bytes;
        let is_burst_over = self.recent_ops < obsolete / OBSOLETE_BYTES_PER_OP
            || self.has_load_fallen && self.recent_log_bytes < obsolete / OBSOLETE_PER_WRITTEN;
        let give_back = obsolete >= OBSOLETE_BYTES_MIN.max(2 * (self.state_bytes + self.run_bytes))
            && is_burst_over;
        let restores_fallback =
            self.lacks_fallback && self.log_room == LogRoom::Ample && self.left_bytes > 0;
        let is_useful = helps_puts || give_back || restores_fallback;
        let is_needed = is_long || shrinks || rotates || self.is_wanted;
        Due {
            checkpoint: self.has_new_entry
                && (is_needed || (is_useful || is_filling_up) && !self.is_resting),
            purge: self.log_room >= LogRoom::Last && self.newest_bytes.is_some(),
            entry: is_useful
                && !self.is_resting
                && !self.has_new_entry
                && self.newest_bytes.is_some()
                && !is_stalled,
            use_rest: !self.has_new_entry || self.has_failed,
            give_back,
            hold_puts: freed >= AWAITED_BYTES_MIN && self.left_bytes < freed && !self.has_failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn calm() -> Usage {
        Usage {
            log_bytes: 300 * MIB,
            new_log_bytes: 100 * MIB,
            unneeded_log_bytes: 300 * MIB,
            recent_ops: 10_000,
            new_ops: 1000,
            has_new_entry: true,
            newest_bytes: Some(10 * MIB),
            state_bytes: 10 * MIB,
            left_bytes: 10_000 * MIB,
            ..Usage::default()
        }
    }

    fn expect(cases: &[(&str, Usage, Due)]) {
        for (case, usage, due) in cases {
            assert_eq!(usage.due(CheckpointLimits::default()), *due, "{case}");
        }
    }

    #[test]
    fn a_checkpoint_is_due_when_the_log_is_long_or_a_burst_is_over() {
        let (calm, nothing) = (calm(), Due::default());
        let (long, due) =
            (Usage { new_log_bytes: 256 * MIB, ..calm }, Due { checkpoint: true, ..nothing });
        let (evicted, drained) = (
            Usage { unlisted_bytes: 500 * MIB, run_bytes: 500 * MIB, ..calm },
            Usage { recent_ops: 0, ..calm },
        );
        let fallen = Usage { has_load_fallen: true, recent_log_bytes: 10 * MIB, ..calm };
        expect(&[
            ("the log is short enough", calm, nothing),
            ("it is long", long, due),
            ("but not for such a state", Usage { newest_bytes: Some(40 * MIB), ..long }, nothing),
            ("a backup waits", Usage { is_wanted: true, ..calm }, due),
            ("the next is much shorter", Usage { newest_bytes: Some(600 * MIB), ..calm }, due),
            ("the replay would take long", Usage { new_ops: 3_000_000, ..calm }, due),
            ("many jobs were evicted", evicted, due),
            ("but not for such a budget", Usage { memory_bytes: 600 * MIB, ..evicted }, nothing),
            ("the newest has no fallback", Usage { lacks_fallback: true, ..calm }, due),
            ("a burst is over", drained, Due { give_back: true, ..due }),
            ("a light load follows one", fallen, Due { give_back: true, ..due }),
            ("a heavy one does", Usage { recent_log_bytes: 100 * MIB, ..fallen }, nothing),
            (
                "many jobs have come into memory and left",
                Usage { replay_overfills: true, ..calm },
                due,
            ),
            ("its jobs are still there", Usage { run_bytes: 200 * MIB, ..drained }, nothing),
        ]);
    }

    #[test]
    fn checkpoints_free_space_for_puts_only_if_they_can() {
        let (nothing, checkpoint) = (Due::default(), true);
        let held = Due { hold_puts: true, ..nothing };
        let short = Usage { is_short: true, left_bytes: 0, ..calm() };
        let least = Usage { unneeded_log_bytes: 0, ..short };
        let idle = Usage { has_new_entry: false, new_log_bytes: 0, new_ops: 0, ..short };
        let filling = Usage { left_bytes: 200 * MIB, ..calm() };
        expect(&[
            ("the log has half of what is left", filling, Due { checkpoint, ..held }),
            ("puts are refused", short, Due { checkpoint, ..held }),
            ("one was just made", Usage { is_resting: true, ..short }, held),
            (
                "the log is nearly empty",
                Usage { log_bytes: 1000, new_log_bytes: 1000, ..short },
                nothing,
            ),
            ("the log has to keep its files", least, nothing),
            (
                "run files can go",
                Usage { dropped_bytes: MIB, ..least },
                Due { checkpoint, ..nothing },
            ),
            ("nothing is new", idle, Due { entry: true, use_rest: true, ..held }),
        ]);
    }

    #[test]
    fn a_log_that_gets_no_files_rotates_in_its_own() {
        let (nothing, checkpoint, purge, use_rest) = (Due::default(), true, true, true);
        let cramped = Usage {
            log_room: LogRoom::Cramped,
            unneeded_log_bytes: 0,
            is_short: true,
            left_bytes: 0,
            ..calm()
        };
        let stalled = Usage { log_room: LogRoom::None, ..cramped };
        let both = Due { checkpoint, purge, ..nothing };
        expect(&[
            ("it lacks a spare, and no segment is finished", cramped, nothing),
            (
                "one is",
                Usage { has_uncovered_segment: true, ..cramped },
                Due { checkpoint, ..nothing },
            ),
            (
                "it is in its last file",
                Usage { log_room: LogRoom::Last, ..cramped },
                Due { purge, ..nothing },
            ),
            ("it waits", stalled, both),
            (
                "there is no checkpoint",
                Usage { newest_bytes: None, ..stalled },
                Due { checkpoint, ..nothing },
            ),
            (
                "after a start",
                Usage { has_new_entry: false, ..stalled },
                Due { purge, use_rest, ..nothing },
            ),
            (
                "a checkpoint has failed",
                Usage { has_failed: true, ..stalled },
                Due { use_rest, ..both },
            ),
        ]);
    }
}
