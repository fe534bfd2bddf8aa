//! Sends the newest checkpoint to another member as a snapshot, and receives one.
//!
//! `sender` sends the checkpoint file as it is, and then the run files that it lists and the
//! receiver lacks. `SnapshotSource` keeps these files, and the log after the checkpoint, while they are
//! sent.
//!
//! `receiver` answers the sender, with one `transfer` at a time, whose files are written by
//! `incoming_file`. `loading` verifies the files and builds the state. Only then does openraft get
//! the snapshot: it serves no requests while it installs one, and this way that is only a swap.
//! After a crash in between, `log_alignment` makes the log fit the checkpoint at the next start.
//!
//! Nothing here knows how the messages travel ([`Call`]) or decides whether a snapshot is
//! installed: openraft does.

mod blocking_work;
mod call;
mod incoming_file;
mod loading;
mod log_alignment;
mod messages;
mod receiver;
mod refusal;
mod sender;
mod transfer;

pub use crate::snapshot_source::SnapshotSource;
pub use crate::state::LoadedSnapshot;
pub use call::{Call, CallError};
pub(crate) use loading::ReceiverContext;
pub(crate) use log_alignment::align_log;
pub use messages::{installed, refused};
pub use receiver::{Received, Receiver, Response};
pub use sender::{SendError, send};
