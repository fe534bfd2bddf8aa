//! Why a move has ended early.

use std::io;

use crate::transfer::TransferError;
use beanpole_protocol::CommandName;

/// The reply of a target's client port that stops a transfer by puts.
const INTERRUPTED_MOVE: &str = "`staged-move: interrupted`";

/// Why a move has ended early.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// A server cannot be reached, or its connection has failed.
    #[error("{address}: {source}")]
    Server {
        /// Which one.
        address: String,
        /// What went wrong.
        source: io::Error,
    },
    /// A server refuses a command.
    #[error(
        "{address} answers {reply} to `{command}`, so the remaining jobs were not moved. {}, then repeat \
         the command", advice(*command, reply)
    )]
    Refused {
        /// Which one.
        address: String,
        /// The command.
        command: CommandName,
        /// Its reply, which may be followed by the tube.
        reply: String,
    },
    /// A server has sent a job without the end of its body.
    #[error(
        "{address} answers an incomplete body for job {id} to `peek`, so the remaining jobs were not moved. A crash of \
         beanstalkd has damaged that job. Send it `delete` with the job's id, then repeat the command"
    )]
    DamagedJob {
        /// Which one.
        address: String,
        /// The job.
        id: u64,
    },
    /// The target at this address has the staged jobs of an interrupted move, which puts could bring again.
    #[error(
        "{0} answers {INTERRUPTED_MOVE} to `stats-tube`, so the remaining jobs were not moved. An interrupted move has \
         staged jobs there, which could arrive twice. Finish the move that `beanpole cluster status` names at the target, \
         then repeat the command"
    )]
    InterruptedMove(String),
    /// A worker may have got a job that was moved. The target remembers its key, and would not accept it again.
    #[error(
        "job {id} exists on both servers, because its TTR expired during the move. Delete it at the \
         source, not at the target, and repeat the command"
    )]
    Twice {
        /// Its id at the source.
        id: u64,
    },
    /// Both addresses lead to one queue.
    #[error("--from and --to are the same server, or members of one cluster")]
    Same,
    /// These staged jobs could not be deleted at the source.
    #[error(
        "the target has staged jobs that are still at the source, because workers hold them or their tube was not chosen: \
         {0}. Repeat the command to finish the transfer"
    )]
    Held(String),
    /// So many jobs are still at the source after the last pass.
    #[error(
        "jobs that are still at the source, because workers hold them or they have just arrived: {0}. Do not stop the \
         source. Repeat the command when its clients have stopped, or pass --follow"
    )]
    Left(u64),
    /// `--resume` lacks `--from`, but the source answers at this address.
    #[error(
        "a server is still running at the address of this transfer's source, and may have its jobs. Repeat the command \
         with --from {0}. If it is not the source, stop it while you run this command"
    )]
    SourceExists(String),
    /// The source has a job that equals a staged one of another transfer.
    #[error(
        "an unfinished move from {address} has staged jobs that this source seems to have too. If it is the same queue, \
         repeat the command with --resume {name}. Otherwise, finish that move first"
    )]
    Unrecognized {
        /// The other transfer.
        name: String,
        /// Its source.
        address: String,
    },
    /// `--resume` was given by a caller who may not stage jobs.
    #[error("--resume needs the permission admin at the target")]
    NoAdministrator,
    /// `move --resume` has published these jobs, whose source has since come back.
    #[error(
        "the source has jobs that `move --resume` has already delivered. Their ids: {0}. Delete them there, and \
         repeat the command. If this is another server with equal jobs, let its workers finish them"
    )]
    SourceReturned(String),
    /// The source has the job with this id in common with an imported binlog.
    #[error(
        "the source has jobs of a binlog that was imported into the target, wholly or in part, such as job {0}. They may \
         arrive twice. Stop the source, and repeat the import if it is unfinished. If this is another server with similar \
         ids and times, or to move all jobs regardless, pass --allow-duplicates"
    )]
    Imported(u64),
    /// The staged transfer has failed.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// The output cannot be printed.
    #[error("cannot write the output: {0}")]
    Print(#[from] io::Error),
}

impl MoveError {
    /// Whether the cause can pass while the command waits.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Refused { reply, .. } => ["DRAINING", "INTERNAL_ERROR", "OUT_OF_MEMORY"]
                .iter()
                .any(|it| reply.starts_with(it)),
            _ => matches!(self, Self::Server { .. } | Self::InterruptedMove(_)),
        }
    }

    /// The error without the advice to repeat the command.
    pub(super) fn without_advice(&self) -> String {
        match self {
            Self::Refused { address, command, reply } => {
                format!("{address} answers {reply} to `{command}`")
            }
            Self::InterruptedMove(address) => {
                format!("{address} answers {INTERRUPTED_MOVE} to `stats-tube`")
            }
            error => error.to_string(),
        }
    }
}

/// What the operator can do about a refusal.
fn advice(command: CommandName, reply: &str) -> &'static str {
    match (command, reply.split(' ').next().unwrap_or_default()) {
        (
            CommandName::Peek
            | CommandName::PeekReady
            | CommandName::PeekDelayed
            | CommandName::PeekBuried,
            "INTERNAL_ERROR",
        ) => "Resolve the unreadable job that the status of the source names",
        (CommandName::PauseTube, _) => {
            "Allow `manage` at the target, so that the pause can be kept, or end the pause at the source"
        }
        (_, "JOB_TOO_BIG") => "Raise the job size limit (-z) of the target",
        (_, "KEY_IN_USE") => {
            "An earlier attempt may have put this job into another tube. Delete that copy, wait ten minutes"
        }
        (CommandName::Put, "OUT_OF_MEMORY") => {
            "Raise the tube's max_jobs, or free memory or disk space"
        }
        (CommandName::ReserveJob, "OUT_OF_MEMORY") => {
            "Raise the tube's max_reserved or `cluster limits --held`, or stop its workers"
        }
        (CommandName::ReserveJob, "UNKNOWN_COMMAND") => "Upgrade beanstalkd to 1.12 or newer",
        (_, "UNKNOWN_COMMAND" | "NOT_FOUND") => {
            "Check the permissions: the source must allow `look` and `work`, and the target `put` \
             and, for buried jobs, `work`"
        }
        _ => "Check the log of that server",
    }
}
