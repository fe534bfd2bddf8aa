//! `tube failed` and `tube retry`.

use std::num::NonZeroU32;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use beanpole_admin::RequestError;
use beanpole_admin::attention::FRAMEWORK_FAILURES;
use beanpole_protocol::admin::{FailedSelection, FailureReason, JobChange, JobSelection, Reply};
use beanpole_protocol::{TubeName, TubePattern};

use super::change::{self, DRY_RUN_HELP, Options, Outcome};
use super::member::Member;
use super::selection::{
    AFTER_HELP, CONTAINS_HELP, Choice, Filter, IDS_HELP, JobList, pattern, word,
};
use crate::commands::values::read_tube;
use beanpole_system::progress::say;

/// List failed and buried jobs with their origin and reason
#[derive(Debug, Args)]
pub(super) struct Failed {
    /// Only jobs that failed in these tubes, or that are in them now
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    pub(super) tubes: Option<TubePattern>,

    /// Only jobs that failed for this reason
    #[arg(long, ignore_case = true, value_parser = word::<FailureReason>(&FailureReason::ALL.map(FailureReason::name)))]
    reason: Option<FailureReason>,

    #[command(flatten)]
    filter: Filter,

    #[command(flatten)]
    list: JobList,

    /// Count the jobs by tube and reason instead of listing them
    #[arg(long, conflicts_with_all = ["states", "older_than", "sort", "limit"])]
    summary: bool,

    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new(), help = CONTAINS_HELP,
          display_order = 3, conflicts_with = "summary")]
    contains: Option<String>,

    #[arg(long = "id", value_name = "ID,..", value_delimiter = ',', help = IDS_HELP, display_order = 0,
          conflicts_with = "summary")]
    ids: Vec<u64>,

    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, help = AFTER_HELP, conflicts_with = "summary")]
    after: Option<String>,
}

/// Return failed and buried jobs to their original tubes, with fresh counters
#[derive(Debug, Args)]
pub(super) struct Retry {
    /// Jobs that failed in these tubes, or that are in them now
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new, required_unless_present = "ids")]
    pub(super) tubes: Option<TubePattern>,

    #[command(flatten)]
    choice: Choice,

    /// Only jobs that failed for this reason
    #[arg(long, ignore_case = true, value_parser = word::<FailureReason>(&FailureReason::ALL.map(FailureReason::name)))]
    reason: Option<FailureReason>,

    /// Retry at most this many jobs per second
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,

    /// The tube for jobs whose origin is unknown (default: skip them)
    #[arg(long, value_name = "TUBE", value_parser = read_tube)]
    unknown_to: Option<TubeName>,

    #[arg(long, help = DRY_RUN_HELP)]
    dry_run: bool,
}

impl Failed {
    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let failed = selection(self.tubes.as_ref(), self.reason);
        let summary = member.client.failed(failed.clone()).await?;
        if summary.jobs == 0 {
            say(&format!(
                "No matching job is buried or in a dead-letter tube. {FRAMEWORK_FAILURES} `beanpole tube finished --min-attempts 2` lists the jobs \
                 that were deleted after several attempts.\n"
            ));
        }
        if self.summary {
            return Ok(Reply::Failed(summary));
        }
        let (ids, contains) = (self.ids.clone(), self.contains.clone());
        let jobs = JobSelection { ids, contains, failed: Some(failed), ..self.filter.of(None) };
        member.list(jobs, &self.list, self.after.clone()).await
    }
}

impl Retry {
    pub(super) async fn run(&self, member: &Member) -> Result<Outcome, RequestError> {
        let failed = selection(self.tubes.as_ref(), self.reason);
        let unknown = member.client.failed(failed.clone()).await?.unknown;
        let jobs = JobSelection { failed: Some(failed), ..self.choice.of(None) };
        let retry =
            JobChange::Retry { unknown_to: self.unknown_to.as_ref().map(TubeName::to_string) };
        let options =
            Options { is_dry_run: self.dry_run, is_confirmed: self.choice.yes, rate: self.rate };
        let outcome = change::change(member, jobs, retry, options).await?;
        let may_have_skipped =
            self.choice.ids.is_empty() || outcome.jobs() < self.choice.ids.len() as u64;
        if unknown > 0 && self.unknown_to.is_none() && may_have_skipped {
            say("jobs with an unknown origin are skipped: name their tube with --unknown-to\n");
        }
        Ok(outcome)
    }
}

fn selection(tubes: Option<&TubePattern>, reason: Option<FailureReason>) -> FailedSelection {
    FailedSelection { tubes: pattern(tubes), reason, ..FailedSelection::default() }
}
