//! Runs the commands that talk to a cluster, or set one up.

use std::io::stdout;
use std::process::ExitCode;

use super::serve::serve;
use super::status::{
    EXIT_ADDRESS, EXIT_FAILED, answered, end, keep_files_private, print, say, setup_status, told,
};
use super::tools;
use crate::access::token;
use crate::agent::{self, AgentError};
use crate::commands::cluster::{
    self, ClusterArguments, ClusterCommand, CommandError, certificates,
};
use crate::commands::connection::{Target, block_on, profile_dir};
use crate::commands::line::{Line, Shared, TokenLine};
use crate::commands::setup::AgentEnrolment;
use crate::commands::{
    AgentArguments, Arguments, EXIT_USAGE, Invocation, not_its_own_member, tube,
};
use crate::setup::agents::{self, Start};
use crate::setup::members::{self, Prepared};
use crate::setup::tokens;
use crate::{backup, commands::demo, logging};
use beanpole_admin::table::shown;
use beanpole_config::LogFormat;
use beanpole_planted::Bug;
use beanpole_protocol::admin::Reply;
use beanpole_setup::SetupError;
use beanpole_system::stderr;

pub(super) fn run(line: Line, bug: Option<Bug>) -> ExitCode {
    match line {
        Line::Create(arguments, shared) => run_member(members::create(&arguments, shared), bug),
        Line::Join(arguments) => run_member(members::join(arguments), bug),
        Line::Invite(arguments, shared) => {
            at(&shared, |target| set_up(members::invite(arguments, target, shared.json)))
        }
        Line::Login(arguments) => match profile_dir(&arguments.profile) {
            Ok(dir) => set_up(members::login(&arguments.token, dir, arguments.json)),
            Err(error) => end(EXIT_USAGE, &error),
        },
        Line::Cluster(arguments, shared) => manage(arguments, &shared),
        Line::Tube(line, shared) => {
            at(&shared, |target| answered(tube::run_line(&line, target.member(), &mut stdout())))
        }
        Line::Token(line, shared) => manage_tokens(line, &shared),
        Line::Agent(arguments, enrolment, parent) => match parent.map(demo::end_with_parent) {
            Some(Err(error)) => end(EXIT_FAILED, &error),
            _ => keep_sessions(arguments, enrolment),
        },
        Line::Tool(tool, shared) => tools::run(tool, &shared),
    }
}

/// Runs a command at the cluster that its options name.
fn at(shared: &Shared, command: impl FnOnce(&Target) -> ExitCode) -> ExitCode {
    match shared.target() {
        Ok(Some(target)) => command(&target),
        Ok(None) => answered(Err(CommandError::NoDirectory)),
        Err(error) => end(EXIT_USAGE, &error),
    }
}

fn set_up(done: Result<(), SetupError>) -> ExitCode {
    done.map_or_else(|error| end(setup_status(&error), &error), |()| ExitCode::SUCCESS)
}

/// Completes the set-up of a member, beside its server if that runs in this process.
fn run_member(prepared: Result<Prepared, SetupError>, bug: Option<Bug>) -> ExitCode {
    let (config, settle) = match prepared {
        Ok(Prepared { foreground: Some(config), settle }) => (config, settle),
        Ok(Prepared { foreground: None, settle }) => return set_up(settle()),
        Err(error) => return set_up(Err(error)),
    };
    std::thread::spawn(|| {
        if let Err(error) = settle() {
            end(setup_status(&error), &error);
            stderr::finish();
            // Like a crash, this loses nothing.
            std::process::exit(setup_status(&error).into());
        }
    });
    match Arguments::read(["beanpole".into(), "--config".into(), config.into()].into_iter()) {
        Ok(arguments) => serve(&arguments, bug),
        Err(error) => end(EXIT_USAGE, &error),
    }
}

fn manage(arguments: ClusterArguments, shared: &Shared) -> ExitCode {
    match &arguments.command {
        ClusterCommand::Recover(recover) => {
            keep_files_private();
            let (recover, data_dir) = (recover.clone(), std::env::var_os("BEANPOLE_DATA_DIR"));
            told(backup::recover_member(arguments, &recover, data_dir, &say), shared.json)
        }
        ClusterCommand::Certificates(wanted) => match certificates::run(wanted) {
            Ok(text) if shared.json => {
                answered(cluster::show(&Reply::Done { text }, true, shown, &mut stdout()))
            }
            done => said(done),
        },
        _ => at(shared, |target| {
            answered(cluster::run_at(&arguments, &target.member(), &mut stdout()))
        }),
    }
}

fn manage_tokens(line: TokenLine, shared: &Shared) -> ExitCode {
    let (json, out) = (shared.json, &mut stdout());
    match line {
        TokenLine::List => {
            at(shared, |it| answered(block_on(tokens::list(&it.member(), json, out))))
        }
        TokenLine::Revoke { name } => {
            at(shared, |it| answered(block_on(tokens::revoke(&it.member(), name, json, out))))
        }
        TokenLine::New { token, file, is_offline } => {
            let target = match file.is_some() || is_offline {
                true => Ok(None),
                false => tokens::target(shared),
            };
            match target {
                Ok(None) => said(token::create(&token, file.as_deref(), json, out)),
                Ok(Some(target)) => {
                    match block_on(tokens::create(&target.member(), &token, json, out)) {
                        Ok(Err(refusal)) => end(EXIT_FAILED, &refusal),
                        created => answered(created.map(|_| true)),
                    }
                }
                Err(error) => end(EXIT_USAGE, &error),
            }
        }
    }
}

fn said(done: Result<String, impl std::fmt::Display>) -> ExitCode {
    done.map(|text| say(&text))
        .map_or_else(|error| end(EXIT_FAILED, &error), |()| ExitCode::SUCCESS)
}

fn keep_sessions(arguments: AgentArguments, enrolment: AgentEnrolment) -> ExitCode {
    let arguments = match not_its_own_member(Invocation::Agent(arguments)) {
        Ok(Invocation::Agent(arguments)) => arguments,
        Ok(_) => unreachable!("the check returns what it got"),
        Err(error) => return end(EXIT_USAGE, &error),
    };
    let profile = match agents::prepare(&arguments, enrolment) {
        Ok(Start::Here(profile)) => profile,
        Ok(Start::Service) => {
            print("The agent is running as the systemd unit beanpole-agent.\n");
            return ExitCode::SUCCESS;
        }
        Err(error) => return set_up(Err(error)),
    };
    logging::start(u8::from(arguments.verbose), LogFormat::Text);
    match agent::run_with(&arguments, std::env::var_os("BEANPOLE_METRICS"), profile) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ AgentError::Listen { .. }) => end(EXIT_ADDRESS, &error),
        Err(error @ (AgentError::Options(_) | AgentError::Config(_))) => end(EXIT_USAGE, &error),
        Err(error) => end(EXIT_FAILED, &error),
    }
}
