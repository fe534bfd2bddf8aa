//! When the schedules of tubes put jobs. A *turn* is such a time, in minutes since 1970.
//!
//! Only the leader evaluates a schedule, and the log has the resulting turn. So members with different time zone
//! databases cannot diverge. The log also has the turn's local time, so that they agree on which runs are done.

use std::iter::successors;
use std::time::Duration;

use beanpole_protocol::admin::ScheduleStatus;
use beanpole_protocol::{TubeName, TubeRules};
use beanpole_queue::{Part, Queue};
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use croner::{Cron, JobType};
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime};

use crate::zones::{UTC, Zones};

/// The length of a minute, seconds.
const MINUTE: u64 = 60;

/// A time at which every day has been that exists: 2027-01-15.
const LATE: u64 = 30_000_000;

/// How many runs [`Schedule::status`] predicts.
const NEXT_RUNS: usize = 3;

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
    /// The time zone database has no such zone.
    #[error(
        "unknown time zone `{0}`: expected an IANA name such as Europe/Berlin, and tzdata must be installed on \
         every member"
    )]
    Zone(String),
}

/// Five fields of cron in a time zone. If both the day of the month and the weekday are restricted, either is enough.
///
/// At a daylight saving change, a schedule with fixed minutes and hours runs once: a skipped time right after the gap,
/// and a repeated time at its first occurrence. With `*` or a step in either field, it follows the local clock.
#[derive(Clone, Debug)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    /// The schedule of these rules, if they have one.
    ///
    /// # Errors
    ///
    /// [`ScheduleError`].
    pub fn of(rules: &TubeRules) -> Option<Result<Self, ScheduleError>> {
        Self::with_zones(rules, |name| Zones::default().find(name))
    }

    /// The runs of the schedule in these rules, if they have one, when the wall clock shows `wall`.
    pub fn status(
        queue: &Queue,
        tube: &TubeName,
        rules: &TubeRules,
        wall: Duration,
    ) -> Option<ScheduleStatus> {
        let (name, zone) = (tube.to_string(), zone_name(rules).to_owned());
        let status = ScheduleStatus { tube: name, zone, ..ScheduleStatus::default() };
        let Ok(schedule) = Self::of(rules)? else { return Some(status) };
        // After the clock was set back, nothing runs until the last turn has passed again.
        let after = minute_of(wall).0.max(schedule.done_until(queue, tube).unwrap_or(0));
        let turns = successors(Some(after), |turn| schedule.next_turn(*turn));
        let turns: Vec<u64> = turns.skip(1).take(NEXT_RUNS).collect();
        Some(ScheduleStatus {
            last_run: queue.last_run(tube).and_then(|turn| schedule.local_text(turn)),
            next_runs: turns.iter().filter_map(|turn| schedule.local_text(*turn)).collect(),
            next_in: turns.first().map(|turn| (turn * MINUTE).saturating_sub(wall.as_secs())),
            ..status
        })
    }

    fn with_zones(
        rules: &TubeRules,
        find: impl FnOnce(&str) -> Option<TimeZone>,
    ) -> Option<Result<Self, ScheduleError>> {
        let (text, name) = (rules.schedule()?, zone_name(rules));
        let zone = find(name).ok_or_else(|| ScheduleError::Zone(name.to_owned()));
        Some(zone.and_then(|zone| Self::read(text, zone)))
    }

    fn read(text: &str, zone: TimeZone) -> Result<Self, ScheduleError> {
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
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            .build();
        let schedule =
            parser.parse(text).map(|cron| Self { cron, zone }).map_err(|error| match error {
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

    /// The latest run at `now`, unless it is done.
    fn due(&self, queue: &Queue, tube: TubeName, now: u64) -> Option<Part> {
        let turn = self.last_turn(now)?;
        // The queue ignores a turn that is not after its last one, which other time zone data may have placed later.
        let minute = turn.max(queue.last_turn(&tube)? + 1);
        if turn <= self.done_until(queue, &tube)? || minute > now {
            return None;
        }
        Some(match self.zone != TimeZone::UTC {
            true => Part::ScheduledInZone { tube, minute, local_minute: self.local_minute(turn)? },
            false => Part::Scheduled { tube, minute },
        })
    }

    /// The tube's last turn, moved to where this member's time zone data places its local time.
    fn done_until(&self, queue: &Queue, tube: &TubeName) -> Option<u64> {
        let last = queue.last_turn(tube)?;
        // Such a schedule keeps its rhythm, as at a daylight saving change. Otherwise it would pause for an hour.
        let runs_every_hour =
            || (0..24).all(|hour| self.cron.pattern.hour_match(hour).unwrap_or(false));
        match queue.last_local_turn(tube).filter(|_| !runs_every_hour()) {
            Some(local) => (last + local).checked_sub(self.local_minute(last)?),
            None => Some(last),
        }
    }

    /// What the zone's clock shows at `minute`, in minutes since 1970.
    fn local_minute(&self, minute: u64) -> Option<u64> {
        minute.checked_add_signed(i64::from(self.local(minute)?.offset().seconds() / 60))
    }

    /// The last turn that is not after `minute`.
    fn last_turn(&self, minute: u64) -> Option<u64> {
        let now = self.local(minute)?;
        if !self.has_fixed_times() {
            return turn_at(&self.cron.find_previous_occurrence(&now, true).ok()?);
        }
        // When the clock has been set back, it has already shown later times.
        let repeated = match self.zone.to_ambiguous_timestamp(now.datetime()).offset() {
            AmbiguousOffset::Fold { before, after } => before.duration_since(after),
            _ => SignedDuration::ZERO,
        };
        let latest = self
            .cron
            .find_previous_occurrence(&now.datetime().checked_add(repeated).ok()?, true)
            .ok();
        let times = successors(latest, |it| self.cron.find_previous_occurrence(it, false).ok());
        times.map_while(|it| self.first_turn_at(it)).find(|turn| *turn <= minute)
    }

    /// The first turn after `minute`.
    fn next_turn(&self, minute: u64) -> Option<u64> {
        let now = self.local(minute)?;
        if !self.has_fixed_times() {
            return turn_at(&self.cron.find_next_occurrence(&now, false).ok()?);
        }
        let times =
            successors(Some(now.datetime()), |it| self.cron.find_next_occurrence(it, false).ok());
        times.skip(1).map_while(|it| self.first_turn_at(it)).find(|turn| *turn > minute)
    }

    /// Such a schedule is searched in local time, because the library skips a gap that ends on another day.
    fn has_fixed_times(&self) -> bool {
        self.cron.determine_job_type() == JobType::FixedTime
    }

    /// The first minute at which the zone's clock shows `time` or a later one.
    fn first_turn_at(&self, time: DateTime) -> Option<u64> {
        let ambiguous = self.zone.to_ambiguous_timestamp(time);
        let mut at = ambiguous.earlier().ok()?;
        if matches!(ambiguous.offset(), AmbiguousOffset::Gap { .. }) {
            at = self.zone.following(at).next()?.timestamp();
        }
        Some(u64::try_from(at.as_second()).ok()? / MINUTE)
    }

    fn local(&self, minute: u64) -> Option<ZonedDateTime> {
        let seconds = i64::try_from(minute.checked_mul(MINUTE)?).ok()?;
        Some(ZonedDateTime::new(Timestamp::from_second(seconds).ok()?, self.zone.clone()))
    }

    /// Formatted here, because `strftime` would be the largest part of the library in the program.
    fn local_text(&self, minute: u64) -> Option<String> {
        let time = self.local(minute)?;
        let (date, offset) = (
            format!("{}-{:02}-{:02}", time.year(), time.month(), time.day()),
            time.offset().seconds() / 60,
        );
        let (sign, hours, minutes) =
            (if offset < 0 { '-' } else { '+' }, offset.abs() / 60, offset.abs() % 60);
        Some(format!(
            "{date} {:02}:{:02} {sign}{hours:02}:{minutes:02}",
            time.hour(),
            time.minute()
        ))
    }
}

fn zone_name(rules: &TubeRules) -> &str {
    rules.schedule_zone().map_or(UTC, String::as_str)
}

fn turn_at(time: &ZonedDateTime) -> Option<u64> {
    u64::try_from(time.timestamp().as_second()).ok().map(|seconds| seconds / MINUTE)
}

/// The minute of a wall clock that shows `wall`, and the time until the next one begins.
pub fn minute_of(wall: Duration) -> (u64, Duration) {
    let minute = wall.as_secs() / MINUTE;
    (minute, Duration::from_secs((minute + 1) * MINUTE) - wall)
}

/// What the leader has to propose at `minute` of the wall clock: for each schedule the latest turn, if the queue does
/// not know it yet. Earlier ones that were missed are left out.
pub fn turns_due(queue: &Queue, minute: u64) -> Vec<Part> {
    let mut zones = Zones::default();
    turns_due_with(queue, minute, |name| zones.find(name))
}

fn turns_due_with(
    queue: &Queue,
    minute: u64,
    mut find_zone: impl FnMut(&str) -> Option<TimeZone>,
) -> Vec<Part> {
    let mut due = |tube: TubeName, rules: &TubeRules| {
        let warn = |error: &ScheduleError| tracing::warn!(target: "beanpole", %tube, "cannot run a schedule: {error}");
        let schedule = Schedule::with_zones(rules, &mut find_zone)?.inspect_err(warn).ok()?;
        schedule.due(queue, tube, minute)
    };
    queue.rules().filter_map(|(pattern, rules)| due(pattern.name()?, rules)).collect()
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::TubePattern;
    use beanpole_queue::{Batch, LogicalTime, Nobody};

    use super::*;

    /// The minute of a time like `2028-02-29 12:00`.
    fn minute(text: &str) -> u64 {
        let time: Timestamp = format!("{text}:00Z").parse().expect(text);
        u64::try_from(time.as_second()).expect("it is after 1970") / 60
    }

    fn text(minute: u64) -> String {
        let time = Timestamp::from_second(i64::try_from(minute * 60).expect("it fits"));
        time.expect("it is a time").strftime("%F %R").to_string()
    }

    #[test]
    fn a_fixed_time_runs_once_at_every_transition_of_every_zone() {
        let (start, mut checked): (Timestamp, _) = ("2026-01-01 00:00Z".parse().unwrap(), 0);
        for name in jiff::tz::db().available() {
            let zone = TimeZone::get(name.as_str()).unwrap();
            for transition in zone.following(start).take(4) {
                let at = u64::try_from(transition.timestamp().as_second()).unwrap() / MINUTE;
                let clock = Schedule::read("* * * * *", zone.clone()).unwrap();
                let shown = |minute| clock.local(minute).unwrap().datetime();
                for offset in [-59, -15, 0, 1, 31, 61] {
                    let time = shown(at - 1) + SignedDuration::from_mins(offset);
                    let text = format!(
                        "{} {} {} {} *",
                        time.minute(),
                        time.hour(),
                        time.day(),
                        time.month()
                    );
                    let schedule = Schedule::read(&text, zone.clone()).unwrap();
                    let run = (at - 70..).find(|minute| shown(*minute) >= time).unwrap();
                    assert_eq!(schedule.next_turn(run - 1), Some(run), "{text} in {name}");
                    assert!(schedule.last_turn(run - 1) < Some(run - 1440), "{text} in {name}");
                    let later = [0, 20, 60, 200].map(|minutes| run + minutes);
                    assert_eq!(
                        later.map(|it| schedule.last_turn(it)),
                        [Some(run); 4],
                        "{text} in {name}"
                    );
                    assert!(
                        later.iter().all(|it| schedule.next_turn(*it) > Some(run + 1440)),
                        "{text} in {name}"
                    );
                    checked += 1;
                }
            }
        }
        assert!(checked > 1000 || TimeZone::get("America/Nuuk").is_err());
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
            let last =
                Schedule::read(schedule, TimeZone::UTC).expect(schedule).last_turn(minute(now));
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
            let error = Schedule::read(bad, TimeZone::UTC).expect_err(bad).to_string();
            assert!(error.contains(words) && error.contains(bad), "{error}");
        }
    }

    /// A queue whose tube `report` has a schedule since `now`.
    fn queue(schedule: &str, now: &str) -> Queue {
        queue_in("", schedule, now)
    }

    fn queue_in(zone: &str, schedule: &str, now: &str) -> Queue {
        let mut queue = Queue::new();
        apply(&mut queue, vec![Part::Level { level: beanpole_queue::Level::FLOOR }]);
        let mut rules = TubeRules::default();
        rules.change("schedule_zone", zone).expect(zone);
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
                let (Part::Scheduled { minute, .. } | Part::ScheduledInZone { minute, .. }) = part
                else {
                    panic!("{part:?}")
                };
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

    fn status(queue: &Queue, now: &str) -> ScheduleStatus {
        let (pattern, rules) = queue.rules().next().expect("it has rules");
        let (tube, wall) =
            (pattern.name().expect("a name"), Duration::from_secs(minute(now) * MINUTE));
        Schedule::status(queue, &tube, rules, wall).expect("it has a schedule")
    }

    /// In Berlin, 02:00 to 03:00 is skipped on 28 March 2027 and repeated on 31 October.
    #[test]
    fn predicted_and_actual_runs_agree_across_daylight_saving_changes() {
        for (schedule, start, expected) in [
            (
                "30 2 * * *",
                "2027-03-27 00:00",
                ["03-27 02:30 +01:00", "03-28 03:00 +02:00", "03-29 02:30 +02:00"],
            ),
            (
                "30 2 * * *",
                "2027-10-30 00:00",
                ["10-30 02:30 +02:00", "10-31 02:30 +02:00", "11-01 02:30 +01:00"],
            ),
            (
                "30 2,14 * * *",
                "2027-10-30 23:00",
                ["10-31 02:30 +02:00", "10-31 14:30 +01:00", "11-01 02:30 +01:00"],
            ),
            (
                "30 * * * *",
                "2027-03-28 00:00",
                ["03-28 01:30 +01:00", "03-28 03:30 +02:00", "03-28 04:30 +02:00"],
            ),
            (
                "30 * * * *",
                "2027-10-31 00:00",
                ["10-31 02:30 +02:00", "10-31 02:30 +01:00", "10-31 03:30 +01:00"],
            ),
        ] {
            let expected = expected.map(|run| format!("2027-{run}"));
            let mut queue = queue_in("Europe/Berlin", schedule, start);
            let predicted = status(&queue, start);
            assert_eq!(
                (predicted.last_run, predicted.next_runs),
                (None, expected.to_vec()),
                "{schedule}"
            );
            let mut runs = Vec::new();
            for now in (minute(start)..).step_by(10).take(3 * 24 * 6).map(text) {
                if runs.len() < NEXT_RUNS && !turns(&mut queue, &[&now]).is_empty() {
                    runs.extend(status(&queue, &now).last_run);
                }
            }
            assert_eq!(runs, expected, "{schedule}");
        }
    }

    #[test]
    fn a_schedule_in_an_unknown_zone_does_not_run() {
        let mut queue = queue_in("Mars/Olympus", "* * * * *", "2026-12-24 12:00");
        assert!(turns(&mut queue, &["2026-12-24 12:05"]).is_empty());
        assert!(status(&queue, "2026-12-24 12:05").next_runs.is_empty());
    }

    #[test]
    fn of_missed_turns_only_the_latest_comes() {
        let mut queue = queue("0 * * * *", "2026-12-24 12:30");
        let times = ["2026-12-24 12:59", "2026-12-26 07:15", "2026-12-26 07:16"];
        assert_eq!(turns(&mut queue, &times), ["2026-12-26 07:00"]);
    }

    /// Leads from `from` to `to` with data that puts the zone `hours` ahead of UTC. Returns the local times of the runs.
    fn lead(queue: &mut Queue, hours: i8, (from, to): (&str, &str)) -> Vec<String> {
        let zone = TimeZone::fixed(jiff::tz::offset(hours));
        let mut runs = Vec::new();
        for now in (minute(from)..minute(to)).step_by(10) {
            let due = turns_due_with(queue, now, |_| Some(zone.clone()));
            for part in &due {
                let Part::ScheduledInZone { local_minute, .. } = part else { panic!("{part:?}") };
                runs.push(text(*local_minute)[11..].to_owned());
            }
            apply(queue, due);
        }
        runs
    }

    #[test]
    fn each_run_happens_once_when_the_next_leader_has_other_time_zone_data() {
        let (start, end) = ("2027-01-01 00:00", "2027-01-01 20:00");
        for (schedule, expected) in [
            ("0 9 1 * *", &["09:00"][..]),
            ("0 9-11 * * *", &["09:00", "10:00", "11:00"]),
            ("0 */9 * * *", &["09:00", "18:00"]),
        ] {
            for (before, after) in [(2, 1), (1, 2)] {
                for failover in (6..12).map(|hour| format!("2027-01-01 {hour:02}:10")) {
                    let mut queue = queue_in("Europe/Berlin", schedule, start);
                    let mut runs = lead(&mut queue, before, (start, &failover));
                    runs.extend(lead(&mut queue, after, (&failover, end)));
                    assert_eq!(runs, expected, "{schedule}: {before} to {after} at {failover}");
                }
            }
        }
    }

    #[test]
    fn a_frequent_schedule_does_not_pause_for_other_time_zone_data() {
        let mut queue = queue_in("Europe/Berlin", "*/10 * * * *", "2027-01-01 00:00");
        assert_eq!(lead(&mut queue, 2, ("2027-01-01 00:10", "2027-01-01 00:20")), ["02:10"]);
        assert_eq!(lead(&mut queue, 1, ("2027-01-01 00:20", "2027-01-01 00:30")), ["01:20"]);
    }
}
