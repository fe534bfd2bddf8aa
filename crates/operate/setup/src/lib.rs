//! Sets up the hosts of a secure cluster. The result is ordinary files and settings.
//!
//! `host` plans and makes every change of a member's files, in its `layout` and with its `configuration`, and `startup`
//! makes it a voter once it runs. A `profile` has the credentials of an agent or an operator, which come from `enrolment`
//! and `renewal`. Both kinds of host find their `cluster` with a join `token`, and judge it by the rule in `trust`.
//! `declared_member` and `declared_client` take a declared secret in place of a join token. A member invites the shared agent
//! of its host itself, in `shared_access`.
//!
//! `files` writes each file atomically, and every command can be repeated after an interruption. A key rotation changes
//! a member's `rotation_files`.

mod cluster;
mod configuration;
mod declared_client;
mod declared_member;
mod directory_lock;
mod enrolment;
mod error;
mod files;
mod hidden_arguments;
mod host;
mod layout;
mod member_list;
mod open_dir;
mod profile;
mod renewal;
mod retries;
mod rotation_files;
mod seen_files;
mod shared_access;
mod startup;
mod token;
mod toml_editor;
mod trust;

pub use configuration::{CLIENT_SOCKET, MEMBER_PORT_OFFSET, MemberAddress};
pub use declared_client::DeclaredAccess;
pub use declared_member::DeclaredMember;
pub use error::SetupError;
pub use files::{
    check_new_dir, clear_state, create_dir, read_state, replace_private, state_dir, write_state,
};
pub use hidden_arguments::hide_secret_arguments;
#[cfg(any(test, feature = "model"))]
pub use host::model;
pub use host::{Applied, Choices, HostLock, Keys, Plan};
pub use layout::{Layout, Service};
pub use profile::Profile;
pub use rotation_files::RotationFiles;
pub use shared_access::admit_shared_agent;
pub use startup::{establish, found, has_peers, join, recovery_key, wait_until_serving};
pub use token::{JoinToken, NewInvitation, Role, Secret, read_recovery_key};
