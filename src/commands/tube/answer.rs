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
    Gone(Gone),
    Change(Outcome),
    Rules(RulesReport),
}

/// Scripts poll for the refusal, so the record is only an additional field.
#[derive(serde::Serialize)]
pub(super) struct Gone {
    #[serde(skip)]
    pub(super) id: u64,
    #[serde(flatten)]
    pub(super) refusal: Reply,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) finished: Option<FinishedPage>,
}

impl Answer {
    /// Writes it to `out`, and returns whether the subcommand was carried out to its end.
    pub(super) fn show(self, is_json: bool, out: &mut dyn Write) -> Result<bool, CommandError> {
        match self {
            Self::Reply(reply) => show(&reply, is_json, table::text, out),
            Self::Failed(reply) => show(&reply, is_json, failed_text, out),
            Self::Gone(gone) => {
                let record = gone.finished.as_ref().map(|page| finished::record(gone.id, page));
                let record = record.map(|text| format!("\n{text}")).unwrap_or_default();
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
