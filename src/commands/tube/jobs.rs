//! `tube jobs`, `tube job` and `tube search`.

use clap::Args;
use clap::builder::{ArgPredicate, NonEmptyStringValueParser};

use super::answer::{Answer, Gone};
use super::member::Member;
use super::selection::{AFTER_HELP, CONTAINS_HELP, Filter, IDS_HELP, JobList};
use beanpole_admin::RequestError;
use beanpole_admin::text::{escaped, is_safe};
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{JobSelection, Reply};
use beanpole_system::progress::say;

/// List the jobs of tubes
#[derive(Debug, Args)]
pub(super) struct Jobs {
    /// The tubes
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new, required_unless_present = "ids",
          default_value_if("ids", ArgPredicate::IsPresent, "*"))]
    pub(super) tubes: Option<TubePattern>,

    #[command(flatten)]
    filter: Filter,

    #[command(flatten)]
    list: JobList,

    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new(), help = CONTAINS_HELP,
          display_order = 3)]
    contains: Option<String>,

    #[arg(long = "id", value_name = "ID,..", value_delimiter = ',', help = IDS_HELP, display_order = 0)]
    pub(super) ids: Vec<u64>,

    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, help = AFTER_HELP)]
    after: Option<String>,
}

/// Show a job's details and body, or what became of it
#[derive(Debug, Args)]
pub(super) struct Job {
    /// Its id
    #[arg(value_name = "ID")]
    id: u64,

    /// Write only the raw body
    #[arg(long, conflicts_with = "json")]
    raw: bool,
}

/// List the jobs whose bodies contain a text
#[derive(Debug, Args)]
pub(super) struct Search {
    /// The text to search for (case-sensitive)
    #[arg(value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(super) text: String,

    /// Only jobs of these tubes
    #[arg(long = "tube", value_name = "PATTERN", value_parser = TubePattern::new)]
    pub(super) tubes: Option<TubePattern>,

    #[command(flatten)]
    filter: Filter,

    #[command(flatten)]
    list: JobList,

    #[arg(long = "id", value_name = "ID,..", value_delimiter = ',', help = IDS_HELP, display_order = 0)]
    pub(super) ids: Vec<u64>,

    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, help = AFTER_HELP)]
    after: Option<String>,
}

impl Jobs {
    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let (ids, contains) = (self.ids.clone(), self.contains.clone());
        let selection = JobSelection { ids, contains, ..self.filter.of(self.tubes.as_ref()) };
        member.list(selection, &self.list, self.after.clone()).await
    }
}

impl Job {
    pub(super) async fn run(&self, member: &Member) -> Result<Answer, RequestError> {
        let job = match member.client.find_job(self.id, u64::MAX).await? {
            Err(missing) if !self.raw => {
                let finished = member.client.record_of(self.id).await;
                let refusal = Reply::refused(missing.reason);
                return Ok(Answer::Gone(Gone { id: self.id, refusal, finished }));
            }
            job => job?,
        };
        if !self.raw
            && let Some(story) = member.client.how_trashed(&job.job).await
        {
            say(&format!("{}\n", escaped(&story, is_safe)));
        }
        Ok(if self.raw { Answer::Body(job.body) } else { Answer::Reply(Reply::Job(Box::new(job))) })
    }
}

impl Search {
    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let (ids, contains) = (self.ids.clone(), Some(self.text.clone()));
        let selection = JobSelection { ids, contains, ..self.filter.of(self.tubes.as_ref()) };
        member.list(selection, &self.list, self.after.clone()).await
    }
}
