//! `beanpole cluster limits`.

use clap::Args;

use crate::commands::answer::{CommandError, Exchange};
use crate::commands::exit::say_now;
use beanpole_admin::Client;
use beanpole_admin::attention::STALE;
use beanpole_protocol::admin::{LimitsRequest, Request};
use beanpole_queue::LIMIT_MAX;

/// Show or set the limits on tubes, watches, reserved jobs and sessions
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Tubes, without `default`
    #[arg(long, value_name = "N", value_parser = limit())]
    tubes: Option<u64>,

    /// Watched tubes, summed over all connections, without `default`
    #[arg(long, value_name = "N", value_parser = limit())]
    watches: Option<u64>,

    /// Reserved jobs
    #[arg(long, value_name = "N", value_parser = limit())]
    held: Option<u64>,

    /// Sessions: connections that have sent a write command
    #[arg(long, value_name = "N", value_parser = limit())]
    sessions: Option<u64>,
}

impl Arguments {
    pub(super) fn request(&self) -> LimitsRequest {
        let Self { tubes, watches, held, sessions } = *self;
        LimitsRequest { tubes, watches, held, sessions }
    }

    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        let request = self.request();
        let is_stale = request.is_empty() && Client(exchange.member).may_be_stale().await;
        let is_done = exchange.ask_and_show(Request::Limits(request)).await?;
        if is_stale {
            say_now(&format!("warning: {STALE}"));
        }
        Ok(is_done)
    }
}

/// Reads a limit.
fn limit() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(..=LIMIT_MAX)
}
