//! `tube put`.

use std::ffi::{OsStr, OsString};
use std::io::{Read, stdin};
use std::os::unix::ffi::OsStrExt;

use clap::Args;

use super::member::Member;
use crate::commands::values::read_tube;
use beanpole_admin::RequestError;
use beanpole_protocol::admin::{JobBody, MESSAGE_BYTES_MAX, PutRequest, Reply, Request};
use beanpole_protocol::{TubeName, parse_seconds};
use beanpole_system::progress::say;

/// The longest body that `put` can send: in base64, it fits into one message with the rest of the request.
const BODY_BYTES_MAX: usize = (MESSAGE_BYTES_MAX as usize - 1024) / 4 * 3;

/// Put a job
#[derive(Debug, Args)]
pub(super) struct Put {
    /// The tube
    #[arg(value_name = "TUBE", value_parser = read_tube)]
    tube: TubeName,

    /// The body; - reads it from standard input
    #[arg(value_name = "BODY", default_value = "-")]
    body: OsString,

    /// Priority; 0 is the most urgent
    #[arg(long, value_name = "N", default_value = "1024")]
    priority: u32,

    /// Delay before the job becomes ready
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = parse_seconds)]
    delay: u32,

    /// Time to run: how long a worker may hold the job
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = parse_seconds)]
    ttr: u32,
}

impl Put {
    pub(super) async fn run(&self, member: &Member) -> Result<Reply, RequestError> {
        let Self { priority, delay, ttr, .. } = *self;
        let (tube, body) = (self.tube.to_string(), read_body(&self.body)?);
        let put = PutRequest { tube, priority, delay, ttr, body, replaces: None };
        let reply = member.client.ask(Request::Put(put)).await?;
        if member.client.coalesces(self.tube.as_str()).await {
            say(
                "note: this tube coalesces: if a job was waiting, this is its id, and the new body was discarded\n",
            );
        }
        Ok(reply)
    }
}

/// The body as it was typed, or from standard input.
fn read_body(typed: &OsStr) -> Result<JobBody, RequestError> {
    let mut body = typed.as_bytes().to_vec();
    if typed == "-" {
        body.clear();
        let read = stdin().lock().take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut body);
        read.map_err(|error| RequestError::Refused(format!("cannot read the body: {error}")))?;
    }
    match body.len() {
        0..=BODY_BYTES_MAX => Ok(JobBody(body)),
        _ => Err(RequestError::Refused(format!(
            "the body is longer than {BODY_BYTES_MAX} bytes: put it with a client library instead"
        ))),
    }
}
