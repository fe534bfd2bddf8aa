//! Why a bench cannot begin, or cannot account for its jobs.

use std::io;

use serde::{Serialize, Serializer};

use beanpole_protocol::TubeName;

/// Why a bench cannot begin, or cannot account for its jobs.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// The flags are out of range.
    #[error("{0}")]
    Invalid(String),
    /// A connection has failed.
    #[error(
        "no answer from {0}: {1}. Check that an agent or a server listens there, without TLS, and that its cluster has a quorum"
    )]
    Unreachable(String, io::Error),
    /// A command has got this reply.
    #[error("the server answered `{0}` with {1}")]
    Refused(&'static str, String),
    /// A permission is missing.
    #[error(
        "the permissions put={0} and work={0} are needed. Run \"beanpole token set NAME --add 'put={0}' 'work={0}'\" on a \
         member, or choose a permitted tube with --tube"
    )]
    Forbidden(TubeName),
    /// The server does not accept bodies of this size.
    #[error("the server refuses jobs of {0} bytes. Lower --size, or raise the server's -z")]
    TooBig(usize),
    /// The tube is watched.
    #[error(
        "the tube {0} has workers, or another bench is using it. Those of a killed agent remain until its session \
         timeout. Choose an unused tube with --tube"
    )]
    HasWorkers(TubeName),
    /// The tube is not empty.
    #[error(
        "the tube {0} has jobs. Choose an unused tube with --tube. If an earlier bench has left them, `tube clear` \
         deletes them"
    )]
    HasJobs(TubeName),
    /// The tube delivers nothing.
    #[error("the tube {0} is paused. Resume it, or choose another tube with --tube")]
    Paused(TubeName),
    /// The tube merges puts.
    #[error(
        "the tube {0} has the rule coalesce, so merged jobs look lost. Choose another tube with --tube, or exempt this one \
         with \"beanpole tube set '{0}' coalesce=false\" on a member"
    )]
    Coalesces(TubeName),
    /// A worker has received the job with this id, which the bench has not put.
    #[error(
        "another client has put job {1}, which arrived through the tube {0}. That job was not deleted. Choose an unused tube \
         with --tube"
    )]
    ForeignJob(TubeName, u64),
    /// The tube counts more deletes than the bench has sent.
    #[error(
        "another client deletes jobs of the tube {0}, so they look lost. Choose a tube with --tube that is unused and belongs \
         to no pool"
    )]
    ForeignDeletes(TubeName),
    /// The tube has not become empty in time.
    #[error(
        "jobs are left in the tube {0}. Delete them with \"beanpole tube clear '{0}'\" on a member when they are no longer reserved"
    )]
    JobsLeft(TubeName),
    /// The system has refused a thread.
    #[error("cannot start a thread: {0}. Lower --connections")]
    Thread(io::Error),
}

impl Serialize for BenchError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
