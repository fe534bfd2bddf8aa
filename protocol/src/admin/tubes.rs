//! Requests about tubes and jobs. `beanpole tube` and the console send them.
//!
//! Lists come page by page: `after` is `next` of the page before. A page may be short, or empty, while `next` says
//! that there is more, because a request looks at jobs for a bounded time.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};

use super::failed::{FailedSelection, FailureStatus};
use crate::tube_pattern::TubePattern;

/// The most tubes, jobs or workers in one reply.
pub const PAGE_MAX: usize = 100;

/// The most names in [`TubesPage::paused`].
pub const PAUSED_NAMES_MAX: usize = 10;

/// How much of each body is in a list of jobs, bytes.
pub const JOB_START_BYTES_MAX: usize = 120;

/// How much of a body is in one reply, bytes. Longer ones come in several.
pub const JOB_BODY_PIECE_BYTES_MAX: usize = 32 << 10;

/// Which tubes are told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct TubesRequest {
    /// Those that match this pattern; all if it is empty.
    pub pattern: String,
    /// The pattern also matches names in another case.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_case: bool,
    /// Their order.
    pub sort: TubeSort,
    /// `next` of the page before.
    pub after: Option<String>,
    /// The most items in this page, if less than [`PAGE_MAX`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<NonZeroUsize>,
    /// How pools are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pools: Option<PoolView>,
}

/// How a list shows pools. Without one, every tube is listed with its own jobs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PoolView {
    /// A pool that matches the pattern replaces its tubes, and has their sums, as in `stats-tube`. A tube that is
    /// requested by name is listed even after it was dropped, as long as its activity is recorded.
    Folded,
    /// Only the tubes of this pool are listed, without its own.
    TubesOf(String),
}

/// The order of tubes. All but `name` begin with the largest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TubeSort {
    /// By name.
    #[default]
    Name,
    /// By the time that the next job has waited.
    Wait,
    /// By the number of ready jobs.
    Ready,
    /// By the number of buried jobs.
    Buried,
    /// By the bytes of the jobs.
    Bytes,
}

/// Some tubes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct TubesPage {
    /// The tubes.
    pub tubes: Vec<TubeStatus>,
    /// How many tubes match in all. Only the first page counts them, the others say 0.
    pub matching: u64,
    /// Of all that match, the first that are paused, after the paused patterns. Only the first page has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paused: Vec<String>,
    /// For the next page, if there is one.
    pub next: Option<String>,
}

/// How a tube is. Times are seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[expect(missing_docs, reason = "each field is the statistic of that name")]
pub struct TubeStatus {
    pub name: String,
    pub ready: u64,
    pub reserved: u64,
    pub delayed: u64,
    pub buried: u64,
    /// The total length of the bodies of all those jobs. `None` while the member counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Jobs put into it since it exists.
    pub created: u64,
    pub deleted: u64,
    /// Connections that use it, watch it and wait for its jobs.
    pub using: u64,
    pub watching: u64,
    pub waiting: u64,
    /// How long it stays paused.
    pub pause: u64,
    /// How long the next job has waited.
    pub wait: u64,
    /// The pattern whose rules are in force, if there are any.
    pub rules: Option<String>,
    /// A `dead_letter` rule names it, so its jobs have failed and are no backlog.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dead_letter: bool,
    /// The pool that it is in. `None` for a pool's own tube.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// For a pool's own tube, the number of its other tubes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool_tubes: Option<u64>,
    /// Why its ready jobs are not delivered now, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<TubeHold>,
    /// `None` if the member has recorded no job of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activity: Option<TubeActivity>,
}

/// What holds back the ready jobs of a tube.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct TubeHold {
    /// `pause`, `max_reserved` or `rate`.
    pub rule: String,
    /// It is set on the tube's pool.
    pub is_of_pool: bool,
}

/// The work on a tube, as one member has recorded it. It outlives an empty tube.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct TubeActivity {
    /// Reserved jobs that were deleted since the record began.
    pub done: u64,
    /// Their rate in the last 30 to 60 seconds.
    pub done_per_minute: u32,
    /// From ready to reserved.
    pub wait: Option<RecentTimes>,
    /// From reserved to deleted.
    pub run: Option<RecentTimes>,
}

/// The durations of the last 5 to 10 minutes. They saturate at 49 days.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct RecentTimes {
    /// The mean.
    pub mean_ms: u32,
    /// The longest.
    pub max_ms: u32,
}

impl TubeHold {
    /// True for a pause, and false for a limit that is part of normal operation.
    pub fn is_pause(&self) -> bool {
        self.rule == "pause"
    }
}

impl fmt::Display for TubeHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_of_pool { "pool " } else { "" }, self.rule)
    }
}

impl TubeStatus {
    /// A tube that does not exist at the moment.
    pub fn empty(name: String) -> Self {
        Self { name, bytes: Some(0), ..Self::default() }
    }

    /// True for a pause until `resume`. That is stored as the longest possible one, of 136 years.
    pub fn is_paused_until_resumed(&self) -> bool {
        self.pause > u64::from(u32::MAX / 2)
    }

    /// How many jobs it has in these states.
    pub fn jobs(&self, states: &[JobState]) -> u64 {
        let count = |state: &JobState| match state {
            JobState::Ready => self.ready,
            JobState::Reserved => self.reserved,
            JobState::Delayed => self.delayed,
            JobState::Buried => self.buried,
        };
        states.iter().map(count).sum()
    }
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "each variant is the state of that name")]
pub enum JobState {
    Ready,
    Reserved,
    Delayed,
    Buried,
}

impl JobState {
    /// Its name in JSON, in cursors and in the reply to `stats-job`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Reserved => "reserved",
            Self::Delayed => "delayed",
            Self::Buried => "buried",
        }
    }
}

/// Which jobs are meant: those for which all of it is true.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct JobSelection {
    /// The pattern of their tubes; all tubes if it is empty.
    pub tubes: String,
    /// Their states; all if it is empty.
    pub states: Vec<JobState>,
    /// Their ids; all if it is empty. At most [`PAGE_MAX`].
    pub ids: Vec<u64>,
    /// They were put at least so many seconds ago.
    pub older_than: Option<u64>,
    /// Their bodies contain this text.
    pub contains: Option<String>,
    /// That text may be in another case.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_case: bool,
    /// They have failed in this way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<FailedSelection>,
}

/// Which jobs are told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct JobsRequest {
    /// The jobs.
    pub selection: JobSelection,
    /// Their order.
    pub sort: JobSort,
    /// `next` of the page before.
    pub after: Option<String>,
    /// The most items in this page, if less than [`PAGE_MAX`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<NonZeroUsize>,
    /// Regardless of `sort`, the latest failure comes first. A job without a failure record counts from its put. The
    /// request is refused if sorting takes more than 1.5 s.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_newest_first: bool,
}

/// The order of jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobSort {
    /// As workers get them, by tube and state.
    #[default]
    Queue,
    /// By id.
    Id,
    /// The oldest first.
    Age,
    /// By priority, the most urgent first.
    Priority,
}

/// Some jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct JobsPage {
    /// The jobs.
    pub jobs: Vec<JobStatus>,
    /// How many jobs were looked at for this page.
    pub looked_at: u64,
    /// For the next page, if there may be one.
    pub next: Option<String>,
}

/// How a job is. Times are seconds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[expect(missing_docs, reason = "the other fields are those of `stats-job`")]
pub struct JobStatus {
    pub id: u64,
    pub tube: String,
    pub state: JobState,
    pub priority: u32,
    pub age: u64,
    pub delay: u32,
    pub ttr: u32,
    pub time_left: u64,
    pub reserves: u32,
    pub timeouts: u32,
    pub releases: u32,
    pub buries: u32,
    pub kicks: u32,
    /// The length of the body, bytes.
    pub bytes: u64,
    /// How the body begins, at most [`JOB_START_BYTES_MAX`].
    pub start: JobBody,
    /// Why it counts as failed, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailureStatus>,
    /// The class that a Laravel, Symfony or Backburner body names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The first arguments in such a body, as one line for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// Where the body contains [`JobSelection::contains`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<BodyMatch>,
}

/// The first occurrence of a text in a body.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct BodyMatch {
    /// The position of the excerpt in the body, bytes.
    pub offset: u64,
    /// The occurrence with its context, at most [`JOB_START_BYTES_MAX`].
    pub excerpt: JobBody,
    /// The text as the excerpt spells it, if that is in another case or escaped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub escaped: Option<String>,
}

/// Bytes of a body. JSON has them as base64, and logs their number.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct JobBody(pub Vec<u8>);

impl fmt::Debug for JobBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl TryFrom<String> for JobBody {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        BASE64_STANDARD.decode(text).map(Self)
    }
}

impl From<JobBody> for String {
    fn from(body: JobBody) -> Self {
        BASE64_STANDARD.encode(body.0)
    }
}

/// Which job is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct JobRequest {
    /// Its id.
    pub id: u64,
    /// From which byte of the body on.
    #[serde(default)]
    pub offset: u64,
}

/// Everything of a job.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct JobDetails {
    /// How it is.
    pub job: JobStatus,
    /// Who has reserved it: member and connection, as [`WorkerStatus::name`].
    pub holder: Option<String>,
    /// Its TTR has ended, and the rule `overrun` leaves it with its holder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overdue: bool,
    /// Its body from the offset on, at most [`JOB_BODY_PIECE_BYTES_MAX`].
    pub body: JobBody,
}

/// The rules for the tubes that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct PatternRules {
    /// The pattern.
    pub pattern: String,
    /// The values by their keys, as people type them.
    pub values: BTreeMap<String, String>,
    /// Always true: its tubes also get rules from less specific patterns. Commands of 0.7.0 read this field.
    #[serde(default)]
    pub inherits: bool,
}

impl PatternRules {
    /// Whether a tube matches.
    pub fn matches(&self, tube: &str) -> bool {
        TubePattern::new(&self.pattern).is_ok_and(|pattern| pattern.matches(tube))
    }
}

/// The runs of a schedule. They are local times with their offsets, such as `2027-01-04 03:30 +01:00`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ScheduleStatus {
    /// The tube.
    pub tube: String,
    /// The name of the time zone.
    pub zone: String,
    /// The last run that has put a job, if one is recorded.
    pub last_run: Option<String>,
    /// The next three runs. Empty if the member that answers does not know the zone.
    pub next_runs: Vec<String>,
    /// The time until the first of them, seconds.
    pub next_in: Option<u64>,
}

/// A change of the rules for one pattern.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct RulesChange {
    /// The pattern.
    pub pattern: String,
    /// The new values by their keys. An empty value removes a rule.
    pub values: BTreeMap<String, String>,
}

/// Connections that reserve jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct WorkersPage {
    /// Those that hold jobs for the longest time first.
    pub workers: Vec<WorkerStatus>,
    /// How many more there are.
    pub left_out: u64,
}

/// A connection that has reserved a job. Times are seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct WorkerStatus {
    /// Its member and number, and its address if that is known.
    pub name: String,
    /// The name of its token, or of its agent's token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Whether it waits for a job.
    pub is_waiting: bool,
    /// Tubes that it watches, at most ten.
    pub tubes: Vec<String>,
    /// Jobs that it holds, at most ten.
    pub held: Vec<HeldJob>,
    /// How many it holds in all.
    pub held_count: u64,
    /// For how long it has held the oldest of the listed jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_for: Option<u64>,
    /// The ids of the listed jobs that it holds beyond their TTR, under the rule `overrun`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overdue: Vec<u64>,
}

/// A job that a worker holds. Times are seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct HeldJob {
    /// Its id.
    pub id: u64,
    /// Its tube.
    pub tube: String,
    /// Until its TTR has run out.
    pub time_left: u64,
}
