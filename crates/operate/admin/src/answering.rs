//! Answers the requests of one connection: to the admin socket, or from a remote operator.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use beanpole_json::{decode_request, encode_reply};
use beanpole_protocol::admin::{
    Administrator, MESSAGE_BYTES_MAX, REQUEST_LIMIT, RefusalKind, Reply, Request,
};

/// How a remote caller's first request begins.
pub(super) const VERSION_FIELD: &str = r#"{"client_version":""#;

/// A connection is closed if it sends nothing, or does not read its reply, for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Answers the requests of one connection, in order, and logs each change with the name of its `caller`.
///
/// # Errors
///
/// The connection has failed, or was idle for a minute.
pub async fn answer_all(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    administrator: &dyn Administrator,
    caller: &str,
) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut reader).take(MESSAGE_BYTES_MAX);
        timeout(IDLE_MAX, limited.read_until(b'\n', &mut line)).await??;
        if line.is_empty() {
            return Ok(());
        }
        let is_whole = line.last() == Some(&b'\n');
        let reply =
            if is_whole { answer(&line, administrator, caller).await } else { not_a_line(&line) };
        timeout(IDLE_MAX, write_reply(reader.get_mut(), &reply)).await??;
        if !is_whole {
            return Ok(());
        }
        // Pipelined requests would otherwise keep the thread from Raft.
        tokio::task::yield_now().await;
    }
}

/// Sends a reply as one line.
///
/// # Errors
///
/// The connection has failed.
pub async fn write_reply(stream: &mut (impl AsyncWrite + Unpin), reply: &Reply) -> io::Result<()> {
    let mut line = encode_reply(reply)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    stream.flush().await
}

/// The request as one line of JSON, with the size of a job's body instead of the body, and without secrets.
fn logged(request: &Request) -> String {
    let mut json = serde_json::to_value(request).unwrap_or_default();
    if let (Request::Put(put), Some(body)) = (request, json.get_mut("body")) {
        *body = serde_json::Value::String(format!("{:?}", put.body));
    }
    remove_fields(&mut json, request.properties().secrets);
    json.to_string()
}

fn remove_fields(json: &mut serde_json::Value, names: &[&str]) {
    let Some(fields) = json.as_object_mut() else { return };
    fields.retain(|key, _| !names.contains(&key.as_str()));
    fields.values_mut().for_each(|value| remove_fields(value, names));
}

async fn answer(line: &[u8], administrator: &dyn Administrator, caller: &str) -> Reply {
    // Also from an unknown request, because a caller reports its version only once.
    let version = line
        .strip_prefix(VERSION_FIELD.as_bytes())
        .and_then(|rest| rest.split(|it| *it == b'"').next());
    if let Some(version) = version {
        administrator.note_version(&String::from_utf8_lossy(version));
    }
    let request = match decode_request(line) {
        Ok(request) => request,
        Err(error) => {
            // Well-formed JSON that is no request comes from another release.
            let kind = if error.is_data() { RefusalKind::Unsupported } else { RefusalKind::Other };
            return Reply::refused_as(kind, format!("invalid request: {error}"));
        }
    };
    if request.properties().is_logged {
        tracing::info!(target: "beanpole", caller, request = %logged(&request), "admin request");
    }
    match timeout(REQUEST_LIMIT, administrator.execute(request)).await {
        Ok(reply) => reply,
        Err(_) => {
            let limit = REQUEST_LIMIT.as_secs();
            let reason = format!(
                "timed out after {limit} s and may still complete: run the command again, or see \
                 `beanpole cluster status`"
            );
            Reply::refused_as(RefusalKind::Uncertain, reason)
        }
    }
}

fn not_a_line(line: &[u8]) -> Reply {
    let reason = format!(
        "invalid request: expected one line of at most {MESSAGE_BYTES_MAX} bytes, got {} bytes \
         without a newline",
        line.len()
    );
    Reply::refused(reason)
}
