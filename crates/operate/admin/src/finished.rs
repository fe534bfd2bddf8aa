//! Describes the records of deleted jobs, for the command line and the console. The caller escapes the results.

use beanpole_protocol::admin::{FinishedJob, FinishedPage, Moment, TRASH_PREFIX};
use jiff::Timestamp;

use crate::table::{span, word};

/// What became of the job `id`, which is not in the queue. `page` answers a request for that id.
pub fn fate(id: u64, page: &FinishedPage) -> Vec<String> {
    if !page.jobs.is_empty() {
        return stories(page);
    }
    if let Some(highest) = page.highest_id.filter(|highest| id > *highest) {
        return vec![match highest {
            0 => format!("The id {id} was never issued: no job has been put yet."),
            _ => format!("The id {id} was never issued: the highest id so far is {highest}."),
        }];
    }
    [format!("There is no record of job {id}.")].into_iter().chain(coverage(page)).collect()
}

/// What the records of one job say, the oldest first.
pub(crate) fn stories(page: &FinishedPage) -> Vec<String> {
    page.jobs.iter().rev().flat_map(|job| story(job, page.now)).collect()
}

fn story(job: &FinishedJob, now: u64) -> Vec<String> {
    let mut times =
        Vec::from_iter((job.delay > 0).then(|| format!("a delay of {}", span(job.delay.into()))));
    times.push(format!("waiting {}", duration(job.waited_ms)));
    let (ago, by, times) =
        (span(now.saturating_sub(job.deleted_at.unix)), deleter(job), times.join(", then "));
    if job.tube.starts_with(TRASH_PREFIX) && job.replaced_by.is_none() {
        return vec![format!("Job {} was deleted from the trash {ago} ago by {by}.", job.id)];
    }
    let what = if job.to_trash { "moved to the trash" } else { "deleted" };
    let start = format!("Job {} was {what} {ago} ago by {by}, after {times}", job.id);
    let state = job.state.as_ref().map(word).unwrap_or_default();
    let mut lines = vec![match (job.ran_ms, job.attempts) {
        (Some(ran), 0) => {
            format!("{start} and being held for {} by `move`.", duration(ran))
        }
        (Some(ran), attempts) => {
            format!("{start} and running {}, at {}.", duration(ran), attempt(attempts))
        }
        (None, 0) => {
            format!("{start}. It was {state}, and no worker had reserved it in that time.")
        }
        (None, attempts) => format!("{start}. It was {state} after {}.", attempt(attempts)),
    }];
    if job.ran_ms.is_some() && job.state.is_some() {
        lines.push(format!("Its TTR had expired by then, and it was {state}."));
    }
    if job.attempts > u32::from(job.ran_ms.is_some()) {
        lines.push("The wait includes its earlier attempts.".to_owned());
    }
    if job.ran_ms.is_some() && job.attempts > 0 {
        lines.push("That does not mean that it succeeded: frameworks also delete a job after its last failure.".to_owned());
    }
    lines.extend(
        job.failure.map(|reason| format!("A tube rule had given up on it: {}.", reason.text())),
    );
    lines.extend(job.replaced_by.map(|id| format!("It was edited, and job {id} took its place.")));
    lines
}

fn attempt(number: u32) -> String {
    match number {
        1..=3 => format!("its {} attempt", ["first", "second", "third"][number as usize - 1]),
        _ => format!("attempt {number}"),
    }
}

/// Who has deleted a job.
pub fn deleter(job: &FinishedJob) -> String {
    match (job.by_operator, &job.by_name, &job.by_address) {
        (true, Some(name), _) => format!("operator {name}"),
        (true, None, _) => "an operator".to_owned(),
        (false, Some(name), Some(address)) => format!("{name} at {address}"),
        (false, Some(known), None) | (false, None, Some(known)) => known.clone(),
        (false, None, None) => "a client".to_owned(),
    }
}

/// The class of a job, or why it is unknown. `None` if its body names none.
pub fn class(job: &FinishedJob) -> Option<&str> {
    job.class.as_deref().or(job.was_cold.then_some("(unknown: the body was on disk)"))
}

/// How far back the records go, and what they may lack.
pub fn coverage(page: &FinishedPage) -> Vec<String> {
    let time =
        |at: Moment| format!("{} ({} ago)", date(at), span(page.now.saturating_sub(at.unix)));
    let mut lines = vec![match page.gaps.first().filter(|gap| gap.from.is_none()) {
        _ if !page.is_recording => {
            "Finished jobs are not recorded, because the setting finished_memory is 0.".to_owned()
        }
        Some(gap) => format!("The records go back to {}.", time(gap.until)),
        None => "The records go back to the first job of this queue.".to_owned(),
    }];
    let gaps = page.gaps.iter().filter_map(|gap| Some((time(gap.from?), time(gap.until))));
    lines.extend(gaps.map(|(from, until)| format!("Records from {from} to {until} are missing.")));
    lines.extend(
        page.unanswered
            .iter()
            .map(|id| format!("Member {id} may have more records, but did not answer.")),
    );
    if page.highest_id.is_none() {
        lines.push(
            "No quorum has confirmed this answer, so the newest records may be missing.".to_owned(),
        );
    }
    if page.has_hidden_tubes {
        lines.push("Only the tubes that you may see were searched.".to_owned());
    }
    if page.has_unknown_classes {
        lines.push(
            "Some jobs are left out because their class is unknown: their bodies were on disk."
                .to_owned(),
        );
    }
    lines
}

/// A time that may be shorter than a second.
pub fn duration(millis: u64) -> String {
    match millis {
        0..1000 => format!("{millis} ms"),
        1000..10_000 => format!("{}.{} s", millis / 1000, millis % 1000 / 100),
        _ => span(millis / 1000),
    }
}

/// The date and time in UTC.
pub fn date(at: Moment) -> String {
    let date = i64::try_from(at.unix).ok().and_then(|it| Timestamp::from_second(it).ok());
    date.map(|date| date.strftime("%F %T UTC").to_string()).unwrap_or_default()
}
