//! Runs a command of `beanpole tube`.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{Read, Write, stdin};
use std::os::unix::ffi::OsStrExt;

use beanpole_admin::RequestError;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{
    JobBody, JobChange, JobSelection, MESSAGE_BYTES_MAX, PauseRequest, PutRequest, Reply, Request,
    TubesRequest,
};

use super::arguments::{TubeArguments, TubeCommand, pattern};
use super::change::{Count, Outcome};
use super::line::{Command, CommandLine};
use super::member::{Member, tell_of_more};
use super::rules::RulesReport;
use super::{change, rules, table};
use crate::commands::cluster::local_member;
use crate::commands::cluster::{CommandError, print, show};
use crate::commands::connection::block_on;
use beanpole_admin::AtMember;

/// The longest body that `put` can send: in base64, it fits into one message with the rest of the request.
const BODY_BYTES_MAX: usize = (MESSAGE_BYTES_MAX as usize - 1024) / 4 * 3;

/// Runs a command, and writes the answer to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`. Returns whether
/// the command was carried out to its end.
///
/// # Errors
///
/// [`CommandError`]. The command may have been carried out in part.
pub fn run(
    arguments: &TubeArguments,
    data_dir: Option<OsString>,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    run_line(
        &arguments.into(),
        local_member(arguments.data_dir.clone(), data_dir, arguments.config.clone())?,
        out,
    )
}

/// As [`run`], for all commands and flags.
pub(crate) fn run_line(
    line: &CommandLine,
    member: AtMember,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let (member, command) = (Member::new(member, line.flags.clone()), &line.command);
    let answered = block_on(async {
        match command {
            Command::Released { command, inherit } => answer(&member, command, *inherit).await,
            Command::Failed(failed) => failed.run(&member).await.map(Answer::Reply),
            Command::Retry(retry) => retry.run(&member).await.map(Answer::from),
        }
    });
    let is_raw =
        matches!(command, Command::Released { command: TubeCommand::Job { raw: true, .. }, .. });
    match answered {
        Ok(Answer::Reply(Reply::Job(details))) if is_raw => {
            out.write_all(&details.body.0)?;
            Ok(true)
        }
        Ok(Answer::Reply(reply)) => {
            let is_done = show(&reply, line.json, |reply| text(command, reply), out)?;
            let is_stopped =
                matches!(&reply, Reply::JobsChanged(changed) if changed.next.is_some());
            Ok(is_done && !is_stopped)
        }
        Ok(Answer::DryRun(count)) => {
            print(&count, line.json, |it| it.text.clone(), out).map(|()| true)
        }
        Ok(Answer::Rules(report)) => {
            print(&report, line.json, RulesReport::text, out).map(|()| true)
        }
        Err(RequestError::Refused(reason)) => {
            show(&Reply::refused(reason), line.json, table::text, out)
        }
        Err(RequestError::Unanswered(error)) => Err(error.into()),
    }
}

/// The result of a command.
enum Answer {
    Reply(Reply),
    Rules(RulesReport),
    DryRun(Count),
}

impl From<Outcome> for Answer {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Changed(changed) => Self::Reply(Reply::JobsChanged(changed)),
            Outcome::DryRun(count) => Self::DryRun(count),
        }
    }
}

/// Asks the member for all that the command needs.
async fn answer(
    member: &Member,
    command: &TubeCommand,
    inherit: bool,
) -> Result<Answer, RequestError> {
    Ok(Answer::Reply(match command {
        TubeCommand::List { tubes, sort, limit } => {
            let (pattern, after) = (pattern(tubes.as_ref()), member.flags.after.clone());
            let request = TubesRequest { pattern, sort: *sort, after, limit: None };
            let page = member.client.first_tubes(request, *limit).await?;
            tell_of_more(page.next.as_deref(), *limit);
            Reply::Tubes(page)
        }
        TubeCommand::Jobs { tubes, filter, list } => {
            member.list(filter.of(Some(tubes)), *list).await?
        }
        TubeCommand::Job { id, .. } => {
            Reply::Job(Box::new(member.client.job(*id, u64::MAX).await?))
        }
        TubeCommand::Search { text, tubes, filter, list } => {
            let contains = Some(text.clone());
            member.list(JobSelection { contains, ..filter.of(tubes.as_ref()) }, *list).await?
        }
        TubeCommand::Workers => member.client.ask(Request::Workers).await?,
        TubeCommand::Clear(jobs)
        | TubeCommand::Kick(jobs)
        | TubeCommand::Bury(jobs)
        | TubeCommand::Move { jobs, .. }
        | TubeCommand::Copy { jobs, .. } => {
            let change = change_of(command).expect("these commands change jobs");
            return Ok(change::change(member, jobs.selection(), change, jobs.yes, None)
                .await?
                .into());
        }
        TubeCommand::Put { tube, body, priority, delay, ttr } => {
            let (priority, delay, ttr) = (*priority, *delay, *ttr);
            let (tube, body) = (tube.to_string(), read_body(body)?);
            let put = PutRequest { tube, priority, delay, ttr, body, replaces: None };
            member.client.ask(Request::Put(put)).await?
        }
        TubeCommand::Pause { tubes, seconds } => {
            pause(member, tubes, seconds.unwrap_or(u32::MAX)).await?
        }
        TubeCommand::Resume { tubes } => pause(member, tubes, 0).await?,
        TubeCommand::Set { tubes, rules } => {
            return rules::set(member, tubes, once_each(rules)?, inherit).await.map(Answer::Rules);
        }
        TubeCommand::Show { tubes } => {
            return rules::show(member, tubes.as_ref()).await.map(Answer::Rules);
        }
    }))
}

async fn pause(member: &Member, tubes: &TubePattern, seconds: u32) -> Result<Reply, RequestError> {
    let pause = PauseRequest { tubes: tubes.to_string(), seconds };
    member.client.ask(Request::Pause(pause)).await
}

/// What a command does with jobs.
fn change_of(command: &TubeCommand) -> Option<JobChange> {
    match command {
        TubeCommand::Clear(_) => Some(JobChange::Delete),
        TubeCommand::Kick(_) => Some(JobChange::Kick),
        TubeCommand::Bury(_) => Some(JobChange::Bury),
        TubeCommand::Move { to, .. } => Some(JobChange::MoveTo(to.to_string())),
        TubeCommand::Copy { to, .. } => Some(JobChange::CopyTo(to.to_string())),
        _ => None,
    }
}

/// Refuses a rule that is given twice.
fn once_each(rules: &[(&'static str, String)]) -> Result<BTreeMap<String, String>, RequestError> {
    let mut values = BTreeMap::new();
    for (key, value) in rules {
        if values.insert((*key).to_owned(), value.clone()).is_some() {
            return Err(RequestError::Refused(format!("{key} is given twice")));
        }
    }
    Ok(values)
}

/// The body as it was typed, or from standard input.
fn read_body(typed: &OsStr) -> Result<JobBody, RequestError> {
    let mut body = typed.as_bytes().to_vec();
    if typed == "-" {
        body.clear();
        let read = stdin().lock().take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut body);
        read.map_err(|error| RequestError::Refused(format!("cannot read the body: {error}")))?;
    }
    match body.len() {
        0..=BODY_BYTES_MAX => Ok(JobBody(body)),
        _ => Err(RequestError::Refused(format!(
            "the body is longer than {BODY_BYTES_MAX} bytes: put it with a client library instead"
        ))),
    }
}

/// The answer to a command as text, without a newline at its end.
fn text(command: &Command, reply: &Reply) -> String {
    match (reply, command) {
        (Reply::JobsChanged(changed), _) => {
            let change = match command {
                Command::Released { command, .. } => change_of(command),
                Command::Retry(retry) => Some(retry.change()),
                Command::Failed(_) => None,
            };
            let done = change.as_ref().map(change::done).unwrap_or_default();
            let stopped = if changed.next.is_some() { "stopped; " } else { "" };
            format!("{stopped}jobs {done}: {}", changed.jobs)
        }
        (Reply::Jobs(page), Command::Failed(_)) => table::failed_jobs(&page.jobs),
        _ => table::text(reply),
    }
}
