//! What people do to a cluster while the workload runs.
//!
//! `bulk` is an operator who runs bulk commands and takes `backups`, through the command line (`cli`).
//! `tenant` is a client with narrow permissions. Both have tubes of their own, so they know which jobs must be
//! there (`inventory`), and record each comparison as an audit. `actor` runs them in threads. `admin` is an
//! operator on another host, with a profile from `login`. `kept_rules` follows some rules through an upgrade.

mod actor;
mod admin;
mod backups;
mod bulk;
mod cli;
mod inventory;
mod kept_rules;
mod tenant;

pub(crate) use actor::Actor;
pub(crate) use admin::Admin;
pub(crate) use backups::TakenBackup;
pub(crate) use bulk::Operator;
pub(crate) use cli::{Cli, retry};
pub(crate) use kept_rules::{expect_kept_rules, set_kept_rules};
pub(crate) use tenant::Tenant;
