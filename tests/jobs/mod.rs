//! What happens to jobs: rules, who holds them, and what operators see and change.

pub(crate) mod admin_requests;
pub(crate) mod confirmed_actions;
pub(crate) mod holding;
pub(crate) mod rules;
