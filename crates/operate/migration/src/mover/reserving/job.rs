//! A job in transit.

use bytes::Bytes;

use beanpole_admin::plain::Fields;
use beanpole_protocol::Command;

/// The delay that keeps workers from the copy of a buried job until it is buried too, seconds.
const UNTIL_BURIED: u32 = 600;

/// A job that is reserved at the source.
pub(super) struct Taken {
    pub(super) id: u64,
    priority: u32,
    pub(super) ttr: u32,
    /// Seconds until it is ready; 0 unless it was delayed.
    delay: u32,
    pub(super) is_buried: bool,
    pub(super) body: Bytes,
}

impl Taken {
    /// Takes `stats-job` from before and after the reservation. Only the first has the state, and
    /// the counters of the second show whether a client or a tube rule changed it in between.
    pub(super) fn new(id: u64, body: Bytes, before: &Fields, after: &Fields) -> Self {
        let has_risen = |counter| after.number(counter) > before.number(counter);
        let (is_buried, delay) = match before.text("state") {
            _ if has_risen("buries") => (true, 0),
            _ if has_risen("releases") => (false, after.number("delay")),
            _ if has_risen("kicks") => (false, 0),
            // Servers round the time down, and a delay must not end early.
            "delayed" => (false, before.number("time-left").saturating_add(1)),
            state => (state == "buried", 0),
        };
        let [priority, ttr, delay] = [after.number("pri"), after.number("ttr"), delay]
            .map(|number| u32::try_from(number).unwrap_or(u32::MAX));
        Self { id, priority, ttr, delay, is_buried, body }
    }

    /// Creates its copy at the target.
    pub(super) fn put(&self) -> Command {
        Command::Put {
            priority: self.priority,
            delay: if self.is_buried { UNTIL_BURIED } else { self.delay },
            ttr: self.ttr,
            body: self.body.clone(),
        }
    }

    /// Buries its copy at the target.
    pub(super) fn bury(&self, copy: u64) -> [Command; 2] {
        [Command::ReserveJob(copy), Command::Bury { id: copy, priority: self.priority }]
    }

    /// Restores its state at the source.
    pub(super) fn put_back(&self) -> Command {
        let Self { id, priority, delay, .. } = *self;
        match self.is_buried {
            true => Command::Bury { id, priority },
            false => Command::Release { id, priority, delay },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_has_the_state_in_which_it_was_reserved() {
        for (before, after, expected) in [
            ("state: ready\nburies: 1", "buries: 1", (false, 0)),
            ("state: buried", "", (true, 0)),
            ("state: delayed\ntime-left: 0", "", (false, 1)),
            ("state: ready", "buries: 1", (true, 0)),
            ("state: buried", "kicks: 1", (false, 0)),
            ("state: reserved", "releases: 1\ndelay: 30", (false, 30)),
        ] {
            let job = Taken::new(1, Bytes::new(), &Fields::read(before), &Fields::read(after));
            assert_eq!((job.is_buried, job.delay), expected, "{before}, then {after}");
        }
    }
}
