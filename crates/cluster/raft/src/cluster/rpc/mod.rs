//! Messages between members, and the code that sends and receives them.
//!
//! [`messages`] defines the wire format. [`network`] sends openraft's RPCs, with [`append_stream`]
//! for replication and [`throttle`] for members that lag. [`forwarder`] sends client ops to the
//! leader, and [`queries`] makes one-off requests such as ReadIndex. [`inbound`] is the receiving
//! end of all of them, and [`intake`] holds back the entries that cannot be stored.

mod append_stream;
pub(super) mod forwarder;
pub(super) mod inbound;
mod intake;
pub(super) mod messages;
pub(super) mod network;
pub(super) mod queries;
mod throttle;
