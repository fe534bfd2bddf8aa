//! Decides what ends the damage of a running member.

/// The cheapest way to do without all damaged files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The queue in memory needs none of them, so new checkpoints replace them.
    Checkpoint,
    /// They are newer than the newest checkpoint, so a restart rebuilds them from the log.
    Replay,
    /// Only another member has these jobs.
    Copy,
}

/// What needs a damaged file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Use {
    /// The running queue has jobs in it.
    pub(crate) by_queue: bool,
    /// It is the newest checkpoint, or one of its run files.
    pub(crate) by_next_start: bool,
}

impl Remedy {
    /// `None` if no file is damaged.
    pub(crate) fn of(damaged: &[Use]) -> Option<Self> {
        let is_queue_affected = damaged.iter().any(|it| it.by_queue);
        let is_start_affected = damaged.iter().any(|it| it.by_next_start);
        (!damaged.is_empty()).then_some(match (is_queue_affected, is_start_affected) {
            (false, _) => Self::Checkpoint,
            (true, false) => Self::Replay,
            (true, true) => Self::Copy,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_needed_only_if_both_the_queue_and_the_next_start_are_affected() {
        use Remedy::{Checkpoint, Copy, Replay};
        let uses = [(false, false), (false, true), (true, false), (true, true)]
            .map(|(by_queue, by_next_start)| Use { by_queue, by_next_start });
        let of_pairs = [
            [Checkpoint, Checkpoint, Replay, Copy],
            [Checkpoint, Checkpoint, Copy, Copy],
            [Replay, Copy, Replay, Copy],
            [Copy, Copy, Copy, Copy],
        ];
        let decided = uses.map(|one| uses.map(|other| Remedy::of(&[one, other]).unwrap()));
        assert_eq!(decided, of_pairs);
        assert_eq!(Remedy::of(&[]), None);
    }
}
