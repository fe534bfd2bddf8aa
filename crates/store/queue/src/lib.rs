//! The queue: a deterministic state machine.
//!
//! It does no I/O, reads no clock, draws no random number and iterates no hash map, so the same
//! batches give the same outcomes and the same state on every member.
//!
//! Most files add methods to one type, [`Queue`]. Each directory imports only from those that are
//! listed before it, but may call any of these methods. Start reading at [`Queue::apply`].
//!
//! - `ops`: the contents of log entries.
//! - `state`: the data, its digests and validation, and the work quota.
//! - `index`: the indexes over jobs, and eviction from memory.
//! - `apply`: what each entry does to the state.
//! - `read`: statistics, listings and invariants.
//! - `checkpoint`: exports the state as records, and restores it.
//! - `rebuild`: the records of a new queue, from a backup, an import or a damaged directory.

mod apply;
mod checkpoint;
mod index;
mod ops;
mod planted;
mod read;
mod rebuild;
mod state;
#[cfg(test)]
mod tests;

use ops::{ids, level, log};

pub use apply::dispatch::{Nobody, Observer};
pub use apply::early::SessionTubes;
pub use apply::entry::Applying;
pub use apply::keys::{KEY_WINDOW, KEYS_BYTES_MAX, KEYS_MAX};
pub use apply::member::MemberStatus;
pub use apply::scope::SessionScope;
pub use apply::tube_rules::MissedRun;
pub use beanpole_protocol::admin::JobState as JobStateName;
pub use checkpoint::loading::HotLimit;
pub use ids::{
    ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, OpNumber, SessionId, TubeId,
};
pub use index::bytes::ByteCount;
pub use level::Level;
pub use log::{
    Action, Batch, EarlyAction, JobCommand, LIMIT_MAX, Limits, LimitsChange, Numbered, Op,
    OperatorAction, Part, PutKey, RESERVED_JOBS_MAX_DEFAULT, SESSIONS_MAX_DEFAULT,
    TUBES_MAX_DEFAULT, TokenHash, Turn, WATCHES_MAX_DEFAULT, Wait,
};
pub use ops::credentials::{
    CREDENTIALS_MAX, Credential, CredentialBook, CredentialKind, CredentialsChange,
    InvitationRecord, TokenRecord,
};
pub use ops::peer::Peer;
pub use ops::precondition::{CommandStart, Precondition};
pub use ops::transfer::TransferStep;
pub use ops::unreceived::{UNRECEIVED_MAX, Unreceived};
pub use ops::work_scope::WorkScope;
pub use read::commands::{Counters, JobStats, TubeStats};
pub use read::failed::FailedFilter;
pub use read::listing::Worker;
pub use read::pools::{Hold, HoldRule};
pub use read::search::BodySearch;
pub use read::tables::table_bytes_max;
pub use read::walk::{JobWalk, Take, WalkError};
pub use rebuild::backup::Backup;
pub use rebuild::founding::{
    FoundingJob, FoundingNumbers, FoundingPlace, founding_records, import_records,
};
pub use rebuild::remains::{Doubts, Remains};
pub use state::outcome::{Attachment, KeptOutcome, OperatorOutcome, Outcome};
pub use state::validation::{Item, RestoreError};
pub use state::work::{HANDED_OUT_BYTES_MAX, WORK_QUOTA_JOBS};
pub use state::{
    Body, ColdBody, ColdInMemory, ColdJobs, Deletion, Failure, FailureCause, FailureEvent, Fate,
    Job, JobTime, KEPT_OUTCOMES_MAX, Order, PAUSED_PATTERNS_MAX, PatternPauses, Place, Queue,
    RULE_PATTERNS_MAX, Record, Shelf,
};
