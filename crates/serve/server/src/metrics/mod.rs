//! Posts snapshots of the metrics on the [`Board`](beanpole_metrics::Board).
//!
//! The HTTP port runs on another thread and reads only these snapshots, so it answers even while the server is busy.

mod figures;
mod rate_limited;
mod series;
mod tubes;

pub(crate) use figures::keep_posted;
pub(crate) use series::keep_sampled;
pub(crate) use tubes::keep_copied;
