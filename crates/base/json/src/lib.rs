//! The JSON of admin requests and replies, for operators' connections and for the links between members.
//!
//! serde derives half a megabyte of code for these types. The functions here are neither generic nor async, so that
//! code is compiled once, and not in each crate that calls them.

use beanpole_protocol::admin::{Reply, Request};

/// Encodes a request, without a newline.
///
/// # Errors
///
/// serde_json rejects a value, such as a path that is not UTF-8.
pub fn encode_request(request: &Request) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(request)
}

/// Encodes a reply, without a newline.
///
/// # Errors
///
/// As [`encode_request`].
pub fn encode_reply(reply: &Reply) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(reply)
}

/// Decodes a request.
///
/// # Errors
///
/// It is not JSON, or not a request that this version knows.
pub fn decode_request(json: &[u8]) -> serde_json::Result<Request> {
    serde_json::from_slice(json)
}

/// Decodes a reply.
///
/// # Errors
///
/// It is not JSON, or not a reply that this version knows.
pub fn decode_reply(json: &[u8]) -> serde_json::Result<Reply> {
    serde_json::from_slice(json)
}
