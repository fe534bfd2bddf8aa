//! The idempotency key of a put, and its encoding in the log.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Identifies a put that comes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutKey {
    /// SHA-256 of the client's key.
    pub key: [u8; 32],
    /// The first bytes of the SHA-256 of the body.
    pub body: [u8; 16],
    /// Set if the put has waited while its member was away: the sequence number of the first key since then.
    pub since: Option<u64>,
}

/// The first two variants have the bytes of an `Option`, which earlier formats had here.
#[derive(Serialize, Deserialize)]
enum Encoded {
    None,
    Key([u8; 32], [u8; 16]),
    Late([u8; 32], [u8; 16], u64),
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
pub(super) fn serialize<S: Serializer>(
    key: &Option<Box<PutKey>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let encoded = match key.as_deref() {
        None => Encoded::None,
        Some(&PutKey { key, body, since: None }) => Encoded::Key(key, body),
        Some(&PutKey { key, body, since: Some(since) }) => Encoded::Late(key, body, since),
    };
    encoded.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Box<PutKey>>, D::Error> {
    let (key, body, since) = match Encoded::deserialize(from)? {
        Encoded::None => return Ok(None),
        Encoded::Key(key, body) => (key, body, None),
        Encoded::Late(key, body, since) => (key, body, Some(since)),
    };
    Ok(Some(Box::new(PutKey { key, body, since })))
}
