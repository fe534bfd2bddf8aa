//! Puts and takes millions of jobs, and checks that each arrives once, intact and in order.

pub(crate) mod fill;
pub(crate) mod jobs;
pub(crate) mod judge;
pub(crate) mod progress;
pub(crate) mod take;

#[cfg(test)]
mod tests;
