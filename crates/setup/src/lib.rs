//! Sets up the hosts of a secure cluster from a join token. The result is ordinary files and settings.
//!
//! `token` is the join token, and `redeem` uses it, with `retries`. `member` prepares a member in its `layout`, with a
//! `configuration`, and `settle` makes it a voter once it runs. `profile` has the credentials of an agent or an
//! operator. `files` writes each file atomically, and every step can be repeated after an interruption.
//!
//! After a disaster, a `replacement` exchanges the contents of a data directory, and `inheritance` gives them the keys.
//! `rejoin` decides what `join` does with a directory that has data.
//! A key rotation changes a member's `rotation_files`, and `succession` moves a profile to the new CA.
//! `declared_member` and `declared_client` take a declared secret in place of a join token.

mod configuration;
mod declared_client;
mod declared_member;
mod directory_lock;
mod error;
mod files;
mod inheritance;
mod layout;
mod member;
mod member_list;
mod open_dir;
mod profile;
mod redeem;
mod rejoin;
mod replacement;
mod retries;
mod rotation_files;
mod seen_files;
mod settle;
mod succession;
mod token;
mod toml_editor;

pub use configuration::{CLIENT_SOCKET, MEMBER_PORT_OFFSET, MemberAddress};
pub use declared_client::DeclaredAccess;
pub use declared_member::DeclaredMember;
pub use directory_lock::DirectoryLock;
pub use error::SetupError;
pub use files::replace_private;
pub use inheritance::{Keys, Restore, inherit_credentials, read_recovery_key};
pub use layout::{Layout, Service, state_dir};
pub use member::{prepare_first, prepare_joining, prepare_restored};
pub use profile::Profile;
pub use rejoin::{has_left, retire_obsolete};
pub use replacement::Replacement;
pub use rotation_files::RotationFiles;
pub use settle::{
    establish, found, has_peers, is_running_as_member, join, recovery_key, settings_to_take,
    wait_until_serving,
};
pub use token::{JoinToken, NewInvitation, Role, Secret};
