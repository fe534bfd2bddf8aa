//! What `move` and `import --to` share: the `target` at which they stage and publish jobs, their `patience` with an outage,
//! and their `report`. The `watchdog` tells of stalls. `unconfirmed` keeps one method from repeating the work
//! of another.

mod error;
mod patience;
mod report;
mod target;
pub(crate) mod unconfirmed;
mod watchdog;

pub use self::error::TransferError;
pub use self::patience::Routes;
pub(crate) use self::patience::{Control, Patience};
pub(crate) use self::report::{Counts, REMINDER_INTERVAL, Report, State, listed, warn};
pub(crate) use self::target::{BATCH_BYTES_MAX, Target, Transfer};
pub(crate) use self::watchdog::Watchdog;
