//! `tube failed` and `tube retry`.

use std::num::NonZeroU32;

use clap::Args;

use beanpole_admin::RequestError;
use beanpole_protocol::admin::{FailedSelection, FailureReason, JobChange, JobSelection, Reply};
use beanpole_protocol::{TubeName, TubePattern};

use super::arguments::{ChosenJobs, Filter, JobList, pattern, read_tube, word};
use super::change::{self, Outcome};
use super::member::Member;
use beanpole_tools::progress::say;

const REASONS: [&str; 5] = {
    let [first, second, third, fourth, fifth] = FailureReason::ALL;
    [first.name(), second.name(), third.name(), fourth.name(), fifth.name()]
};

#[derive(Debug, Args)]
pub(super) struct FailedArguments {
    /// Only jobs that failed in these tubes, or that are in them now
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    tubes: Option<TubePattern>,

    /// Only jobs that failed for this reason
    #[arg(long, ignore_case = true, value_parser = word::<FailureReason>(&REASONS))]
    reason: Option<FailureReason>,

    #[command(flatten)]
    filter: Filter,

    #[command(flatten)]
    list: JobList,

    /// Count the jobs by tube and reason instead of listing them
    #[arg(long, conflicts_with_all = ["states", "older_than", "sort", "limit"])]
    summary: bool,
}

#[derive(Debug, Args)]
#[command(mut_arg("tubes", |it| it.help("Jobs that failed in these tubes, or that are in them now")))]
pub(super) struct RetryArguments {
    #[command(flatten)]
    jobs: ChosenJobs,

    /// Only jobs that failed for this reason
    #[arg(long, ignore_case = true, value_parser = word::<FailureReason>(&REASONS))]
    reason: Option<FailureReason>,

    /// Retry at most this many jobs per second
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,

    /// The tube for jobs whose origin is unknown (default: skip them)
    #[arg(long, value_name = "TUBE", value_parser = read_tube)]
    unknown_to: Option<TubeName>,
}

impl FailedArguments {
    pub(super) const ABOUT: &str = "List failed and buried jobs with their origin and reason";

    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let failed = selection(self.tubes.as_ref(), self.reason);
        // Also before a listing: 0.2.0 refuses this request, but would ignore `failed` and list all jobs.
        let summary = member.client.failed(failed.clone()).await?;
        if self.summary {
            return Ok(Reply::Failed(summary));
        }
        member.list(JobSelection { failed: Some(failed), ..self.filter.of(None) }, self.list).await
    }
}

impl RetryArguments {
    pub(super) const ABOUT: &str =
        "Return failed and buried jobs to their original tubes, with fresh counters";

    pub(super) fn change(&self) -> JobChange {
        JobChange::Retry { unknown_to: self.unknown_to.as_ref().map(TubeName::to_string) }
    }

    pub(super) async fn run(&self, member: &Member) -> Result<Outcome, RequestError> {
        let failed = selection(self.jobs.tubes.as_ref(), self.reason);
        let unknown = member.client.failed(failed.clone()).await?.unknown;
        let jobs =
            JobSelection { tubes: String::new(), failed: Some(failed), ..self.jobs.selection() };
        let outcome = change::change(member, jobs, self.change(), self.jobs.yes, self.rate).await?;
        let may_have_skipped =
            self.jobs.ids.is_empty() || outcome.jobs() < self.jobs.ids.len() as u64;
        if unknown > 0 && self.unknown_to.is_none() && may_have_skipped {
            say("jobs with an unknown origin are skipped: name their tube with --unknown-to\n");
        }
        Ok(outcome)
    }
}

fn selection(tubes: Option<&TubePattern>, reason: Option<FailureReason>) -> FailedSelection {
    FailedSelection { tubes: pattern(tubes), reason, ..FailedSelection::default() }
}
