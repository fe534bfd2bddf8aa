//! `tube list`, `tube pause` and `tube resume`.

use clap::Args;

use super::member::{Member, tell_of_more};
use super::selection::{AFTER_HELP, pattern, word};
use beanpole_admin::RequestError;
use beanpole_protocol::admin::{PauseRequest, Reply, Request, TubeSort, TubesRequest};
use beanpole_protocol::{TubePattern, parse_seconds};
use beanpole_system::progress::say;

/// List tubes with their jobs by state, their bytes, and how long the next job has waited
#[derive(Debug, Args)]
pub(super) struct List {
    /// Only tubes that match
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    pub(super) tubes: Option<TubePattern>,

    /// Sort order; descending except for `name`
    #[arg(long, default_value = "name", ignore_case = true,
          value_parser = word::<TubeSort>(&["name", "wait", "ready", "buried", "bytes"]))]
    pub(super) sort: TubeSort,

    /// Maximum number of tubes to list
    #[arg(long, value_name = "N", default_value = "1000")]
    pub(super) limit: usize,

    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, help = AFTER_HELP)]
    after: Option<String>,
}

/// Pause tubes, so that workers get no jobs from them
#[derive(Debug, Args)]
pub(super) struct Pause {
    /// The tubes, including those that are created during the pause
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    tubes: TubePattern,

    /// For how long (default: until `resume`)
    #[arg(long = "for", value_name = "TIME", value_parser = parse_seconds)]
    seconds: Option<u32>,
}

/// Resume paused tubes
#[derive(Debug, Args)]
pub(super) struct Resume {
    /// The tubes
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    tubes: TubePattern,
}

impl List {
    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let (pattern, after) = (pattern(self.tubes.as_ref()), self.after.clone());
        let request = TubesRequest { pattern, sort: self.sort, after, ..TubesRequest::default() };
        let page = member.client.first_tubes(request, self.limit).await?;
        for pattern in page.paused.iter().filter(|it| it.contains('*')) {
            say(&format!("note: {pattern} is paused, so new tubes that match are paused too\n"));
        }
        tell_of_more(page.next.as_deref(), self.limit);
        Ok(Reply::Tubes(page))
    }
}

impl Pause {
    pub(super) fn request(&self) -> Request {
        let seconds = self.seconds.unwrap_or(u32::MAX);
        Request::Pause(PauseRequest { tubes: self.tubes.to_string(), seconds })
    }
}

impl Resume {
    pub(super) fn request(&self) -> Request {
        Request::Pause(PauseRequest { tubes: self.tubes.to_string(), seconds: 0 })
    }
}
