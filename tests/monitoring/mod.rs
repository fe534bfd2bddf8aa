//! How operators watch a queue: metrics, problems, monitors and the console.

pub(crate) mod console;
pub(crate) mod metrics;
pub(crate) mod monitors;
pub(crate) mod problems;
