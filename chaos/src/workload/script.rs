//! Commands of scripted clients, which know the reply that they must get. Nothing here is recorded.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use beanpole_testbed::clock::now;
use beanpole_testbed::{Client, PATIENCE};

const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Whether a command was refused for now, without any effect: a disk is full, or a member is stopping.
pub(crate) fn is_temporary(reply: &str) -> bool {
    matches!(reply, "OUT_OF_MEMORY" | "DRAINING")
}

/// Sends a command, and repeats it while the refusal is temporary.
pub(crate) fn ask(client: &mut Client, command: &str) -> Result<String> {
    let deadline = now() + PATIENCE;
    loop {
        let reply = client.ask(command).with_context(|| format!("no reply to {command:?}"))?;
        if !is_temporary(&reply) || now() >= deadline {
            return Ok(reply);
        }
        thread::sleep(RETRY_AFTER);
    }
}

/// Sends a command whose reply must begin with `expected`.
pub(crate) fn expect(client: &mut Client, command: &str, expected: &str) -> Result<()> {
    let reply = ask(client, command)?;
    ensure!(reply.starts_with(expected), "{command:?} got {reply:?}, expected {expected}");
    Ok(())
}

/// Puts a job with this priority, delay and TTR, and returns its id.
pub(crate) fn put(client: &mut Client, arguments: &str, body: &str) -> Result<u64> {
    inserted_id(&ask(client, &format!("put {arguments} {}\r\n{body}", body.len()))?)
}

pub(crate) fn inserted_id(reply: &str) -> Result<u64> {
    let id = reply.strip_prefix("INSERTED ").and_then(|id| id.parse().ok());
    id.with_context(|| format!("a put got {reply:?}"))
}
