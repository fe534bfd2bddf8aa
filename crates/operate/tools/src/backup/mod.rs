//! `beanpole backup`, `beanpole restore` and `beanpole cluster recover`.
//!
//! For a backup, the member makes a checkpoint that has everything clients were told before (`make`), and this
//! process copies its files (`copy`, `archive`), from another host with `download`.
//! `saving` verifies the result, and `retention` removes older backups.
//! `note` is the file that says what a backup has; it is written last, so that
//! a backup without it is unfinished. `reading` checks a backup, and `restore` makes a new data directory from it.
//! `salvage` makes one from a damaged directory, or from that of a member whose cluster is lost. `report` says what that loses.
//! `later_access` keeps both from undoing the revocations that the host knows.
//! `restored` reports what the new directory has, and `command` has the commands.

mod archive;
mod command;
mod copy;
mod download;
mod error;
mod later_access;
mod make;
mod note;
mod reading;
mod report;
mod restore;
mod restored;
mod retention;
mod salvage;
mod saving;

pub use archive::STANDARD_STREAM;
pub use command::{back_up, recover_in_place, recover_member, verify};
pub use error::BackupError;
pub use restore::{Kept, Restoration};
pub use restored::{Outcome, Restored};
pub use retention::newest_in;
pub use salvage::{confirmation, members_of, recover_damaged};
