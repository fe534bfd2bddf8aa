//! Access to the machine: disk, memory, clocks, sockets, DNS, random numbers and output.
//!
//! Only this crate calls the system for them, so that tests and the [simulation](simulated) can replace them.
//! Begin with [`disk`] and [`memory`].

pub mod btrfs;
pub mod busy_time;
pub mod bytes_at;
pub mod chain;
pub mod clock;
pub mod connect_error;
pub mod damaged_dir;
pub mod disk;
pub mod draft;
pub mod endpoint;
pub mod histogram;
pub mod lines;
pub mod listener;
pub mod liveness;
pub mod memory;
pub mod named_path;
pub mod net;
pub mod offload;
pub mod open_files;
pub mod periodic;
pub mod process;
pub mod progress;
pub mod random;
pub mod receipts;
pub mod shell;
pub mod simulated;
pub mod stderr;
pub mod task;
#[cfg(feature = "text")]
pub mod text;
pub mod throttle;
pub mod worker;
