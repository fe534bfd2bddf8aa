//! The kinds of applications, as state machines that never block for long. A test freezes one by not stepping it.

use std::time::Duration;

use super::scene::Scene;
use crate::support::Client;

/// How many jobs a batch consumer holds.
const BATCH_JOBS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Puts one job after another, reconnects after an error, and never repeats a put.
    Producer,
    /// Reserves a job, and is silent until it deletes it.
    Worker,
    /// Reserves several jobs, waits once for more, and then runs them.
    BatchConsumer,
    /// Keeps asking for more jobs while it runs one, as Go's prep/beanstalk does.
    PollingConsumer,
}

pub(super) struct Application {
    role: Role,
    client: Option<Client>,
    /// The command whose reply has not arrived.
    unanswered: Option<String>,
    /// The jobs that it has yet to delete.
    held: Vec<u64>,
    /// How many of its jobs it has deleted.
    pub(super) deleted: usize,
    /// How many puts it has sent. Each has its number as its body.
    pub(super) sent: usize,
    /// The bodies of the puts that were acknowledged.
    pub(super) acknowledged: Vec<usize>,
}

impl Role {
    /// How many jobs it holds.
    pub(super) fn jobs(self) -> usize {
        match self {
            Self::Producer => 0,
            Self::Worker | Self::PollingConsumer => 1,
            Self::BatchConsumer => BATCH_JOBS,
        }
    }
}

impl Application {
    /// Connects, and reserves its jobs, which must be ready.
    pub(super) fn start(role: Role, scene: &mut Scene<'_>) -> Self {
        let mut client = scene.connect().expect("it listens");
        let held = (0..role.jobs()).map(|_| reserve(&mut client)).collect();
        let (client, acknowledged) = (Some(client), Vec::new());
        let mut application =
            Self { role, client, unanswered: None, held, deleted: 0, sent: 0, acknowledged };
        if role == Role::BatchConsumer {
            application.send("reserve-with-timeout 10".to_owned());
        }
        application
    }

    /// Reads a reply if one has arrived, and sends the next command. `is_done`: its work has taken long enough.
    pub(super) fn step(&mut self, scene: &mut Scene<'_>, is_done: bool) {
        self.receive();
        if self.unanswered.is_some() {
            return;
        }
        match (self.role, is_done) {
            (Role::Producer, false) => {
                self.client = self.client.take().or_else(|| scene.connect().ok());
                self.sent += 1;
                self.send(format!("put 0 0 60 5\r\n{:05}", self.sent));
            }
            (Role::PollingConsumer, false) => self.send("reserve-with-timeout 1".to_owned()),
            (_, true) if let Some(job) = self.held.pop() => self.send(format!("delete {job}")),
            _ => {}
        }
    }

    /// Ends its process, which closes its socket.
    pub(super) fn kill(&mut self) {
        self.client = None;
    }

    fn send(&mut self, command: String) {
        self.client.take_if(|client| client.send(format!("{command}\r\n").as_bytes()).is_err());
        self.unanswered = self.client.is_some().then_some(command);
    }

    fn receive(&mut self) {
        let Some(client) = &mut self.client else { return };
        let Some(reply) = client.reply(Duration::ZERO) else {
            if client.is_closed_within(Duration::ZERO) {
                (self.client, self.unanswered) = (None, None);
            }
            return;
        };
        let command = self.unanswered.take().expect("only a command gets a reply");
        match String::from_utf8_lossy(&reply).split_whitespace().next().unwrap_or_default() {
            "INSERTED" => self.acknowledged.push(self.sent),
            "DELETED" => self.deleted += 1,
            "TIMED_OUT" | "DEADLINE_SOON" | "NOT_FOUND" | "DRAINING" => {}
            // An agent does not know whether the put has taken effect.
            "INTERNAL_ERROR" if self.role == Role::Producer => {}
            other => panic!("{command}: {other}"),
        }
    }
}

/// Reserves a job, and returns its id.
pub(super) fn reserve(client: &mut Client) -> u64 {
    let reply = client.expect_prefix("reserve", "RESERVED ");
    reply.split(' ').nth(1).and_then(|id| id.parse().ok()).expect("the reply has an id")
}
