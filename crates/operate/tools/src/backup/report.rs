//! The report of a recovery: each way in which the new queue can differ from the damaged one.

use beanpole_admin::table::utc;
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::{OpenError, Salvage, Salvaged};
use beanpole_queue::{Doubts, LogicalTime};
use beanpole_wal::error::{Part, StorageError};

/// The most ids in one list.
const NAMED_MAX: usize = 100;

pub(super) fn report(salvage: &Salvage, salvaged: &Salvaged<'_>, anchor: &Anchor) -> String {
    let is_log_cut = salvage.until.is_some() || salvage.damage().iter().any(is_of_log);
    // The period in which outcomes are unknown.
    let since = match (salvaged.certain_to, &salvaged.note) {
        (None, _) => Some("since the older checkpoint".to_owned()),
        _ if !is_log_cut => None,
        (Some(time), Some(_)) => Some(format!("after {} UTC", utc(wall_time_ms(time, anchor)))),
        (Some(_), None) => Some("after the last checkpoint".to_owned()),
    };
    let since = since.as_deref();
    [
        section("Damaged", salvage.damage().iter().map(ToString::to_string).collect(), "nothing"),
        section("Missing", missing(salvaged, since), "nothing"),
        section("Deleted jobs that may return", returning(salvaged, since), "none"),
        section("Changes that may be lost", lost_changes(salvage.until, since), "none"),
    ]
    .join("\n")
}

/// A logical time as milliseconds since 1970.
pub(super) fn wall_time_ms(time: LogicalTime, anchor: &Anchor) -> u64 {
    anchor.wall_nanos.saturating_add(time.0).saturating_sub(anchor.logical.0) / 1_000_000
}

fn is_of_log(damage: &OpenError) -> bool {
    match damage {
        OpenError::Storage(StorageError { part: Part::Log, .. }) | OpenError::Gap { .. } => true,
        OpenError::Missing(path) => path.ends_with("wal"),
        _ => false,
    }
}

fn missing(salvaged: &Salvaged<'_>, since: Option<&str>) -> Vec<String> {
    let Salvaged { lost, unnamed, doubts, .. } = salvaged;
    let Doubts { missing_copies, missing_scheduled, .. } = doubts;
    let mut lines = nonzero([
        (
            lost.len() as u64,
            format!("jobs, {} in all: {}", lost.len(), named(lost.iter().map(|id| id.0))),
        ),
        (*unnamed, format!("up to {unnamed} jobs in run files that are missing")),
        (*missing_copies, format!("up to {missing_copies} copies made by `tube copy`")),
        (*missing_scheduled, format!("up to {missing_scheduled} jobs of scheduled runs")),
    ]);
    if salvaged.certain_to.is_none() {
        lines.push("other jobs in damaged parts".to_owned());
        lines.push("Jobs whose put is still in the log were recovered with new ids.".to_owned());
    } else {
        lines.extend(since.map(|since| format!("possibly jobs that were put {since}")));
    }
    lines
}

fn returning(salvaged: &Salvaged<'_>, since: Option<&str>) -> Vec<String> {
    let Salvaged { uncertain, doubts: Doubts { buried, limited_puts, .. }, .. } = salvaged;
    let new = format!(
        "{uncertain} recovered jobs may have been deleted, refused or sent twice. They have new ids."
    );
    let limited = format!("{limited_puts} of these may have been refused by max_jobs.");
    let kept = format!(
        "{} jobs are buried instead of deleted, because the delete may have been refused. Review them, then \
         kick or clear them: {}",
        buried.len(),
        named(buried.iter())
    );
    let deleted = since.map(|since| format!("jobs that were deleted {since}"));
    let counted = nonzero([(*uncertain, new), (*limited_puts, limited), (buried.len(), kept)]);
    deleted.into_iter().chain(counted).collect()
}

fn lost_changes(until: Option<u64>, since: Option<&str>) -> Vec<String> {
    let Some(since) = since else { return Vec::new() };
    let mut lines = vec![
        format!("bury, kick, release, move and the effects of rules {since}: jobs have their earlier state and tube"),
        "pauses, rules, limits and idempotency keys in damaged parts".to_owned(),
        "`use` in damaged parts: later puts of that client are in its previous tube, or in `default`".to_owned(),
    ];
    lines.extend(
        until.map(|index| format!("everything but puts and pauses from log entry {index} on")),
    );
    lines
}

fn section(title: &str, lines: Vec<String>, if_empty: &str) -> String {
    let text = if lines.is_empty() { if_empty.to_owned() } else { lines.join("\n  ") };
    format!("{title}:\n  {text}")
}

fn nonzero(lines: impl IntoIterator<Item = (u64, String)>) -> Vec<String> {
    lines.into_iter().filter(|(count, _)| *count > 0).map(|(_, line)| line).collect()
}

fn named(mut ids: impl Iterator<Item = u64>) -> String {
    let mut named: Vec<String> = ids.by_ref().take(NAMED_MAX).map(|id| id.to_string()).collect();
    named.extend(ids.next().map(|_| "..".to_owned()));
    named.join(", ")
}
