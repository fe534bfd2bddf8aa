//! Sends the requests of a command to a member, and prints the answers.

use std::io::Write;

use crate::commands::answer::{CommandError, show};
use crate::commands::exit::say_now;
use beanpole_admin::{AskError, AtMember, table};
use beanpole_protocol::admin::{Reply, Request};

/// The member that answers, and where its answers go.
pub(super) struct Exchange<'a> {
    pub(super) member: &'a AtMember,
    pub(super) is_json: bool,
    pub(super) out: &'a mut dyn Write,
}

impl Exchange<'_> {
    /// Asks until the request is carried out or refused. Progress goes to stderr.
    pub(super) async fn ask(&self, request: Request) -> Result<Reply, AskError> {
        self.member.ask_to_the_end(&request, say_now).await
    }

    /// Prints an answer, and returns whether it is a good one.
    pub(super) fn show(&mut self, reply: &Reply) -> Result<bool, CommandError> {
        show(reply, self.is_json, table::shown, self.out)
    }

    pub(super) async fn ask_and_show(&mut self, request: Request) -> Result<bool, CommandError> {
        let reply = self.ask(request).await?;
        self.show(&reply)
    }
}
