//! Why a move has ended early.

use std::io;

use crate::transfer::Failure;
use crate::transfer::unconfirmed::{INTERRUPTED_MOVE, INTERRUPTED_MOVE_ADVICE};
use beanpole_protocol::CommandName;

/// The result of work at both ends.
pub(super) type Outcome<T> = Result<T, Failure<MoveError>>;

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
    /// The output cannot be printed.
    #[error("cannot write the output: {0}")]
    Print(#[from] io::Error),
}

impl MoveError {
    /// Whether the cause can pass while the command waits.
    pub(super) fn is_temporary(&self) -> bool {
        let Self::Refused { reply, .. } = self else { return matches!(self, Self::Server { .. }) };
        ["DRAINING", "INTERNAL_ERROR", "OUT_OF_MEMORY", INTERRUPTED_MOVE]
            .iter()
            .any(|it| reply.starts_with(it))
    }

    /// The error without the advice to repeat the command.
    pub(super) fn without_advice(&self) -> String {
        match self {
            Self::Refused { address, command, reply } => {
                format!("{address} answers {reply} to `{command}`")
            }
            error => error.to_string(),
        }
    }
}

impl From<MoveError> for Failure<MoveError> {
    fn from(error: MoveError) -> Self {
        Self::Command(error)
    }
}

/// What the operator can do about a refusal.
fn advice(command: CommandName, reply: &str) -> &'static str {
    match (command, reply.split(' ').next().unwrap_or_default()) {
        _ if reply == INTERRUPTED_MOVE => INTERRUPTED_MOVE_ADVICE,
        _ if reply.starts_with("an incomplete body") => {
            "A crash of beanstalkd has damaged that job. Send it `delete` with the job's id"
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
