//! `beanpole cluster`: creates, inspects and changes a cluster.

mod certificates;
mod check;
mod clients;
mod create;
mod init;
mod invite;
mod limits;
pub(super) mod members;
mod recover;
mod recovery_key;
mod rotate;
mod status;
#[cfg(test)]
mod tests;

use std::io::{Write, stdout};

use clap::{Args, Subcommand};

use super::answer::{CommandError, Exchange, answered};
use super::connection::{ConnectionArguments, Purpose, block_on};
use super::exit::Step;
use super::values::read_member;
use beanpole_admin::AtMember;
use beanpole_config::read_dialled;
use beanpole_planted::Bug;
use beanpole_protocol::admin::{AdviceKind, ProblemKind, Request, SetupRequest};

/// Create, inspect and change a cluster
#[derive(Debug, Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Exit status: 0 done; 1 refused, `check` says that the member is needed, or \
                  `status --fail-on` has found something; 5 bad usage; 69 no member answers."
)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: ConnectionArguments,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Init(init::Arguments),
    Status(status::Arguments),
    /// List the agents, operators and monitors, with their versions, last contacts and certificates
    Clients,
    /// Manual setup: add a waiting server to the cluster
    Add {
        /// Its member address, HOST:PORT
        #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
        address: String,
    },
    Remove(members::Remove),
    Replace(members::Replace),
    Recover(recover::Arguments),
    /// Print the key that a restore needs to keep the access of agents and operators
    RecoveryKey,
    Certificates(certificates::Arguments),
    /// Transfer leadership to another member
    Transfer {
        /// Its id (default: the most up-to-date member)
        #[arg(value_name = "ID", value_parser = read_member)]
        to: Option<u64>,
    },
    Check(check::Arguments),
    /// Show the memory budget of this member, and how much of each share is used
    Memory,
    /// Show this member's starts, exits and checkpoints
    History,
    Limits(limits::Arguments),
    Create(create::Arguments),
    Invite(invite::Arguments),
    Rotate(rotate::Arguments),
    /// Hide a piece of advice in `cluster status` until its cause changes, or for good if it recurs by design
    Dismiss {
        /// Its kind, as `cluster status` shows it. Of the problems, only queue-replaced can be dismissed
        #[arg(value_name = "KIND", value_parser = [AdviceKind::NAMES, &[ProblemKind::QueueReplaced.name()]].concat())]
        kind: String,
        /// Show it again
        #[arg(long)]
        undo: bool,
    },
    /// Activate the features of this release now instead of a day after the upgrade, which then cannot be undone
    FinishUpgrade,
}

impl Arguments {
    pub(super) fn run(self, bug: Option<Bug>) -> Step {
        let Self { mut connection, command } = self;
        // A cron job discards the warning, and would report another cluster's health in place of this host's failure.
        if matches!(&command, Command::Status(it) if it.is_check())
            && let Some(dir) = connection.remote.bypassed_member(&connection.local)
        {
            connection.local.data_dir = Some(dir);
        }
        if matches!(command, Command::Recover(_) | Command::Certificates(_) | Command::Create(_)) {
            connection.remote.warn_if_given("this command works only on this host");
        }
        match command {
            Command::Recover(it) => it.run(connection, bug),
            Command::RecoveryKey => recovery_key::run(&connection),
            Command::Certificates(it) => it.run(connection.json),
            Command::Create(it) => it.run(connection, bug),
            Command::Invite(it) => it.run(&connection),
            Command::Rotate(it) => it.run(&connection),
            _ => {
                let member = connection.target_for(command.purpose())?.member();
                answered(command.send(&member, connection.json, &mut stdout()))
            }
        }
    }
}

impl Command {
    fn purpose(&self) -> Purpose {
        match self {
            Self::Status(it) if it.is_check() => Purpose::Vouch,
            Self::Check(_) => Purpose::Vouch,
            Self::Limits(it) if it.request().is_empty() => Purpose::Look,
            Self::Status(_) | Self::Clients | Self::Memory | Self::History => Purpose::Look,
            _ => Purpose::Change,
        }
    }

    /// Sends the command to a member, and writes the answers to `out`. Returns whether it was carried out; for
    /// `check`, whether the member can be stopped.
    ///
    /// # Panics
    ///
    /// For a command that [`Arguments::run`] runs in another way.
    fn send(
        &self,
        member: &AtMember,
        is_json: bool,
        out: &mut dyn Write,
    ) -> Result<bool, CommandError> {
        let exchange = &mut Exchange { member, is_json, out };
        block_on(async {
            let request = match self {
                Self::Init(it) => return it.run(exchange).await,
                Self::Status(it) => return it.run(exchange).await,
                Self::Clients => return clients::run(exchange).await,
                Self::Remove(it) => return it.run(exchange).await,
                Self::Replace(it) => return it.run(exchange).await,
                Self::Check(it) => return it.run(exchange).await,
                Self::Limits(it) => return it.run(exchange).await,
                Self::Add { address } => Request::Add { address: address.clone() },
                Self::Transfer { to } => Request::Transfer { to: *to },
                Self::Memory => Request::Memory,
                Self::History => Request::History,
                Self::Dismiss { kind, undo } => {
                    Request::Setup(SetupRequest::Dismiss { kind: kind.clone(), is_undone: *undo })
                }
                Self::FinishUpgrade => Request::Setup(SetupRequest::FinishUpgrade),
                Self::Recover(_)
                | Self::RecoveryKey
                | Self::Rotate(_)
                | Self::Certificates(_)
                | Self::Create(_)
                | Self::Invite(_) => unreachable!("it is no request to a running member"),
            };
            exchange.ask_and_show(request).await
        })
    }
}
