//! Runs programs, and reads their output.

use std::process::Command;

use serde_json::Value;

/// Runs a command to its end.
///
/// # Errors
///
/// The name of the command, and its output.
pub fn run(command: &mut Command) -> Result<(), String> {
    output(command).map(drop)
}

/// Like [`run`], and returns what the command has written to stdout.
pub(super) fn output(command: &mut Command) -> Result<String, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

/// The token in the output of `cluster create --json` or `cluster invite --json`.
///
/// # Errors
///
/// There is none.
pub fn join_token(json: &str) -> Result<String, String> {
    let token = field(json, "token").and_then(|token| token.as_str().map(str::to_owned));
    token.ok_or_else(|| format!("no join token in {json:?}"))
}

/// A field of the JSON object that is the whole text.
pub(super) fn field(json: &str, name: &str) -> Option<Value> {
    serde_json::from_str::<Value>(json).ok()?.get(name).cloned()
}
