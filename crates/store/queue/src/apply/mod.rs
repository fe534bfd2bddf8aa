//! Applies log entries to the state. Every outcome must depend only on the state and the entry.
//!
//! Start at `entry`, which fires timers (`deadline`), resumes unfinished work (`continuation`) and
//! then has `dispatch` route each op. `commands` has the commands on single jobs, and `waiting` decides which
//! blocked `reserve` gets a job. Work that can involve any number of jobs is charged to the entry's
//! [quota](crate::WORK_QUOTA_JOBS). A change of behavior needs a new [level](crate::Level), because
//! old logs must replay identically.

pub(crate) mod commands;
mod continuation;
pub(crate) mod deadline;
pub(crate) mod dispatch;
pub(crate) mod early;
pub(crate) mod entry;
mod hearing;
mod held_timers;
pub(crate) mod keys;
mod leased;
mod limits;
pub(crate) mod member;
mod operator;
mod overrun;
mod pools;
mod precondition;
mod release_order;
mod rollout;
pub(crate) mod scope;
mod session;
mod shaping;
mod transfer;
mod tube;
pub(crate) mod tube_rules;
mod unreceived;
mod waiting;
