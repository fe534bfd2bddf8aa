//! The requests with which `move` and `import --to` bring jobs into a cluster exactly once.
//!
//! A *transfer* is the cluster's record of one source. A command *stages* jobs in it, where they are durable but no client
//! sees them, and later *publishes* or discards each of them. Every change is a numbered step, which can be repeated.

use serde::{Deserialize, Serialize};

use super::tubes::JobBody;

/// The most jobs or tubes that one request or reply names.
pub const STAGING_ITEMS_MAX: usize = 256;

/// The most bytes of one body in a request. In base64, they fit into a message.
pub const STAGING_PIECE_BYTES_MAX: usize = 84 << 10;

/// The most ranges in the progress of a transfer.
pub const STAGING_RANGES_MAX: usize = 1024;

/// The highest id to which a transfer raises the next one. Ids stay exact in a JSON number.
pub const RAISED_ID_MAX: u64 = 1 << 52;

/// A request about transfers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum StagingRequest {
    /// List the transfers that have staged jobs.
    List,
    /// List a page of staged jobs, without their bodies.
    Jobs {
        /// The name of their transfer.
        transfer: String,
        /// How many to skip.
        from: usize,
    },
    /// Find the tubes in which no application has the permission `work`.
    Uncovered {
        /// The tubes to check.
        tubes: Vec<String>,
    },
    /// Find the imports that have published jobs, and whose binlogs have jobs in common with that of this sample.
    Related {
        /// The id and the creation time of the first job, of the last, and of some others.
        sample: Vec<u64>,
    },
    /// List the samples of the last imports that have published jobs.
    Imports,
    /// Give later jobs no id below `next`.
    RaiseIds {
        /// At most [`RAISED_ID_MAX`].
        next: u64,
    },
    /// Change a transfer.
    Step {
        /// Its name.
        transfer: String,
        /// A random number that identifies the running command.
        command: u64,
        /// One more than the number of the last step. [`StagingChange::Open`] ignores it.
        number: u64,
        /// The change.
        change: StagingChange,
    },
}

/// A change of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StagingChange {
    /// Create the transfer, or take it over and fence the command that had it.
    Open {
        /// The address or directory of the source, as it was typed.
        source: String,
        /// The host name that the source reports.
        host: String,
        /// As in [`StagingRequest::Related`]. The first 64 numbers are kept.
        sample: Vec<u64>,
    },
    /// Stage jobs. One whose id is staged already keeps its body and its position, and gets the other fields.
    Stage(Vec<StagingJob>),
    /// Add the next piece to the body of the job that was staged last.
    Append(JobBody),
    /// End the staging of jobs.
    Publish {
        /// The ids of the jobs that enter their tubes, in this order.
        publish: Vec<u64>,
        /// The ids of the jobs that stay at the source.
        discard: Vec<u64>,
        /// The progress to remember for the next command, as ranges of ids without their ends.
        done: Vec<(u64, u64)>,
    },
    /// Take the staged jobs of another transfer of the same source.
    Adopt {
        /// Its name.
        transfer: String,
        /// The number of its last step. Nothing is taken if it has changed since.
        number: u64,
    },
}

/// A job in a transfer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct StagingJob {
    /// Identifies it at the source.
    pub id: u64,
    /// Its tube.
    pub tube: String,
    /// Its priority.
    pub priority: u32,
    /// Its TTR, seconds.
    pub ttr: u32,
    /// The seconds until it is ready.
    pub delay: u32,
    /// Whether it is buried.
    pub is_buried: bool,
    /// Its age at the source, seconds.
    pub age: u64,
    /// A hash of its body. The server only stores it.
    pub hash: u64,
    /// The length of its body.
    pub bytes: u64,
    /// Its body, or the first piece of that.
    pub body: JobBody,
}

/// The answer to a [`StagingRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum StagingReply {
    /// The answer to [`StagingRequest::List`].
    List {
        /// In order of their names.
        transfers: Vec<TransferStatus>,
    },
    /// The answer to [`StagingRequest::Jobs`].
    Jobs {
        /// In the order in which they were staged.
        jobs: Vec<StagingJob>,
    },
    /// The answer to [`StagingRequest::Uncovered`].
    Uncovered {
        /// Empty if the server has no permissions.
        tubes: Vec<String>,
    },
    /// The answer to [`StagingRequest::Related`].
    Related {
        /// Their names.
        transfers: Vec<String>,
    },
    /// The answer to [`StagingRequest::Imports`].
    Imports {
        /// Each as in [`StagingRequest::Related`].
        samples: Vec<Vec<u64>>,
    },
    /// The answer to [`StagingRequest::RaiseIds`].
    Raised,
    /// The step is committed.
    Applied {
        /// Its number.
        number: u64,
        /// The jobs that it has not staged, by id.
        refused: Vec<(u64, StagingRefusal)>,
        /// The progress, from the last [`StagingChange::Publish`].
        done: Vec<(u64, u64)>,
    },
    /// A newer command has opened the transfer.
    Fenced,
}

/// Why a job is not staged. Checkpoints encode the variants by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum StagingRefusal {
    #[error("it exceeds the job size limit of the target. Raise -z there")]
    TooBig,
    #[error("the tube has reached its max_jobs at the target. Raise that, or let workers catch up")]
    TubeFull,
    #[error("the target has reached its tube limit. Raise it with `beanpole cluster limits`")]
    TubeLimit,
    #[error(
        "other transfers have staged jobs of this tube, or too many jobs. Finish those that `beanpole cluster status` lists"
    )]
    Busy,
}

/// A transfer that has staged jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct TransferStatus {
    /// Its name, which begins with `move-` or `import-`.
    pub name: String,
    /// The address or directory of its source, as it was typed.
    pub source: String,
    /// The host name of its source.
    pub host: String,
    /// The number of staged jobs.
    pub jobs: u64,
    /// The seconds since it was created.
    pub age: u64,
    /// The seconds since its last step.
    pub idle: u64,
}

impl TransferStatus {
    /// Whether its command seems to have ended. A running one takes many steps per second.
    pub fn is_interrupted(&self) -> bool {
        self.idle >= 3
    }

    /// Whether its source is a binlog, which keeps all its jobs.
    pub fn is_import(&self) -> bool {
        self.name.starts_with("import-")
    }
}

impl std::fmt::Display for TransferStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, source, jobs, idle, .. } = self;
        let noun = if *jobs == 1 { "job" } else { "jobs" };
        write!(f, "transfer {name} from {source} has staged {jobs} {noun}")?;
        if self.is_interrupted() {
            let command = if self.is_import() { "import" } else { "move" };
            write!(
                f,
                ", and was interrupted {idle} s ago. Repeat that {command}, or if its source no longer exists, run \
                 `beanpole move --resume {name}`"
            )?;
        }
        Ok(())
    }
}
