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
    /// The log after the newest checkpoint, bytes.
    pub new_log_bytes: u64,
    /// The cost of replaying the entries after the newest checkpoint, in ops.
    pub new_ops: u64,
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
    /// The space left for puts, bytes.
    pub left_bytes: u64,
    /// Puts are refused, or soon will be, for want of space.
    pub is_short: bool,
    /// The log itself waits for space.
    pub is_stalled: bool,
    /// The last attempt to make a checkpoint has failed.
    pub has_failed: bool,
}

/// What has to be done to keep the log short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// Remove the log that the newest checkpoint covers, though the older one needs it. The log has
    /// no space to continue, and clients may have to delete jobs before there is space for the next
    /// checkpoint.
    pub purge: bool,
    /// Write an empty entry. A checkpoint would free space, but there is no new entry since the
    /// last one, so puts would be refused for ever.
    pub entry: bool,
    /// Let the log take one segment from the space that is kept for a checkpoint. No checkpoint can free any space until
    /// clients have deleted jobs, and they need the log for that.
    pub borrow: bool,
    pub checkpoint: bool,
}

impl Usage {
    pub(crate) fn due(&self, limits: CheckpointLimits) -> Due {
        // The next two checkpoints free the log that they cover and the checkpoints that they
        // replace.
        let is_worth_it = self.log_bytes + self.surplus_bytes >= FREED_BYTES_MIN;
        let newest_bytes = self.newest_bytes.unwrap_or(0);
        // If the log is what fills the disk, make a checkpoint before puts are refused.
        let is_filling_up = self.new_log_bytes >= self.left_bytes / LEFT_PER_LOG
            && self.new_log_bytes >= self.state_bytes.max(FREED_BYTES_MIN);
        let is_long = self.new_log_bytes >= limits.log_bytes_min.max(LOG_PER_STATE * newest_bytes)
            || self.new_ops >= limits.replay_ops_max;
        // After an import, or a start with less memory: jobs of the checkpoint are in run files now, which a
        // restart would have to write again.
        let shrinks = newest_bytes.saturating_sub(self.state_bytes)
            >= limits.log_bytes_min.max(self.state_bytes);
        let helps = self.is_short && is_worth_it;
        let checkpoint =
            self.has_new_entry && (is_long || shrinks || is_filling_up || helps || self.is_wanted);
        let is_purged = self.log_bytes < self.new_log_bytes + FREED_BYTES_MIN;
        let is_waiting_useless = if checkpoint { self.has_failed } else { self.is_stalled };
        Due {
            purge: self.is_stalled
                && self.newest_bytes.is_some()
                && self.log_bytes >= FREED_BYTES_MIN,
            entry: helps && !self.has_new_entry && self.newest_bytes.is_some() && !self.is_stalled,
            borrow: is_purged && is_waiting_useless,
            checkpoint,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_checkpoint_is_due_when_the_log_is_long_or_fills_the_disk() {
        let (purge, entry, checkpoint) = (true, true, true);
        let nothing = Due::default();
        let calm = Usage {
            log_bytes: 300 * MIB,
            new_log_bytes: 100 * MIB,
            new_ops: 1000,
            has_new_entry: true,
            newest_bytes: Some(10 * MIB),
            state_bytes: 10 * MIB,
            left_bytes: 10_000 * MIB,
            ..Usage::default()
        };
        let short = Usage { is_short: true, left_bytes: 0, ..calm };
        let idle = Usage { has_new_entry: false, new_log_bytes: 0, new_ops: 0, ..short };
        let cases = [
            ("the log is short enough", calm, nothing),
            ("long", Usage { new_log_bytes: 256 * MIB, ..calm }, Due { checkpoint, ..nothing }),
            (
                "long, but not for a state that is so large",
                Usage { new_log_bytes: 256 * MIB, newest_bytes: Some(40 * MIB), ..calm },
                nothing,
            ),
            (
                "a backup waits for it",
                Usage { is_wanted: true, ..calm },
                Due { checkpoint, ..nothing },
            ),
            (
                "the next is much shorter than the newest",
                Usage { newest_bytes: Some(600 * MIB), ..calm },
                Due { checkpoint, ..nothing },
            ),
            ("long to replay", Usage { new_ops: 3_000_000, ..calm }, Due { checkpoint, ..nothing }),
            (
                "it has half of what is left for puts",
                Usage { left_bytes: 200 * MIB, ..calm },
                Due { checkpoint, ..nothing },
            ),
            ("puts are refused", short, Due { checkpoint, ..nothing }),
            (
                "puts are refused, and a checkpoint would free nothing",
                Usage { log_bytes: 1000, new_log_bytes: 1000, ..short },
                nothing,
            ),
            ("puts are refused, and nothing is new", idle, Due { entry, ..nothing }),
            ("the log has no room", Usage { is_stalled: true, ..idle }, Due { purge, ..nothing }),
            (
                "the log has no room before the first checkpoint",
                Usage { is_stalled: true, newest_bytes: None, ..short },
                Due { checkpoint, ..nothing },
            ),
        ];
        for (case, usage, due) in cases {
            assert_eq!(usage.due(CheckpointLimits::default()), due, "{case}");
        }
    }

    #[test]
    fn the_log_borrows_only_when_neither_a_purge_nor_a_checkpoint_can_help() {
        let blocked = Usage {
            log_bytes: 100 * MIB,
            new_log_bytes: 100 * MIB,
            has_new_entry: true,
            newest_bytes: Some(10 * MIB),
            is_short: true,
            is_stalled: true,
            ..Usage::default()
        };
        let failed = Usage { has_failed: true, ..blocked };
        let idle = Usage { has_new_entry: false, log_bytes: 0, new_log_bytes: 0, ..blocked };
        let cases = [
            ("a checkpoint may fit", blocked, false),
            ("a checkpoint has failed", failed, true),
            (
                "it has failed, and the log is not blocked yet",
                Usage { is_stalled: false, ..failed },
                true,
            ),
            ("a purge may make room for it", Usage { log_bytes: 200 * MIB, ..failed }, false),
            ("a checkpoint would free nothing", idle, true),
            ("the log still has room", Usage { is_stalled: false, ..idle }, false),
        ];
        for (case, usage, borrow) in cases {
            assert_eq!(usage.due(CheckpointLimits::default()).borrow, borrow, "{case}");
        }
    }
}
