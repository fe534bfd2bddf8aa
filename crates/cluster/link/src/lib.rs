//! Connections between members: authenticated, framed TCP. Knows nothing of Raft or of the queue.
//!
//! [`dial`](dial()) makes a connection, [`MemberPort`] accepts them, and `handshake` authenticates
//! both sides. A [`Link`] then carries frames (`frame`), or requests and answers (`call`). A
//! [`LinkPool`] keeps links for short requests.
//!
//! # Authentication
//!
//! All members of a cluster share one secret. Both sides prove that they know it, over fresh random
//! numbers of both, before anything else is read. All integers are little-endian:
//!
//! | # | From | Bytes |
//! |---|---|---|
//! | 1 | dialler | `bnpl`, version u16, flags u16, 32 random bytes |
//! | 2 | acceptor | `bnpl`, version u16, flags u16, 32 random bytes |
//! | 3 | dialler | purpose u8, cluster u128, own id u64, id it wants to reach u64, proof |
//! | 4 | acceptor | verdict u16, own cluster u128, own id u64, proof |
//!
//! A proof is HMAC-SHA256 with the secret over a label that differs for the two sides, and all
//! bytes of the handshake so far. So a recorded handshake cannot be replayed, a proof cannot be
//! sent back to its sender, and an answer meant for another member is noticed.
//!
//! **The dialler proves first.** Anybody can dial a member. A stranger must learn only the version,
//! not the ids, and get no proof on which to test guesses of the secret. If the proof in message 3
//! is wrong, its claims are ignored, and message 4 has the verdict "bad proof" and zeros in all
//! other fields. If it is right, the acceptor checks whether it is the wanted member, and signs its
//! verdict in any case: so two members with swapped addresses notice it. A stranger at an address
//! that we dial does get ids and a proof, since one side has to begin. So a secret should be random
//! bytes and not a word.
//!
//! A process that belongs to no cluster yet has the id 0, and accepts only [`Purpose::Join`] to 0.
//!
//! Flag 2 says that the first 8 random bytes of a greeting are the same for the life of the process.
//! They tell a member from its clone. The acceptor sets it only if the dialler has.
//!
//! # Encryption
//!
//! Flag 1 offers TLS. If both greetings have it, TLS begins after them, and everything else is inside.
//! So members with certificates and members without any understand each other, and a cluster moves to
//! TLS one member at a time. Who takes the offer out on the way is noticed, because the proofs are
//! over the greetings too. Until TLS is required, a member whose certificate is refused is dialled
//! again without it: a date that was forgotten must not split the cluster.
//!
//! Without TLS, frames are neither encrypted nor signed: who can read or change packets can read jobs,
//! and take over a connection after its handshake.

mod call;
mod dial;
mod encryption;
mod error;
mod expected;
mod failures;
mod frame;
mod handshake;
mod identity;
mod pool;
mod port;
mod refusals;
mod round_trips;
mod stream;
#[cfg(test)]
mod tests;

pub use call::{Caller, serve};
pub use dial::dial;
pub use error::{DialError, LinkError, RejectReason};
pub use expected::ExpectedMember;
pub use frame::{FRAME_BYTES_MAX, Frame, FrameDecoder, write_frame};
pub use handshake::{LINK_BYTE, PROTOCOL_VERSION};
pub use identity::{LocalIdentity, Peer, Purpose, Secret, SecretError};
pub use pool::{LinkPool, PoolLimits};
pub use port::{Guests, HANDSHAKES_MAX, MemberPort};
pub use round_trips::RoundTrip;
pub use stream::{BUFFERED_BYTES_MAX, Link, LinkReader, LinkWriter};
