//! The answers about tubes and jobs as text. What users have written is escaped.

use beanpole_protocol::admin::{
    FailedGroup, FailedSummary, FailureStatus, HeldJob, JobDetails, JobStatus, PatternRules, Reply,
    ScheduleStatus, TubeStatus, WorkerStatus, WorkersPage,
};
use beanpole_protocol::{TubePattern, rule_name};

use super::body;
use crate::commands::answer::table;
use beanpole_admin::inheritance::SourcedRule;
use beanpole_admin::table::{aligned, shown, span, word};
use beanpole_admin::text::{escaped, is_safe};

/// Stands for a missing value.
const NONE: &str = "-";

/// How much of a body is in a row, characters.
const BODY_START_MAX: usize = 60;

/// An answer as text, without a newline at its end.
pub(super) fn text(reply: &Reply) -> String {
    match reply {
        Reply::Tubes(page) => table(
            [
                "TUBE", "READY", "RESERVED", "DELAYED", "BURIED", "WATCHING", "WAIT", "PAUSE",
                "RULES", "POOL", "HELD", "BYTES",
            ],
            page.tubes.iter().map(tube),
        ),
        Reply::Jobs(page) => table(
            [
                "ID", "TUBE", "STATE", "PRIORITY", "AGE", "LEFT", "RESERVES", "TIMEOUTS", "BYTES",
                "BODY",
            ],
            page.jobs.iter().map(job),
        ),
        Reply::Job(details) => format!("{}\n\n{}", facts(details), body::shown(&details.body.0)),
        Reply::Failed(summary) => failed_groups(summary),
        Reply::Finished(page) => super::finished::table(page),
        Reply::Workers(page) => workers(page),
        Reply::Inserted { id } => format!("inserted: {id}"),
        Reply::Rules { rules } => {
            table(["PATTERN", "RULE", "VALUE"], rules.iter().flat_map(rules_of))
        }
        other => shown(other),
    }
}

/// The rules for a pattern or a tube as text.
pub(super) fn rules(of: &TubePattern, rules: &[SourcedRule]) -> String {
    let mut rules: Vec<_> = rules.iter().collect();
    rules.sort_by_key(|rule| rule_name(rule.key));
    let row = |rule: &&SourcedRule| {
        let value = user_text(&rule.value) + if rule.is_implied { " (implied)" } else { "" };
        [user_text(&rule.pattern), rule_name(rule.key).to_owned(), value]
    };
    let rows = table(["PATTERN", "RULE", "VALUE"], rules.iter().map(row));
    match (of.name(), rules.is_empty()) {
        (None, true) => format!("no rules are set for {of}"),
        (None, false) => rows,
        (Some(tube), true) => format!("no rules apply to {tube}"),
        (Some(tube), false) => format!("effective rules for {tube}\n{rows}"),
    }
}

/// Says which rules of another pattern no longer apply to the tubes of `new`.
pub(super) fn dropped(new: &TubePattern, rules: &PatternRules) -> String {
    let values = listed(
        rules.values.iter().map(|(key, value)| user_text(&format!("{}={value}", rule_name(key)))),
        "",
    );
    let is_parent = TubePattern::new(&rules.pattern).is_ok_and(|other| other.covers(new));
    let tubes = if is_parent { new.to_string() } else { format!("tubes that also match {new}") };
    format!(
        "warning: these rules of {} no longer apply to {tubes}: {values}. Set them again if you need them",
        user_text(&rules.pattern)
    )
}

/// The next runs of a schedule.
pub(super) fn next_runs(ScheduleStatus { tube, zone, next_runs, .. }: &ScheduleStatus) -> String {
    user_text(&match next_runs.is_empty() {
        true => {
            format!("next runs of {tube}: unknown, because this member lacks the time zone {zone}")
        }
        false => format!("next runs of {tube} ({zone}): {}", next_runs.join(", ")),
    })
}

/// Jobs with their failures.
pub(super) fn failed_jobs(jobs: &[JobStatus]) -> String {
    let row = |job: &JobStatus| {
        let [origin, reason, ago, attempts, worker] = failure(job.failure.as_ref()?);
        let what = job.class.as_deref().map_or_else(|| body_start(job), user_text);
        Some([
            job.id.to_string(),
            origin,
            reason,
            ago,
            attempts,
            worker,
            user_text(&job.tube),
            word(&job.state),
            what,
        ])
    };
    table(
        ["ID", "ORIGIN", "REASON", "AGO", "ATTEMPTS", "WORKER", "TUBE", "STATE", "JOB"],
        jobs.iter().filter_map(row),
    )
}

fn failed_groups(summary: &FailedSummary) -> String {
    let row = |group: &FailedGroup| {
        [
            user_text(group.origin_text()),
            group.reason.name().to_owned(),
            user_text(&group.tube),
            group.jobs.to_string(),
        ]
    };
    let text = table(["ORIGIN", "REASON", "TUBE", "JOBS"], summary.groups.iter().map(row));
    match summary.left_out {
        0 => text,
        more => format!("{text}\nand {more} more groups, {} jobs in all", summary.jobs),
    }
}

/// Origin, reason, time, attempts and worker.
fn failure(failure: &FailureStatus) -> [String; 5] {
    [
        user_text(failure.origin.as_deref().unwrap_or("unknown")),
        failure.reason.name().to_owned(),
        optional(failure.seconds_ago.map(span)),
        optional(failure.attempts.map(|attempts| attempts.to_string())),
        optional(failure.worker()),
    ]
}

fn optional(text: Option<String>) -> String {
    text.as_deref().map_or_else(|| NONE.to_owned(), user_text)
}

fn tube(tube: &TubeStatus) -> [String; 12] {
    [
        user_text(&tube.name),
        tube.ready.to_string(),
        tube.reserved.to_string(),
        tube.delayed.to_string(),
        tube.buried.to_string(),
        tube.watching.to_string(),
        if tube.ready == 0 { NONE.to_owned() } else { span(tube.wait) },
        match tube.pause {
            0 => NONE.to_owned(),
            _ if tube.is_paused_until_resumed() => "until resumed".to_owned(),
            seconds => span(seconds),
        },
        optional(tube.rules.clone()),
        optional(tube.pool_tubes.map(|_| tube.name.clone()).or_else(|| tube.pool.clone())),
        optional(tube.held.as_ref().map(ToString::to_string)),
        optional(tube.bytes.map(|bytes| bytes.to_string())),
    ]
}

/// The beginning of a body, or the part that a search has found.
fn body_start(job: &JobStatus) -> String {
    let (offset, bytes) =
        job.found.as_ref().map_or((0, &job.start.0), |it| (it.offset, &it.excerpt.0));
    let start = String::from_utf8_lossy(bytes);
    let mut body = start.chars().take(BODY_START_MAX).collect::<String>();
    if body.len() < start.len() || offset + (bytes.len() as u64) < job.bytes {
        body.push_str("..");
    }
    user_text(&if offset > 0 { format!("..{body}") } else { body })
}

fn job(job: &JobStatus) -> [String; 10] {
    [
        job.id.to_string(),
        user_text(&job.tube),
        word(&job.state),
        job.priority.to_string(),
        span(job.age),
        if job.time_left == 0 { NONE.to_owned() } else { span(job.time_left) },
        job.reserves.to_string(),
        job.timeouts.to_string(),
        job.bytes.to_string(),
        body_start(job),
    ]
}

/// Everything of a job but its body.
fn facts(JobDetails { job, holder, is_overdue, .. }: &JobDetails) -> String {
    let facts = [
        ("id", job.id.to_string()),
        ("tube", user_text(&job.tube)),
        ("state", word(&job.state)),
        ("reserved by", optional(holder.clone())),
        ("priority", job.priority.to_string()),
        ("age", span(job.age)),
        ("delay", format!("{} s", job.delay)),
        ("ttr", format!("{} s", job.ttr)),
        ("time left", format!("{} s{}", job.time_left, if *is_overdue { ", overdue" } else { "" })),
        ("reserves", job.reserves.to_string()),
        ("timeouts", job.timeouts.to_string()),
        ("releases", job.releases.to_string()),
        ("buries", job.buries.to_string()),
        ("kicks", job.kicks.to_string()),
        ("bytes", job.bytes.to_string()),
    ];
    let class = job.class.as_deref().map(|class| ("class", user_text(class)));
    let arguments = job.arguments.as_deref().map(|line| ("arguments", user_text(line)));
    let names = ["origin", "failure", "failed ago", "attempts", "last worker"];
    let failure = job.failure.iter().flat_map(|it| names.into_iter().zip(failure(it)));
    let facts = facts.into_iter().chain(class).chain(arguments).chain(failure);
    aligned(&facts.map(|(name, value)| [name.to_owned(), value]).collect::<Vec<_>>())
}

fn workers(WorkersPage { workers, left_out }: &WorkersPage) -> String {
    let row = |worker: &WorkerStatus| {
        let held = |HeldJob { id, tube, time_left }: &HeldJob| match worker.overdue.contains(id) {
            true => format!("{id} ({}, overdue)", user_text(tube)),
            false => format!("{id} ({}, {} left)", user_text(tube), span(*time_left)),
        };
        [
            user_text(&match &worker.token {
                Some(token) => format!("{} as {token}", worker.name),
                None => worker.name.clone(),
            }),
            if worker.is_waiting { "waiting" } else { "working" }.to_owned(),
            listed(worker.tubes.iter().map(|tube| user_text(tube)), ""),
            worker.held_count.to_string(),
            optional(worker.held_for.map(span)),
            listed(
                worker.held.iter().map(held),
                if worker.held_count > worker.held.len() as u64 { ", .." } else { "" },
            ),
        ]
    };
    let headings = ["WORKER", "STATE", "WATCHES", "HOLDS", "HELD FOR", "JOBS"];
    let mut text = table(headings, workers.iter().map(row));
    if *left_out > 0 {
        text.push_str(&format!("\nand {left_out} more"));
    }
    text
}

fn listed(items: impl Iterator<Item = String>, more: &str) -> String {
    let items: Vec<_> = items.collect();
    if items.is_empty() { NONE.to_owned() } else { items.join(", ") + more }
}

fn rules_of(rules: &PatternRules) -> impl Iterator<Item = [String; 3]> {
    let row = |(key, value): (&String, &String)| {
        [user_text(&rules.pattern), user_text(rule_name(key)), user_text(value)]
    };
    rules.values.iter().map(row)
}

/// Text from users in a cell.
fn user_text(text: &str) -> String {
    escaped(text, is_safe)
}
