//! `beanpole cluster status`.

use super::exchange::Exchange;
use crate::commands::answer::{CommandError, print};
use crate::commands::exit::say_now;
use beanpole_admin::table;
use beanpole_protocol::admin::{Problem, Reply, Request};

/// The status with its problems.
#[derive(serde::Serialize)]
struct Report {
    #[serde(flatten)]
    status: Reply,
    /// `None` if the member cannot look for them: it is waiting, or older than 0.3.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    problems: Option<Vec<Problem>>,
}

pub(super) async fn run(exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
    let status = exchange.ask(Request::Status).await?;
    if !matches!(status, Reply::Status(_)) {
        return exchange.show(&status);
    }
    let problems = match exchange.member.ask(&Request::Problems).await {
        Ok(Reply::Problems { problems }) => Some(problems),
        Ok(_) => None,
        Err(error) => {
            say_now(&format!("warning: cannot look for problems: {error}"));
            None
        }
    };
    let text = |Report { status, problems }: &Report| {
        table::shown_with_problems(status, problems.as_deref().unwrap_or_default())
    };
    print(&Report { status, problems }, exchange.is_json, text, exchange.out).map(|()| true)
}
