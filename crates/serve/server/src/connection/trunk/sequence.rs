//! Checks which command of a channel may come next.

use std::time::Duration;

use crate::context::PutWait;

/// The order of a channel's commands. Their numbers increase, but a postponed command must be retried before any other
/// is accepted.
#[derive(Debug)]
pub(super) struct Sequence {
    /// The number of the session's last accepted command, here or before a failover.
    last: u64,
    put_off: Option<PutOff>,
}

/// A postponed command, which the client must retry.
#[derive(Clone, Copy, Debug)]
pub(super) struct PutOff {
    pub(super) number: u64,
    /// The wait of a put for memory.
    pub(super) wait: Option<PutWait>,
    /// The uptime when it was first postponed.
    pub(super) since: Duration,
}

impl PutOff {
    /// A command that is postponed for the first time. `now` is the uptime.
    pub(super) fn new(number: u64, now: Duration) -> Self {
        Self { number, wait: None, since: now }
    }
}

impl Sequence {
    /// The order of a session whose last command had the number `last`.
    pub(super) fn after(last: u64) -> Self {
        Self { last, put_off: None }
    }

    /// The number of the last command.
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    /// Whether to drop this command, because an earlier one was postponed and must come first.
    pub(super) fn drops(&self, number: u64) -> bool {
        self.put_off.is_some_and(|put_off| put_off.number != number)
    }

    /// Whether a command may have this number now.
    pub(super) fn admits(&self, number: u64) -> bool {
        number > self.last || self.put_off.is_some_and(|put_off| put_off.number == number)
    }

    /// Accepts a command. If it is a retry, returns how it was postponed.
    pub(super) fn begin(&mut self, number: u64) -> Option<PutOff> {
        self.last = self.last.max(number);
        self.put_off.take()
    }

    /// Requires that this command is retried next.
    pub(super) fn put_off(&mut self, command: PutOff) {
        self.put_off = Some(command);
    }

    /// Requires that this command is retried next, and keeps the time when it was first postponed.
    pub(super) fn put_off_again(&mut self, number: u64, now: Duration) {
        self.put_off.get_or_insert(PutOff::new(number, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_was_put_off_comes_before_all_others() {
        let mut sequence = Sequence::after(3);
        assert!(!sequence.admits(3) && sequence.admits(4) && !sequence.drops(4));
        sequence.put_off_again(4, Duration::from_secs(1));
        assert!(sequence.drops(5) && !sequence.drops(4));
        sequence.put_off_again(4, Duration::from_secs(2));
        let put_off = sequence.begin(4).expect("it was put off");
        assert_eq!(put_off.since, Duration::from_secs(1), "it has waited since then");
        assert!(!sequence.admits(4) && sequence.admits(5) && !sequence.drops(5));
        sequence.put_off(put_off);
        assert!(sequence.admits(4), "it may come as often as it is put off");
    }
}
