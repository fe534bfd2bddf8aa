//! Says when a move that runs unattended has stalled, and when it goes on.
//!
//! It has its own thread, because the command blocks for a long time on a server that is frozen or cut off.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::report::{REMINDER_INTERVAL, warn};
use beanpole_system::clock::since_boot;
use beanpole_system::progress::say;

const TICK: Duration = Duration::from_millis(250);

/// A shorter stall, such as a failover, is not worth a warning.
const STALL_SILENT: Duration = Duration::from_secs(3);

/// A stall is over after this time without a failure. That is longer than the pause between two attempts.
const CALM: Duration = Duration::from_secs(2);

/// Collects the waits and failures of a command. It prints nothing unless it is [started](Self::start).
#[derive(Clone, Default)]
pub(crate) struct Watchdog(Arc<Mutex<Observations>>);

/// All times are boot times.
#[derive(Default)]
struct Observations {
    /// The server whose reply is awaited, and since when.
    awaited: Option<(String, Duration)>,
    stall: Option<Stall>,
}

#[derive(Default)]
struct Stall {
    began: Duration,
    last_failure: Duration,
    cause: String,
    last_warning: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
enum Notice {
    Stalled { seconds: u64, cause: String },
    Recovered,
}

impl Watchdog {
    /// Starts the thread, which ends when the last clone is dropped.
    pub(crate) fn start(&self) -> io::Result<()> {
        let shared = Arc::downgrade(&self.0);
        let watch = move || {
            while let Some(notice) = shared.upgrade().map(|it| Self(it).lock().tick(since_boot())) {
                notice.iter().for_each(Notice::print);
                std::thread::sleep(TICK);
            }
        };
        std::thread::Builder::new().spawn(watch).map(drop)
    }

    /// Runs a request that blocks until `server` answers.
    pub(crate) fn wait_for<T>(&self, server: &str, request: impl FnOnce() -> T) -> T {
        self.lock().awaited = Some((server.to_owned(), since_boot()));
        let result = request();
        self.lock().awaited = None;
        result
    }

    /// Records a failed attempt that the command will repeat.
    pub(crate) fn note_failure(&self, cause: &str) {
        let now = since_boot();
        self.lock().note_failure(now, now, cause.to_owned());
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observations {
    fn note_failure(&mut self, began: Duration, now: Duration, cause: String) {
        let stall = self.stall.get_or_insert_with(|| Stall { began, ..Stall::default() });
        (stall.last_failure, stall.cause) = (now, cause);
    }

    fn tick(&mut self, now: Duration) -> Option<Notice> {
        // An unanswered request may still fail, so its time does not count as calm.
        let calm_until = self.awaited.as_ref().map_or(now, |(_, since)| *since);
        if let Some((server, since)) = &self.awaited
            && now >= *since + STALL_SILENT
        {
            self.note_failure(*since, now, format!("{server} does not answer"));
        }
        if let Some(ended) = self.stall.take_if(|it| calm_until >= it.last_failure + CALM) {
            return ended.last_warning.map(|_| Notice::Recovered);
        }
        let stall = self.stall.as_mut()?;
        let length = stall.last_failure.saturating_sub(stall.began);
        let is_due = stall.last_warning.is_none_or(|last| now >= last + REMINDER_INTERVAL);
        (length >= STALL_SILENT && is_due).then(|| {
            stall.last_warning = Some(now);
            Notice::Stalled { seconds: length.as_secs(), cause: stall.cause.clone() }
        })
    }
}

impl Notice {
    fn print(&self) {
        match self {
            Self::Stalled { seconds, cause } => {
                warn(&format!("the move has stalled for {seconds} s, and keeps trying: {cause}"));
            }
            Self::Recovered => say("the move is running again\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a second: `f` has a failure, `w` is part of a wait, and `.` is calm. Returns the notices.
    fn notices(history: &str) -> Vec<String> {
        let (mut seen, mut notices) = (Observations::default(), Vec::new());
        for (second, event) in (0..).zip(history.chars()) {
            let now = Duration::from_secs(second);
            let wait = seen.awaited.take().unwrap_or(("it".to_owned(), now));
            match event {
                'w' => seen.awaited = Some(wait),
                'f' => seen.note_failure(now, now, "refused".to_owned()),
                _ => {}
            }
            notices.extend(seen.tick(now).map(|notice| match notice {
                Notice::Stalled { seconds, cause } => format!("{second}: {cause} for {seconds}"),
                Notice::Recovered => format!("{second}: over"),
            }));
        }
        notices
    }

    #[test]
    fn a_stall_is_reported_after_three_seconds_each_minute_and_at_its_end() {
        for (history, expected) in [
            ("f......", &[][..]),
            ("fff..fff..www.www..", &[]),
            (".ffff...", &["4: refused for 3", "6: over"]),
            (".wwwwww...", &["4: it does not answer for 3", "8: over"]),
            ("fwwwfwwwf..", &["4: refused for 4", "10: over"]),
            ("ffff..ffff", &["3: refused for 3", "5: over", "9: refused for 3"]),
            ("f".repeat(70).as_str(), &["3: refused for 3", "63: refused for 63"]),
        ] {
            assert_eq!(notices(history), expected, "{history}");
        }
    }
}
