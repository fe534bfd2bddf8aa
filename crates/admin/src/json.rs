//! The JSON of requests and replies. These functions are neither generic nor async, so the large code that serde
//! derives is compiled here, and not again in each crate that calls them.

use beanpole_protocol::admin::{Reply, Request};

pub(crate) fn request_line(request: &Request) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(request).map(with_newline)
}

/// A reply as it is sent, with its newline.
///
/// # Errors
///
/// serde_json rejects a value.
pub fn reply_line(reply: &Reply) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(reply).map(with_newline)
}

pub(crate) fn read_request(line: &[u8]) -> serde_json::Result<Request> {
    serde_json::from_slice(line)
}

pub(crate) fn read_reply(line: &[u8]) -> serde_json::Result<Reply> {
    serde_json::from_slice(line)
}

fn with_newline(mut line: Vec<u8>) -> Vec<u8> {
    line.push(b'\n');
    line
}
