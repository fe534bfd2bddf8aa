//! What `move` and `import --to` share: the `target` at which they stage and publish jobs, and their `report`.

mod error;
mod report;
mod target;

pub use self::error::{Failure, TransferError};
pub(crate) use self::report::{Counts, Report, State, announce_at_least_once, warn};
pub(crate) use self::target::{BATCH_BYTES_MAX, Patience, Target, Transfer};
