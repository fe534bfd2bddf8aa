//! `beanpole cluster dismiss`.

use clap::Args;

use super::exchange::Exchange;
use crate::commands::answer::CommandError;
use beanpole_protocol::admin::{AdviceKind, ProblemKind, Request, SetupRequest};

/// Hide a piece of advice in `cluster status` until its cause changes, or for good if it recurs by design
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Its kind, as `cluster status` shows it. Of the problems, only queue-replaced can be dismissed
    #[arg(value_name = "KIND", value_parser = [AdviceKind::NAMES, &[ProblemKind::QueueReplaced.name()]].concat())]
    kind: String,

    /// Show it again
    #[arg(long)]
    undo: bool,
}

impl Arguments {
    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        exchange
            .ask_and_show(Request::Setup(SetupRequest::Dismiss {
                kind: self.kind.clone(),
                is_undone: self.undo,
            }))
            .await
    }
}
