//! What the connections of a member share: the registry of clients, authentication, the admission of handshakes and
//! puts, their share of the thread, counters and the replies to reads. Start with [`ServerContext`].
//!
//! This layer knows a connection only as a [`Client`], and must not import `connection`.

mod admission;
mod authenticator;
mod clients;
mod contacts;
mod counters;
mod facts;
mod handshakes;
mod lists;
mod old_clients;
mod overdue;
mod polls;
pub(crate) mod reads;
mod recorder;
mod refusals;
mod server_context;
mod slices;
mod slots;
mod views;
mod wake;

pub(crate) use admission::{PutVerdict, PutWait, SLOWDOWN, WAIT_MAX};
pub(crate) use authenticator::{Admitted, first_line};
pub(crate) use clients::{
    CHANNEL_BYTES, CONNECTION_BYTES, Client, Clients, TRUNK_OUTPUT_BYTES_MAX,
};
pub(crate) use contacts::{AgentLink, Contact};
pub(crate) use counters::LocalCounters;
pub(crate) use facts::MemberFacts;
pub(crate) use lists::ListPass;
pub(crate) use overdue::watch_overdue;
pub(crate) use reads::{COUNTED, ReadContext};
pub(crate) use recorder::Recorder;
pub(crate) use server_context::ServerContext;
pub(crate) use slots::Slots;
pub(crate) use views::Views;
pub(crate) use wake::Wake;
