//! The pages. Each file asks the server for what a page shows, and has its template in `templates`.

pub(super) mod act;
pub(super) mod cluster;
pub(super) mod failed;
mod failed_filter;
pub(super) mod failure;
pub(super) mod files;
pub(super) mod finished;
mod frame;
pub(super) mod job;
pub(super) mod log;
pub(super) mod login;
pub(super) mod operation;
pub(super) mod overview;
pub(super) mod pause;
pub(super) mod put;
pub(super) mod rules;
pub(super) mod schedules;
pub(super) mod search;
pub(super) mod tube;
pub(super) mod tubes;
