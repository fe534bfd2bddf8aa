//! The queue: a pure state machine.
//!
//! It does no I/O, reads no clock, draws no random number and iterates no hash map: the same
//! batches give the same outcomes and the same state on every member.
//!
//! | Files | What they have |
//! |---|---|
//! | `ops` | what log entries contain |
//! | `state` | the data, with a file for each kind, and the outcomes of ops |
//! | `dispatch` | from a batch to one op |
//! | `commands`, `keys` | what ops do to one job; puts that come again |
//! | `scope` | ops of clients that are restricted to some tubes |
//! | `waiting`, `deadline`, `continuation`, `work` | who gets a job; timers; work that is too long for one entry |
//! | `member`, `hearing`, `session`, `leased`, `release_order`, `tube` | how these come and go |
//! | `listing`, `walk` | tubes, workers and selected jobs, page by page |
//! | `tube_rules`, `operator` | what tubes do by themselves, and what operators do with them |
//! | `failed` | which jobs count as failed, and their retry |
//! | `rollout`, `precondition` | how new rules reach many tubes; which jobs a bulk command may still change |
//! | `limits`, `tables` | limits of the above, and the memory that they take up |
//! | `jobs`, `cold`, `recall` | the indexes over jobs, and those that are not in memory |
//! | `checkpoint`, `restore`, `loading`, `rules` | the whole state as records, and back |
//! | `verification` | whether such records are consistent |
//! | `backup` | the records of a backup, as those of a new queue |
//! | `remains`, `repeats` | the same for what is left of a damaged queue |
//! | `founding` | the records of a queue that begins with jobs from elsewhere |
//! | `digest`, `invariants`, `reads` | what members compare, tests check, and clients ask |

mod backup;
mod checkpoint;
mod cold;
mod commands;
mod continuation;
mod deadline;
mod digest;
mod dispatch;
mod early;
mod failed;
mod founding;
mod hearing;
mod invariants;
mod jobs;
mod keys;
mod leased;
mod limits;
mod listing;
mod loading;
mod member;
mod operator;
mod ops;
mod precondition;
mod reads;
mod recall;
mod release_order;
mod remains;
mod repeats;
mod restore;
mod rollout;
mod rules;
mod scope;
mod session;
mod state;
mod tables;
#[cfg(test)]
mod tests;
mod tube;
mod tube_rules;
mod verification;
mod waiting;
mod walk;
mod work;

pub use self::ops::credentials::{
    CREDENTIALS_MAX, Credential, CredentialBook, CredentialKind, CredentialsChange,
};
pub use backup::Backup;
pub use dispatch::{Nobody, Observer};
pub use early::SessionTubes;
pub use failed::FailedFilter;
pub use founding::{FoundingJob, FoundingNumbers, FoundingPlace, founding_records};
pub use ops::peer::Peer;
pub use ops::precondition::{CommandStart, Precondition};
use ops::{ids, level, log};

pub use ids::{
    ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, OpNumber, SessionId, TubeId,
};
pub use keys::{KEY_WINDOW, KEYS_BYTES_MAX, KEYS_MAX};
pub use level::Level;
pub use listing::Worker;
pub use loading::HotLimit;
pub use log::{
    Action, Batch, EarlyAction, JobCommand, LIMIT_MAX, Limits, LimitsChange, Numbered, Op,
    OperatorAction, Part, PutKey, RESERVED_JOBS_MAX_DEFAULT, SESSIONS_MAX_DEFAULT,
    TUBES_MAX_DEFAULT, TokenHash, Turn, WATCHES_MAX_DEFAULT, Wait,
};
pub use member::MemberStatus;
pub use reads::{Counters, JobStateName, JobStats, TubeStats};
pub use remains::{Doubts, Remains};
pub use rules::{Item, RestoreError};
pub use scope::SessionScope;
pub use state::outcome::{Attachment, KeptOutcome, OperatorOutcome, Outcome};
pub use state::{
    Body, ColdBody, ColdInMemory, ColdJobs, Failure, FailureCause, FailureEvent, Fate, Job,
    JobTime, KEPT_OUTCOMES_MAX, Order, Place, Queue, RULE_PATTERNS_MAX, Record, Shelf,
};
pub use tables::table_bytes_max;
pub use walk::{JobWalk, Take, WalkError};
pub use work::{HANDED_OUT_BYTES_MAX, WORK_QUOTA_JOBS};
