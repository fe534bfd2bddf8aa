//! Sends requests to a member through the socket in its data directory. Request and answer are lines of JSON.

use std::io::{BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

/// How long a member may take for `status`. That is short, because a frozen one does not answer.
const STATUS_LIMIT: Duration = Duration::from_millis(500);
/// How long a change of members may take.
const CHANGE_LIMIT: Duration = Duration::from_secs(60);

/// The status of a cluster, as one member knows it.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// The id of the member; 0 while it waits.
    pub this_member: u64,
    /// The leader, if it knows one.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// `waiting`, `replaying`, `serving` or `no-majority`.
    pub phase: String,
    /// The last entry that it has applied. `None` while it waits, and from an older server.
    #[serde(default)]
    pub applied: Option<AppliedView>,
    /// The level of the cluster. `None` from a server without levels.
    #[serde(default)]
    pub level: Option<u32>,
    /// All members, in order of their ids.
    pub members: Vec<MemberView>,
    /// The advice of the member.
    #[serde(default)]
    pub advisories: Vec<ProblemView>,
}

/// A problem, or a piece of advice.
#[derive(Clone, Debug, Deserialize)]
pub struct ProblemView {
    /// Its kind, such as `disk-full`.
    pub kind: String,
    /// What is wrong.
    pub text: String,
    /// What the operator is advised to do.
    #[serde(default)]
    pub fix: String,
}

/// The state of a member at the last entry that it has applied.
#[derive(Clone, Debug, Deserialize)]
pub struct AppliedView {
    /// The index of the entry.
    pub index: u64,
    /// A hash of the state.
    pub digest: String,
}

/// A member, as another one knows it.
#[derive(Clone, Debug, Deserialize)]
pub struct MemberView {
    /// Its id.
    pub id: u64,
    /// Its address for other members.
    pub address: String,
    /// `leader`, `follower` or `learner`.
    pub role: String,
    /// `here`, `heard`, `silent`, `dead` or `unknown`.
    pub contact: String,
    /// How far it lags behind. Only the leader knows that.
    pub lag_entries: Option<u64>,
    /// Its release, once it has greeted the member that answers.
    pub version: Option<String>,
}

/// The status of the member with this data directory.
///
/// # Errors
///
/// It does not answer within [`STATUS_LIMIT`].
pub(super) fn status(data: &Path) -> Result<Status, String> {
    let reply = exchange(data, r#"{"do":"status"}"#, STATUS_LIMIT)?;
    serde_json::from_value(reply.clone()).map_err(|error| format!("{error}: {reply}"))
}

/// Sends a request for a change, and waits until that is done.
///
/// # Errors
///
/// The reason of a refusal, or why there is no answer.
pub(super) fn change(data: &Path, request: &Value) -> Result<(), String> {
    is_done(&exchange(data, &request.to_string(), CHANGE_LIMIT)?)
}

fn is_done(reply: &Value) -> Result<(), String> {
    match reply["reply"].as_str() {
        Some("done") => Ok(()),
        Some("refused") => Err(reply["reason"].as_str().unwrap_or_default().to_owned()),
        _ => Err(format!("an answer of another kind: {reply}")),
    }
}

/// Sends a request, and returns the answer.
///
/// # Errors
///
/// There is none.
pub(super) fn exchange(data: &Path, request: &str, limit: Duration) -> Result<Value, String> {
    answer(send(data, request, limit)?)
}

fn send(data: &Path, request: &str, limit: Duration) -> Result<UnixStream, String> {
    let socket = data.join("admin.sock");
    let send = || -> std::io::Result<UnixStream> {
        let mut stream = UnixStream::connect(&socket)?;
        stream.set_read_timeout(Some(limit))?;
        stream.set_write_timeout(Some(limit))?;
        stream.write_all(format!("{request}\n").as_bytes())?;
        Ok(stream)
    };
    send().map_err(|error| format!("{}: {error}", socket.display()))
}

fn answer(stream: UnixStream) -> Result<Value, String> {
    let mut line = String::new();
    match BufReader::new(stream).read_line(&mut line) {
        Ok(0) => Err("admin.sock: closed without an answer".to_owned()),
        Ok(_) => serde_json::from_str(&line).map_err(|error| format!("{error}: {line}")),
        Err(error) => Err(format!("admin.sock: {error}")),
    }
}

/// A requested change. A thread waits for its answer, and can be interrupted.
#[derive(Debug)]
pub struct Asked {
    stream: UnixStream,
    answer: JoinHandle<Result<(), String>>,
}

impl Asked {
    pub(super) fn of(data: &Path, request: &Value) -> Result<Self, String> {
        let stream = send(data, &request.to_string(), CHANGE_LIMIT)?;
        let other = stream.try_clone().map_err(|error| error.to_string())?;
        let answer = thread::spawn(move || is_done(&answer(other)?));
        Ok(Self { stream, answer })
    }

    /// Whether there is an answer.
    pub fn is_answered(&self) -> bool {
        self.answer.is_finished()
    }

    /// Closes the connection, as if the operator's command was killed.
    pub fn give_up(&self) {
        // This fails if the connection is closed already.
        drop(self.stream.shutdown(Shutdown::Both));
    }

    /// Waits for the answer.
    ///
    /// # Errors
    ///
    /// The reason of a refusal, or why there is no answer.
    pub fn wait(self) -> Result<(), String> {
        self.answer.join().unwrap_or_else(|_| Err("who asks has panicked".to_owned()))
    }
}
