//! Prints the result of a subcommand.

use std::io::Write;

use super::change::Outcome;
use super::rules::RulesReport;
use super::{finished, table};
use crate::commands::answer::{CommandError, print, show};
use crate::commands::exit::unless_closed;
use beanpole_protocol::admin::{FinishedPage, JobBody, Reply};

/// The result of a subcommand.
pub(super) enum Answer {
    Reply(Reply),
    /// A reply in which jobs are listed with their failures.
    Failed(Reply),
    /// Bytes that are written as they are.
    Body(JobBody),
    /// A refusal to show a job, with what the records say about it.
    Gone {
        id: u64,
        reason: String,
        found: Option<FinishedPage>,
    },
    Change(Outcome),
    Rules(RulesReport),
}

/// Scripts poll for the refusal, so the record is only an additional field.
#[derive(serde::Serialize)]
struct Gone {
    #[serde(flatten)]
    refusal: Reply,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished: Option<FinishedPage>,
}

impl Answer {
    /// Writes it to `out`, and returns whether the subcommand was carried out to its end.
    pub(super) fn show(self, is_json: bool, out: &mut dyn Write) -> Result<bool, CommandError> {
        match self {
            Self::Reply(reply) => show(&reply, is_json, table::text, out),
            Self::Failed(reply) => show(&reply, is_json, failed_text, out),
            Self::Gone { id, reason, found } => {
                let record = found
                    .as_ref()
                    .map(|page| format!("\n{}", finished::record(id, page)))
                    .unwrap_or_default();
                let gone = Gone { refusal: Reply::refused(reason), finished: found };
                print(&gone, is_json, |it| table::text(&it.refusal) + &record, out).map(|()| false)
            }
            Self::Body(body) => Ok(unless_closed(out.write_all(&body.0)).map(|()| true)?),
            Self::Change(Outcome::Changed { changed, done }) => {
                let is_complete = changed.next.is_none();
                let stopped = if is_complete { "" } else { "stopped; " };
                let more = if changed.is_lower_bound {
                    " or more, because the leader has changed"
                } else {
                    ""
                };
                let text = format!("{stopped}jobs {done}: {}{more}", changed.jobs);
                print(&Reply::JobsChanged(changed), is_json, |_| text, out).map(|()| is_complete)
            }
            Self::Change(Outcome::DryRun(count)) => {
                print(&count, is_json, |it| it.text.clone(), out).map(|()| true)
            }
            Self::Rules(report) => print(&report, is_json, RulesReport::text, out).map(|()| true),
        }
    }
}

fn failed_text(reply: &Reply) -> String {
    match reply {
        Reply::Jobs(page) => table::failed_jobs(&page.jobs),
        _ => table::text(reply),
    }
}
