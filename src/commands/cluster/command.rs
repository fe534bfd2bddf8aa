//! Runs a command of `beanpole cluster`.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;

use super::arguments::{ClusterArguments, ClusterCommand};
use crate::commands::connection::block_on;
use beanpole_admin::table;
use beanpole_admin::{AskError, AtMember, Route, status_when};
use beanpole_config::{ConfigError, data_dir_of_server};
use beanpole_protocol::admin::{
    ClusterStatus, Contact, LimitsRequest, PHASE_SERVING, Problem, Reply, Request, Role,
};

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The configuration file cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No data directory is given.
    #[error(
        "no member specified: pass --config FILE, --data-dir DIR or --server HOST, or set BEANPOLE_DATA_DIR"
    )]
    NoDirectory,
    /// The member does not answer.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// The answer cannot be shown.
    #[error("cannot write the output: {0}")]
    Show(#[from] io::Error),
}

/// Runs a command, and writes the answers to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`. Returns
/// whether the command was carried out; for `check`, whether the member can be stopped.
///
/// # Errors
///
/// [`CommandError`]. The command may have been carried out in part.
pub fn run(
    arguments: &ClusterArguments,
    data_dir: Option<OsString>,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    run_at(
        arguments,
        &local_member(arguments.data_dir.clone(), data_dir, arguments.config.clone())?,
        out,
    )
}

/// The member with the data directory from the flag, the variable or the configuration file.
pub(crate) fn local_member(
    flag: Option<PathBuf>,
    variable: Option<OsString>,
    config: Option<PathBuf>,
) -> Result<AtMember, CommandError> {
    let dir = data_dir_of_server(flag, variable, config)?.ok_or(CommandError::NoDirectory)?;
    Ok(AtMember { route: Route::Socket(dir), limit: None })
}

/// As [`run`], at any member.
pub(crate) fn run_at(
    arguments: &ClusterArguments,
    member: &AtMember,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    block_on(async {
        match arguments.command {
            ClusterCommand::Status => return status(member, arguments.json, out).await,
            ClusterCommand::Remove { member: id } => {
                return remove(member, id, arguments.json, out).await;
            }
            _ => {}
        }
        let mut is_done = show(
            &ask(member, &request(&arguments.command)).await?,
            arguments.json,
            table::shown,
            out,
        )?;
        let ClusterCommand::Init { addresses } = &arguments.command else { return Ok(is_done) };
        for address in addresses {
            if !is_done {
                break;
            }
            // A member that does not serve yet would refuse the request. After a minute it is sent
            // nevertheless, because the refusal names the reason.
            if let Route::Socket(dir) = &member.route {
                status_when(dir, || Ok::<_, AskError>(()), |it| it.phase == PHASE_SERVING).await?;
            }
            let add = Request::Add { address: address.clone() };
            is_done = show(&ask(member, &add).await?, arguments.json, table::shown, out)?;
        }
        Ok(is_done)
    })
}

/// The status with its problems.
#[derive(serde::Serialize)]
struct Report {
    #[serde(flatten)]
    status: Reply,
    /// `None` if the member cannot look for them: it is waiting, or older than 0.3.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    problems: Option<Vec<Problem>>,
}

async fn status(
    member: &AtMember,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let status = ask(member, &Request::Status).await?;
    if !matches!(status, Reply::Status(_)) {
        return show(&status, is_json, table::shown, out);
    }
    let problems = match member.ask(&Request::Problems).await {
        Ok(Reply::Problems { problems }) => Some(problems),
        Ok(_) => None,
        Err(error) => {
            drop(writeln!(io::stderr(), "warning: cannot look for problems: {error}"));
            None
        }
    };
    let text = |Report { status, problems }: &Report| {
        table::shown(status) + &table::problems(problems.as_deref().unwrap_or_default())
    };
    print(&Report { status, problems }, is_json, text, out).map(|()| true)
}

async fn remove(
    member: &AtMember,
    id: u64,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    // Beforehand, because a member that removes itself exits.
    let before = ask(member, &Request::Status).await?;
    let is_done =
        show(&ask(member, &Request::Remove { member: id }).await?, is_json, table::shown, out)?;
    if let (Reply::Status(before), true) = (before, is_done) {
        drop(fragility(&before, id).map(|warning| writeln!(io::stderr(), "{warning}")));
    }
    Ok(is_done)
}

/// A warning if one more failure would stop the cluster, once `removed` has left it.
fn fragility(status: &ClusterStatus, removed: u64) -> Option<String> {
    let voters = status.members.iter().filter(|it| it.id != removed && it.role != Role::Learner);
    let is_down = |contact| matches!(contact, Contact::Silent | Contact::Dead);
    let (all, up) = (voters.clone().count(), voters.filter(|it| !is_down(it.contact)).count());
    (up <= all / 2 + 1).then(|| {
        format!(
            "warning: the cluster can no longer survive the failure of a member: {up} of {all} voters are \
             reachable, and a quorum needs {}. Add a member",
            all / 2 + 1
        )
    })
}

/// Asks until the command is carried out or refused. Progress goes to stderr, which may be closed.
async fn ask(member: &AtMember, request: &Request) -> Result<Reply, AskError> {
    member.ask_to_the_end(request, |progress| drop(writeln!(io::stderr(), "{progress}"))).await
}

fn request(command: &ClusterCommand) -> Request {
    match command {
        ClusterCommand::Init { addresses } if addresses.is_empty() => Request::Init,
        ClusterCommand::Init { addresses } => Request::InitWith { addresses: addresses.clone() },
        ClusterCommand::Status => Request::Status,
        ClusterCommand::Add { address } => Request::Add { address: address.clone() },
        ClusterCommand::Remove { member } => Request::Remove { member: *member },
        ClusterCommand::Replace { member, address } => {
            Request::Replace { member: *member, address: address.clone() }
        }
        ClusterCommand::Transfer { to } => Request::Transfer { to: *to },
        ClusterCommand::Check => Request::Check,
        ClusterCommand::Recover(_) | ClusterCommand::Certificates(_) => {
            unreachable!("it asks no member")
        }
        ClusterCommand::Memory => Request::Memory,
        ClusterCommand::History => Request::History,
        ClusterCommand::Limits { tubes, watches, held, sessions } => {
            let (tubes, watches, held, sessions) = (*tubes, *watches, *held, *sessions);
            Request::Limits(LimitsRequest { tubes, watches, held, sessions })
        }
    }
}

/// Prints an answer, and returns whether it is a good one. `text` makes a text for people of it.
pub(crate) fn show(
    reply: &Reply,
    as_json: bool,
    text: impl FnOnce(&Reply) -> String,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    print(reply, as_json, text, out)?;
    Ok(match reply {
        Reply::Check { can_stop, .. } => *can_stop,
        Reply::Refused { .. } => false,
        _ => true,
    })
}

/// Prints a result as one line of JSON, or as the text that `text` makes of it.
pub(crate) fn print<T: serde::Serialize>(
    result: &T,
    as_json: bool,
    text: impl FnOnce(&T) -> String,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let text = match as_json {
        true => serde_json::to_string(result).map_err(io::Error::from)?,
        false => text(result),
    };
    match writeln!(out, "{text}") {
        // The reader has closed the pipe. The rest of the command is still carried out.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
