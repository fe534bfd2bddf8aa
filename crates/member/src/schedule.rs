//! When the schedules of tubes put jobs. A *turn* is such a time, in minutes since 1970.

use std::time::Duration;

use beanpole_protocol::TubeName;
use beanpole_queue::{Part, Queue};
use chrono::{DateTime, Utc};
use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, Seconds, Year};

/// The length of a minute, seconds.
const MINUTE: u64 = 60;

/// A time at which every day has been that exists: 2027-01-15.
const LATE: u64 = 30_000_000;

/// A text is no schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// It cannot be read.
    #[error("invalid cron expression `{text}`: {reason}")]
    Unreadable {
        /// The text.
        text: String,
        /// What is wrong with it.
        reason: String,
    },
    /// There is no such day.
    #[error("invalid cron expression `{0}`: this date never occurs")]
    Never(String),
}

/// Five fields of cron, in UTC. If both the day of the month and the weekday are restricted, either is enough.
#[derive(Clone, Debug)]
pub struct Schedule(Cron);

impl Schedule {
    /// Reads a schedule.
    ///
    /// # Errors
    ///
    /// [`ScheduleError`].
    pub fn read(text: &str) -> Result<Self, ScheduleError> {
        let unreadable = |reason: &str| {
            let reason = reason.trim_end_matches('.').to_owned();
            ScheduleError::Unreadable { text: text.to_owned(), reason }
        };
        // The library also takes `@daily`, `L` for the last day, `#` and more, which cron does not have.
        let is_name = |word: &str| word.is_empty() || word.len() == 3;
        let mut words = text.split(|char: char| !char.is_ascii_alphabetic());
        if text.contains(['@', '#', '?', '+']) || !words.all(is_name) {
            return Err(unreadable(
                "expected numbers, *, lists, ranges, steps, or names such as MON and JAN",
            ));
        }
        let parser =
            CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
        let schedule = parser.parse(text).map(Self).map_err(|error| match error {
            CronError::InvalidPattern(reason)
            | CronError::IllegalCharacters(reason)
            | CronError::ComponentError(reason) => unreadable(&reason),
            other => unreadable(&other.to_string()),
        })?;
        match schedule.last_turn(LATE) {
            Some(_) => Ok(schedule),
            None => Err(ScheduleError::Never(text.to_owned())),
        }
    }

    /// The last turn that is not after `minute`.
    fn last_turn(&self, minute: u64) -> Option<u64> {
        let seconds = i64::try_from(minute.checked_mul(MINUTE)?).ok()?;
        let time = DateTime::<Utc>::from_timestamp(seconds, 0)?;
        let turn = self.0.find_previous_occurrence(&time, true).ok()?;
        u64::try_from(turn.timestamp()).ok().map(|seconds| seconds / MINUTE)
    }
}

/// The minute of a wall clock that shows `wall`, and the time until the next one begins.
pub fn minute_of(wall: Duration) -> (u64, Duration) {
    let minute = wall.as_secs() / MINUTE;
    (minute, Duration::from_secs((minute + 1) * MINUTE) - wall)
}

/// What the leader has to propose at `minute` of the wall clock: for each schedule the latest turn, if the queue does
/// not know it yet. Earlier ones that were missed are left out.
pub fn turns_due(queue: &Queue, minute: u64) -> Vec<Part> {
    let due = |tube: TubeName, text: &str| {
        let turn = Schedule::read(text).ok()?.last_turn(minute)?;
        let is_new = queue.last_turn(&tube).is_some_and(|last| last < turn);
        is_new.then_some(Part::Scheduled { tube, minute: turn })
    };
    let schedules =
        queue.rules().filter_map(|(pattern, rules)| Some((pattern.name()?, rules.schedule()?)));
    schedules.filter_map(|(tube, text)| due(tube, text)).collect()
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::{TubePattern, TubeRules};
    use beanpole_queue::{Batch, LogicalTime, Nobody};

    use super::*;

    /// The minute of a time like `2028-02-29 12:00`.
    fn minute(text: &str) -> u64 {
        let time = DateTime::parse_from_rfc3339(&format!("{}:00Z", text.replace(' ', "T")));
        u64::try_from(time.expect(text).timestamp()).expect("it is after 1970") / 60
    }

    fn text(minute: u64) -> String {
        let time = DateTime::from_timestamp(i64::try_from(minute * 60).expect("it fits"), 0);
        time.expect("it is a time").format("%F %R").to_string()
    }

    #[test]
    fn the_last_turn_is_that_of_cron_in_utc() {
        for (schedule, now, turn) in [
            ("* * * * *", "2026-12-24 12:01", "2026-12-24 12:01"),
            ("*/15 8-9 * * *", "2026-12-24 12:01", "2026-12-24 09:45"),
            ("0 0 1 JAN *", "2026-12-24 12:01", "2026-01-01 00:00"),
            // A leap day, and years without one.
            ("0 12 29 2 *", "2028-03-01 00:00", "2028-02-29 12:00"),
            ("0 12 29 2 *", "2028-02-29 11:59", "2024-02-29 12:00"),
            ("0 0 31 * *", "2027-03-01 00:00", "2027-01-31 00:00"),
            // The 13th, and each Friday; 2026-12-24 is a Thursday.
            ("0 0 13 * 5", "2026-12-24 12:01", "2026-12-18 00:00"),
            ("0 0 13 * 5", "2026-12-17 12:01", "2026-12-13 00:00"),
            // Either day field is enough here too. Vixie cron requires both, because one starts with `*`.
            ("0 0 1-7 * */7", "2026-12-24 12:01", "2026-12-20 00:00"),
            ("0 0 1-7 * */7", "2026-12-03 12:01", "2026-12-03 00:00"),
            ("0 0 * * 5", "2026-12-17 12:01", "2026-12-11 00:00"),
            ("0 0 13 * *", "2026-12-24 12:01", "2026-12-13 00:00"),
            ("0 0 * * 7", "2026-12-24 12:01", "2026-12-20 00:00"),
            ("0 0 * * sun", "2026-12-24 12:01", "2026-12-20 00:00"),
        ] {
            let last = Schedule::read(schedule).expect(schedule).last_turn(minute(now));
            assert_eq!(last.map(text).as_deref(), Some(turn), "{schedule} at {now}");
        }
    }

    #[test]
    fn what_cron_does_not_have_is_refused() {
        for (bad, words) in [
            ("61 * * * *", "out of bounds"),
            ("* * * *", "5 fields"),
            ("* * * * * *", "5 fields"),
            ("@hourly", "expected numbers"),
            ("0 0 L * *", "expected numbers"),
            ("0 0 * * MON#2", "expected numbers"),
            ("0 0 30 2 *", "never occurs"),
            ("a b c d e", "expected numbers"),
        ] {
            let error = Schedule::read(bad).expect_err(bad).to_string();
            assert!(error.contains(words) && error.contains(bad), "{error}");
        }
    }

    /// A queue whose tube `report` has a schedule since `now`.
    fn queue(schedule: &str, now: &str) -> Queue {
        let mut queue = Queue::new();
        let mut rules = TubeRules::default();
        rules.change("schedule", schedule).expect(schedule);
        let pattern = TubePattern::new("report").expect("it is a name");
        let minute = minute(now);
        apply(&mut queue, vec![Part::Rules { pattern, rules, minute }]);
        queue
    }

    fn apply(queue: &mut Queue, parts: Vec<Part>) {
        queue.apply(&Batch { now: LogicalTime(1), parts }, &mut Nobody);
    }

    /// Lets the clock show each of some times, and returns the turns that are proposed and applied.
    fn turns(queue: &mut Queue, times: &[&str]) -> Vec<String> {
        let mut turns = Vec::new();
        for time in times {
            let due = turns_due(queue, minute(time));
            for part in &due {
                let Part::Scheduled { minute, .. } = part else { panic!("{part:?}") };
                turns.push(text(*minute));
            }
            apply(queue, due);
        }
        turns
    }

    #[test]
    fn each_turn_comes_once_also_when_the_clock_goes_back() {
        let mut queue = queue("*/10 * * * *", "2026-12-24 12:00");
        let times = [
            "2026-12-24 12:00",
            "2026-12-24 12:09",
            "2026-12-24 12:10",
            "2026-12-24 12:10",
            "2026-12-24 11:20",
            "2026-12-24 12:10",
            "2026-12-24 12:21",
        ];
        assert_eq!(turns(&mut queue, &times), ["2026-12-24 12:10", "2026-12-24 12:20"]);
    }

    #[test]
    fn of_missed_turns_only_the_latest_comes() {
        let mut queue = queue("0 * * * *", "2026-12-24 12:30");
        let times = ["2026-12-24 12:59", "2026-12-26 07:15", "2026-12-26 07:16"];
        assert_eq!(turns(&mut queue, &times), ["2026-12-26 07:00"]);
    }
}
