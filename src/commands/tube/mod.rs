//! `beanpole tube`: looks at tubes and jobs, changes them, and sets rules.
//!
//! `selection` has the flags that several subcommands share, `member` asks page by page, and `answer` prints the
//! result with `table` and `body`.

mod answer;
mod body;
mod change;
mod failed;
mod finished;
mod jobs;
mod member;
mod pool_notes;
mod put;
mod rules;
mod selection;
mod table;
#[cfg(test)]
mod tests;
mod tubes;

use std::io::{Write, stdout};

use clap::{Args, Subcommand};

use self::answer::Answer;
use self::member::Member;
use super::answer::{CommandError, answered};
use super::connection::{ConnectionArguments, Purpose, block_on};
use super::exit::Step;
use beanpole_admin::attention::STALE;
use beanpole_admin::{AtMember, RequestError};
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{JobChange, Reply, Request};
use beanpole_system::progress::say;

/// Inspect and edit tubes and jobs, and set rules
#[derive(Debug, Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "A PATTERN is the name of a tube, in which * stands for any characters: quote it. A TIME is like 90s, \
                  10m, 1h30m or 7d.\n\
                  Exit status: 0 done; 1 refused or stopped; 5 bad usage; 69 no member answers."
)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: ConnectionArguments,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    List(tubes::List),
    Jobs(jobs::Jobs),
    Job(jobs::Job),
    Search(jobs::Search),
    Finished(finished::Finished),
    /// List the connections that reserve jobs, and the jobs that they hold
    Workers,
    /// Delete jobs
    Clear(change::Change),
    /// Make buried jobs ready, or delayed ones with --state delayed
    Kick(change::Change),
    /// Bury ready and delayed jobs
    Bury(change::Change),
    /// Take reserved jobs from stuck workers, and make them ready
    Release(change::Change),
    /// Move jobs to another tube
    Move(change::ToTube),
    /// Put copies of jobs into another tube
    Copy(change::ToTube),
    Put(put::Put),
    Pause(tubes::Pause),
    Resume(tubes::Resume),
    Show(rules::Show),
    Set(rules::Set),
    Failed(failed::Failed),
    Retry(failed::Retry),
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let purpose = if self.command.is_local_read() { Purpose::Look } else { Purpose::Change };
        let member = self.connection.target_for(purpose)?.member();
        answered(self.command.send(member, self.connection.json, &mut stdout()))
    }
}

impl Command {
    /// Sends the command to a member, and writes the answer to `out`. Returns whether it was carried out to its end.
    fn send(
        &self,
        member: AtMember,
        is_json: bool,
        out: &mut dyn Write,
    ) -> Result<bool, CommandError> {
        let member = Member::new(member);
        let answered = async {
            let is_stale = self.is_local_read() && member.client.may_be_stale().await;
            let answer = self.answer(&member).await;
            // A refusal such as "there is no job" can be out of date too.
            if is_stale && !matches!(answer, Err(RequestError::Unanswered(_))) {
                say(&format!("warning: {STALE}\n"));
            }
            let answer = answer?;
            if let Some(tubes) = self.tubes_of_jobs() {
                pool_notes::of_jobs(&member, tubes).await;
            }
            Ok(answer)
        };
        let answer = match block_on(answered) {
            Ok(answer) => answer,
            Err(RequestError::Refused(reason)) => Answer::Reply(Reply::refused(reason)),
            Err(RequestError::Unanswered(error)) => return Err(error.into()),
        };
        answer.show(is_json, out)
    }

    /// The tubes whose jobs it counts, lists or changes.
    fn tubes_of_jobs(&self) -> Option<&TubePattern> {
        match self {
            Self::List(it) => it.tubes.as_ref(),
            Self::Jobs(it) => it.tubes.as_ref(),
            Self::Search(it) => it.tubes.as_ref(),
            Self::Clear(it) | Self::Kick(it) | Self::Bury(it) | Self::Release(it) => {
                it.tubes.as_ref()
            }
            Self::Move(it) | Self::Copy(it) => it.jobs.tubes.as_ref(),
            Self::Finished(it) => it.tubes.as_ref(),
            Self::Failed(it) => it.tubes.as_ref(),
            Self::Retry(it) => it.tubes.as_ref(),
            _ => None,
        }
    }

    /// Whether a member answers it from its own state, even without a quorum.
    fn is_local_read(&self) -> bool {
        matches!(
            self,
            Self::List(_)
                | Self::Jobs(_)
                | Self::Job(_)
                | Self::Search(_)
                | Self::Workers
                | Self::Show(_)
                | Self::Failed(_)
                | Self::Finished(_)
        )
    }

    async fn answer(&self, member: &Member) -> Result<Answer, RequestError> {
        Ok(match self {
            Self::List(it) => Answer::Reply(it.run(member).await?),
            Self::Jobs(it) => Answer::Reply(it.run(member).await?),
            Self::Job(it) => it.run(member).await?,
            Self::Search(it) => Answer::Reply(it.run(member).await?),
            Self::Finished(it) => Answer::Reply(Reply::Finished(it.run(member).await?)),
            Self::Workers => Answer::Reply(member.client.ask(Request::Workers).await?),
            Self::Clear(it) => Answer::Change(it.run(member, JobChange::Delete).await?),
            Self::Kick(it) => Answer::Change(it.run(member, JobChange::Kick).await?),
            Self::Bury(it) => Answer::Change(it.run(member, JobChange::Bury).await?),
            Self::Release(it) => Answer::Change(it.run(member, JobChange::Release).await?),
            Self::Move(it) => {
                Answer::Change(it.jobs.run(member, JobChange::MoveTo(it.to.to_string())).await?)
            }
            Self::Copy(it) => {
                Answer::Change(it.jobs.run(member, JobChange::CopyTo(it.to.to_string())).await?)
            }
            Self::Put(it) => Answer::Reply(it.run(member).await?),
            Self::Pause(it) => Answer::Reply(member.client.ask(it.request()).await?),
            Self::Resume(it) => Answer::Reply(member.client.ask(it.request()).await?),
            Self::Show(it) => Answer::Rules(it.run(member).await?),
            Self::Set(it) => Answer::Rules(it.run(member).await?),
            Self::Failed(it) => Answer::Failed(it.run(member).await?),
            Self::Retry(it) => Answer::Change(it.run(member).await?),
        })
    }
}
