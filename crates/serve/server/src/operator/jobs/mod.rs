//! Requests about jobs, tubes and rules. Listings (`tubes`, `listing`, `failed`, `stats`) come from this member's own state,
//! and `finished` completes its records from the other members. Changes (`changes`, `rules`, `staging`) are sent to the
//! leader. `rule_checks` and `pool_checks` validate new rules.

pub(crate) mod backlog;
pub(super) mod changes;
pub(super) mod failed;
pub(super) mod finished;
pub(super) mod listing;
pub(super) mod pauses;
mod pool_checks;
pub(super) mod rule_checks;
pub(super) mod rules;
pub(super) mod staging;
pub(super) mod stats;
pub(super) mod tubes;
