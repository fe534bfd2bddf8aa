//! The client ports.
//!
//! [`Ports`] binds them before the server starts. [`Listeners`] accepts clients on them while the member can serve,
//! and hands each one to `connection`.

mod listeners;
mod ports;
mod second_start;
mod socket;

pub(crate) use listeners::{Listeners, Port};
pub(crate) use ports::Ports;
pub(crate) use socket::once_there_is_space;
