//! Rules of tubes: what an operator wants the server to do with the jobs of a tube by itself.
//!
//! People and JSON write a rule as `KEY=VALUE`, the log has it as a [`TubeRule`].

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::duration::{DurationError, format_seconds, parse_seconds};
use crate::rate::{RATE_COUNT_MAX, Rate};
use crate::tube_name::{InvalidTubeName, TubeName};

/// A connection that watches only this tube moves jobs between servers. Its reservations are neither attempts nor failures,
/// `rate` and `coalesce` do not apply to it, and its `stats-tube` does not add up a pool.
pub const MOVER_TUBE: &str = "beanpole-move";

/// The value that exempts tubes from a rule.
pub const OFF: &str = "off";

/// The first level of a cluster at which rules are inherited, and can be [`OFF`].
pub const INHERITANCE_LEVEL: u32 = 7;

/// The priority of jobs that a schedule puts: the first that is not urgent.
pub const SCHEDULED_PRIORITY: u32 = 1024;

/// The TTR of such jobs without `schedule_ttr`, seconds.
pub const SCHEDULED_TTR_DEFAULT: u32 = 60;

/// The longest `schedule_zone`, bytes.
const ZONE_BYTES_MAX: usize = 64;

/// The most delays in `retry_delays` and `backoff`.
const RETRY_DELAYS_MAX: usize = 16;

/// The longest `schedule_body`, bytes.
const SCHEDULE_BODY_BYTES_MAX: usize = 4096;

/// The largest number in a rule: programs that read JSON numbers as doubles get it exactly.
const COUNT_MAX: u64 = 1_000_000_000_000_000;

/// The largest `weight`. Other tubes of the pool can wait for so many of the tube's jobs.
const WEIGHT_MAX: u32 = 1000;

/// The largest `max_failures` and `max_deliveries`.
const FAILURES_MAX: u32 = 1_000_000;

/// Derives [`TubeRule`] and the accessors of [`TubeRules`] from the table below.
macro_rules! tube_rules {
    ($($(#[$doc:meta])* $key:ident: $rule:ident($value:ty), level $level:literal, $read:expr, $write:expr $(, then $off:ident)?;)*) => {
        /// Which rule is meant, whatever its value is.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum RuleKey {
            $(#[doc = concat!("See [`TubeRule::", stringify!($rule), "`].")] $rule,)*
        }

        impl RuleKey {
            /// All of them, in order.
            pub const ALL: &'static [Self] = &[$(Self::$rule),*];
        }

        /// One rule. Times are seconds.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum TubeRule {
            $($(#[$doc])* $rule($value), $(#[doc = "The tubes are exempt from a rule."] $off(RuleKey),)?)*
        }

        impl TubeRule {
            /// The keys of all rules, as JSON has them.
            pub const KEYS: &'static [&'static str] = &[$(stringify!($key)),*];

            /// Reads a rule as it was typed.
            ///
            /// # Errors
            ///
            /// [`RuleError`].
            pub fn read(key: &str, value: &str) -> Result<Self, RuleError> {
                match known_key(key)? {
                    $(key @ stringify!($key) => match RuleKey::$rule.is_turned_off_by(value) {
                        true => Ok(Self::Off(RuleKey::$rule)),
                        false => $read(key, value).map(Self::$rule),
                    },)*
                    key => unreachable!("{key} is known, so it is in the table"),
                }
            }

            /// Its value, as [`read`](Self::read) takes it.
            pub fn value(&self) -> String {
                match self { $(Self::$rule(value) => $write(value),)* Self::Off(_) => OFF.to_owned() }
            }

            /// The first level of a cluster at which all members know the rule.
            pub fn level(&self) -> u32 {
                match self { $(Self::$rule(_) => $level,)* Self::Off(_) => INHERITANCE_LEVEL }
            }

            pub(crate) fn place(&self) -> RuleKey {
                match self { $(Self::$rule(_) => RuleKey::$rule,)* Self::Off(key) => *key }
            }
        }

        impl TubeRules {
            $(#[doc = concat!("See [`TubeRule::", stringify!($rule), "`].")]
            pub fn $key(&self) -> Option<&$value> {
                self.0.iter().find_map(|rule| match rule {
                    TubeRule::$rule(value) => Some(value),
                    _ => None,
                })
            })*
        }
    };
}

// A row has the key, the variant, the level, and the functions that read and write the value.
// The log has rules by position, so a new row goes at the end, and `then` gives `Off` its position.
tube_rules! {
    /// After so many failures, a job goes where `failed_to` says.
    max_failures: MaxFailures(u32), level 2, positive::<FAILURES_MAX>, ToString::to_string;
    /// The tube for jobs that have failed or expired; without it they are buried.
    failed_to: FailedTo(TubeName), level 2, tube, ToString::to_string;
    /// How long a job is delayed after its first timeout, its second, and so on; the last one repeats.
    retry_delays: RetryDelays(Vec<u32>), level 2, delays, delays_text;
    /// A ready job that is older goes where `failed_to` says.
    expire: Expire(u32), level 2, seconds, seconds_text;
    /// With so many jobs in the tube, puts are refused.
    max_jobs: MaxJobs(u64), level 2, at_least::<0>, ToString::to_string;
    /// With so many reserved jobs of the tube, workers wait.
    max_reserved: MaxReserved(u64), level 2, at_least::<1>, ToString::to_string;
    /// When a job is put, as five fields of cron.
    schedule: Schedule(String), level 2, schedule, ToString::to_string;
    /// The body of that job.
    schedule_body: ScheduleBody(String), level 2, body, ToString::to_string;
    /// Its time to run.
    schedule_ttr: ScheduleTtr(u32), level 2, seconds, seconds_text;
    /// As `RetryDelays`, but also after a worker has disconnected.
    backoff: Backoff(Vec<u32>), level 3, delays, delays_text;
    /// The IANA time zone of the schedule; UTC without it.
    schedule_zone: ScheduleZone(String), level 3, zone, ToString::to_string;
    /// Whoever watches this tube also gets the jobs.
    pool: Pool(TubeName), level 4, tube, ToString::to_string;
    /// The tube's share of its pool; 1 without it.
    weight: Weight(u32), level 4, positive::<WEIGHT_MAX>, ToString::to_string;
    /// The limit on deliveries.
    rate: Rate(Rate), level 4, rate, ToString::to_string;
    /// How many deliveries `rate` allows at once.
    burst: Burst(u32), level 4, positive::<RATE_COUNT_MAX>, ToString::to_string;
    /// A put creates no job if another one would run no later.
    coalesce: Coalesce(bool), level 4, switch, ToString::to_string;
    /// Each delay after a failure is longer by up to this percentage.
    jitter: Jitter(u32), level 4, percentage, percentage_text;
    /// How long a job stays with its worker after its TTR has ended.
    overrun: Overrun(u32), level 6, seconds, seconds_text;
    /// What the pool of this name divides among its tubes. Without it, deliveries before level 7, and then workers.
    share: Share(Share), level 6, share, ToString::to_string, then Off;
    /// A job that comes back from so many deliveries, in whatever way, goes where `failed_to` says.
    max_deliveries: MaxDeliveries(u32), level 7, positive::<FAILURES_MAX>, ToString::to_string;
}

impl RuleKey {
    fn is_turned_off_by(self, typed: &str) -> bool {
        match self {
            // For these, `off` is an ordinary value.
            Self::Coalesce | Self::ScheduleBody => false,
            // Only one name is lost to tubes.
            Self::FailedTo | Self::Pool => typed.trim() == OFF,
            _ => typed.trim().eq_ignore_ascii_case(OFF),
        }
    }
}

/// What a pool divides among its tubes, in proportion to their weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Share {
    /// The tubes take turns, however long their jobs run.
    Deliveries,
    /// The tube that has had the least of the workers' time goes next; before level 7, that with the fewest reserved jobs.
    Workers,
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deliveries => "deliveries",
            Self::Workers => "workers",
        })
    }
}

/// The shorthands of cron. They are expanded when parsed, so that a stored schedule always has five fields.
const SCHEDULE_SHORTHANDS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// Why a rule is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// There is no such key.
    #[error("unknown rule `{0}`: expected {keys}", keys = rule_names())]
    Key(String),
    /// The value is out of range, or lacks the form that its key requires.
    #[error("invalid {key} `{value}`: expected {expected}")]
    Value {
        /// The key.
        key: &'static str,
        /// What would be valid.
        expected: String,
        /// What was typed.
        value: String,
    },
    /// The value is not a duration.
    #[error("invalid {key} `{value}`: {cause}")]
    Duration {
        /// The key.
        key: &'static str,
        /// What was typed.
        value: String,
        /// What is wrong with it.
        cause: DurationError,
    },
    /// The duration for this key is zero.
    #[error(
        "invalid {0}: the minimum duration is 1s; `{0}=` removes the rule, and `{0}=off` exempts a tube"
    )]
    Zero(&'static str),
    /// There are too many delays.
    #[error("invalid {0}: expected at most {RETRY_DELAYS_MAX} durations")]
    Delays(&'static str),
    /// The value cannot be the name of a time zone.
    #[error("invalid schedule_zone `{0}`: expected an IANA time zone such as Europe/Berlin")]
    Zone(String),
    /// The value is not a tube.
    #[error("{0}")]
    Tube(#[from] InvalidTubeName),
    /// The value is not a schedule.
    #[error(
        "invalid cron expression `{0}`: expected five fields (minute, hour, day, month, weekday) such as \
         `30 3 * * 1`, or @hourly, @daily, @weekly, @monthly or @yearly"
    )]
    Schedule(String),
    /// The body is too long.
    #[error("invalid schedule_body: expected at most {SCHEDULE_BODY_BYTES_MAX} bytes")]
    Body,
}

impl TubeRule {
    /// Its key.
    pub fn key(&self) -> &'static str {
        Self::KEYS[self.place() as usize]
    }

    /// Whether it exempts tubes from the rule with its key.
    pub fn is_off(&self) -> bool {
        matches!(self, Self::Off(_))
    }
}

/// As it is typed.
impl fmt::Display for TubeRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key(), self.value())
    }
}

/// The rules for one pattern of tubes, at most one for each key, in the order of the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TubeRules(Vec<TubeRule>);

impl TubeRules {
    /// Adds a rule in the place of the one with the same key.
    pub fn set(&mut self, rule: TubeRule) {
        match self.0.binary_search_by_key(&rule.place(), TubeRule::place) {
            Ok(at) => self.0[at] = rule,
            Err(at) => self.0.insert(at, rule),
        }
    }

    /// Changes the rules as `KEY=VALUE` was typed: an empty value removes the rule.
    ///
    /// # Errors
    ///
    /// [`RuleError`].
    pub fn change(&mut self, key: &str, value: &str) -> Result<(), RuleError> {
        if value.trim().is_empty() {
            let key = known_key(key)?;
            self.0.retain(|rule| rule.key() != key);
        } else {
            self.set(TubeRule::read(key, value)?);
        }
        Ok(())
    }

    /// The rules.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &TubeRule> {
        self.0.iter()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Of several rules with the same key, the last one counts.
impl FromIterator<TubeRule> for TubeRules {
    fn from_iter<I: IntoIterator<Item = TubeRule>>(all: I) -> Self {
        let mut rules = Self::default();
        all.into_iter().for_each(|rule| rules.set(rule));
        rules
    }
}

/// Validates a change of one rule, and returns its key and value in the form that every release accepts.
/// Requests must use this form: the leader parses them, and it may run an older release.
///
/// # Errors
///
/// [`RuleError`].
pub fn canonical_rule(key: &str, value: &str) -> Result<(&'static str, String), RuleError> {
    if value.trim().is_empty() {
        return Ok((known_key(key)?, String::new()));
    }
    TubeRule::read(key, value).map(|rule| (rule.key(), rule.value()))
}

/// The key of a rule as JSON has it. Accepts dashes, upper case, and `dead_letter` for `failed_to`.
///
/// # Errors
///
/// [`RuleError::Key`].
pub fn known_key(typed: &str) -> Result<&'static str, RuleError> {
    let key = typed.trim().to_ascii_lowercase().replace('-', "_");
    let key = if key == "dead_letter" { "failed_to" } else { &key };
    let known = TubeRule::KEYS.iter().copied().find(|known| *known == key);
    known.ok_or_else(|| RuleError::Key(typed.to_owned()))
}

/// The documented name of a rule whose key in JSON is `key`.
pub fn rule_name(key: &str) -> &str {
    if key == "failed_to" { "dead_letter" } else { key }
}

/// Whether a canonical key and value exempt tubes from a rule.
pub fn is_off(key: &str, value: &str) -> bool {
    value == OFF && TubeRule::read(key, value).is_ok_and(|rule| rule.is_off())
}

fn rule_names() -> String {
    TubeRule::KEYS.iter().map(|key| rule_name(key)).collect::<Vec<_>>().join(", ")
}

fn invalid(key: &'static str, typed: &str, expected: &str) -> RuleError {
    RuleError::Value { key, expected: expected.to_owned(), value: typed.trim().to_owned() }
}

fn count(key: &'static str, typed: &str, least: u64, most: u64) -> Result<u64, RuleError> {
    let typed = typed.trim();
    let is_number = !typed.is_empty() && typed.bytes().all(|byte| byte.is_ascii_digit());
    let number = typed.parse().ok().filter(|number| is_number && (least..=most).contains(number));
    number.ok_or_else(|| invalid(key, typed, &format!("a whole number from {least} to {most}")))
}

fn at_least<const LEAST: u64>(key: &'static str, typed: &str) -> Result<u64, RuleError> {
    count(key, typed, LEAST, COUNT_MAX)
}

fn positive<const MOST: u32>(key: &'static str, typed: &str) -> Result<u32, RuleError> {
    Ok(u32::try_from(count(key, typed, 1, MOST.into())?).expect("it is in range"))
}

/// The sign is required: a bare number could be meant as seconds or as a factor.
fn percentage(key: &'static str, typed: &str) -> Result<u32, RuleError> {
    let percent = typed.trim().strip_suffix('%').and_then(|number| number.trim().parse().ok());
    percent
        .filter(|percent| (1..=100).contains(percent))
        .ok_or_else(|| invalid(key, typed, "a percentage from 1% to 100%"))
}

fn percentage_text(percent: &u32) -> String {
    format!("{percent}%")
}

fn switch(key: &'static str, typed: &str) -> Result<bool, RuleError> {
    match typed.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(invalid(key, typed, "true or false")),
    }
}

fn share(key: &'static str, typed: &str) -> Result<Share, RuleError> {
    match typed.trim().to_ascii_lowercase().as_str() {
        "deliveries" => Ok(Share::Deliveries),
        "workers" => Ok(Share::Workers),
        _ => Err(invalid(key, typed, "workers or deliveries")),
    }
}

fn rate(key: &'static str, typed: &str) -> Result<Rate, RuleError> {
    let expected = format!(
        "1 to {RATE_COUNT_MAX} jobs per period of up to a day, such as 100/s, 30/m or 500/h"
    );
    Rate::read(typed.trim()).ok_or_else(|| invalid(key, typed, &expected))
}

fn tube(_key: &str, typed: &str) -> Result<TubeName, RuleError> {
    Ok(TubeName::new(typed.trim().as_bytes())?)
}

/// Unlike other values, a body keeps the spaces around it.
fn body(_key: &str, typed: &str) -> Result<String, RuleError> {
    if typed.len() > SCHEDULE_BODY_BYTES_MAX { Err(RuleError::Body) } else { Ok(typed.to_owned()) }
}

fn seconds(key: &'static str, typed: &str) -> Result<u32, RuleError> {
    match parse_seconds(typed) {
        Ok(0) => Err(RuleError::Zero(key)),
        Ok(seconds) => Ok(seconds),
        Err(cause) => Err(RuleError::Duration { key, value: typed.trim().to_owned(), cause }),
    }
}

fn seconds_text(seconds: &u32) -> String {
    format_seconds(*seconds)
}

fn delays(key: &'static str, typed: &str) -> Result<Vec<u32>, RuleError> {
    let delays: Vec<u32> =
        typed.split(',').map(|one| seconds(key, one)).collect::<Result<_, _>>()?;
    if delays.len() > RETRY_DELAYS_MAX { Err(RuleError::Delays(key)) } else { Ok(delays) }
}

fn delays_text(delays: &[u32]) -> String {
    delays.iter().map(seconds_text).collect::<Vec<_>>().join(",")
}

/// Checks only the form of the name. The leader looks it up.
fn zone(_key: &str, typed: &str) -> Result<String, RuleError> {
    let typed = typed.trim();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(&byte);
    match typed.len() <= ZONE_BYTES_MAX && typed.bytes().all(is_allowed) {
        true => Ok(typed.to_owned()),
        false => Err(RuleError::Zone(typed.to_owned())),
    }
}

fn schedule(_key: &str, typed: &str) -> Result<String, RuleError> {
    let typed = typed.trim();
    let shorthand = SCHEDULE_SHORTHANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(typed));
    let fields: Vec<_> = shorthand.map_or(typed, |(_, fields)| fields).split_whitespace().collect();
    match fields.len() {
        5 => Ok(fields.join(" ")),
        _ => Err(RuleError::Schedule(typed.to_owned())),
    }
}

#[cfg(test)]
mod tests;
