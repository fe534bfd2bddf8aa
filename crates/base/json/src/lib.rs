//! The JSON of admin requests and replies, for operators' connections and for the links between members.
//!
//! serde derives half a megabyte of code for these types. The functions here are neither generic nor async, so that
//! code is compiled once, and not in each crate that calls them.

mod last_release;

use serde::{Deserialize, Serialize};

use self::last_release::Twin;
use beanpole_protocol::admin::{MetricsReply, RefusalKind, Reply, Request};

/// [`Reply::Refused`] with its kind.
#[derive(Serialize)]
#[serde(tag = "reply", rename = "refused")]
struct Refusal<'a> {
    reason: &'a str,
    is_under_way: bool,
    kind: RefusalKind,
}

/// The fields of replies that a member of 0.7.0 does not send.
#[derive(Deserialize)]
struct Stated {
    kind: Option<RefusalKind>,
    is_ending: Option<bool>,
}

/// Encodes a request, without a newline.
///
/// # Errors
///
/// serde_json rejects a value, such as a path that is not UTF-8.
pub fn encode_request(request: &Request) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(request)
}

/// Encodes a request for a member of 0.7.0. `None` if that member understands [`encode_request`].
///
/// # Errors
///
/// As [`encode_request`].
pub fn encode_twin(request: &Request) -> serde_json::Result<Option<Vec<u8>>> {
    Twin::of(request).map(|twin| serde_json::to_vec(&twin)).transpose()
}

/// Encodes a reply, without a newline.
///
/// # Errors
///
/// As [`encode_request`].
pub fn encode_reply(reply: &Reply) -> serde_json::Result<Vec<u8>> {
    match *reply {
        Reply::Refused { ref reason, is_under_way, kind } => {
            serde_json::to_vec(&Refusal { reason, is_under_way, kind })
        }
        _ => serde_json::to_vec(reply),
    }
}

/// Decodes a request.
///
/// # Errors
///
/// It is not JSON, or not a request that this version knows.
pub fn decode_request(json: &[u8]) -> serde_json::Result<Request> {
    serde_json::from_slice(json)
        .or_else(|error| serde_json::from_slice(json).map(Twin::into_request).map_err(|_| error))
}

/// Decodes a reply.
///
/// # Errors
///
/// It is not JSON, or not a reply that this version knows.
pub fn decode_reply(json: &[u8]) -> serde_json::Result<Reply> {
    let (mut reply, stated) =
        (serde_json::from_slice(json)?, || serde_json::from_slice::<Stated>(json));
    match &mut reply {
        Reply::Refused { reason, kind, .. } => {
            *kind = stated()?.kind.unwrap_or_else(|| last_release::kind_of(reason));
        }
        Reply::Metrics(MetricsReply::Summary(summary)) if stated()?.is_ending.is_none() => {
            summary.is_ending = last_release::is_ending(&summary.health);
        }
        _ => {}
    }
    Ok(reply)
}

#[cfg(test)]
mod tests;
