//! The commands that set up a secure cluster and manage access to it: `members` has `cluster create`, `cluster invite`,
//! `join` and `login`, `agents` has `agent --join`, and `tokens` has `token`.
//! The work is done by `beanpole_setup`.

pub(crate) mod agents;
pub(crate) mod members;
pub(crate) mod tokens;
