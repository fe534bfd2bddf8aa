//! The commands that all kinds of clients use on a connection.

use std::time::Duration;

use crate::history::{Body, Command, Reply};
use beanpole_testbed::Random;

use super::body::{self, new_key, tube_of};
use super::connection::{Connection, Ended};
use super::shared::{Job, KeyedPut, Shared};

/// The number of priorities. There are few, so that many jobs have the same.
const PRIORITIES: u32 = 8;
/// The priority of a job that does not count as urgent in `stats`.
const PRIORITY_NOT_URGENT: u32 = 1024;

/// Whether a client stays connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Stay,
    /// It closes its connection, even if it has reserved jobs.
    Leave,
}

/// What a client does on one connection.
pub(super) trait Work {
    /// The first commands on a connection.
    async fn prepare(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended>;

    /// A few commands.
    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended>;

    /// Finishes its jobs before the connection is closed.
    async fn finish(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        Ok(())
    }
}

/// A client on a connection, as kinds of work see it.
pub(super) struct Hand<'a> {
    pub(super) shared: &'a Shared,
    pub(super) random: &'a mut Random,
    pub(super) connection: &'a mut Connection,
    pub(super) client: u32,
    pub(super) puts: &'a mut u32,
    /// A put with a key, until it is answered on any connection.
    pub(super) unanswered: &'a mut Option<KeyedPut>,
}

impl Hand<'_> {
    /// Sends a command as soon as the rate limit allows, and shares what the reply says about jobs with all
    /// clients.
    pub(super) async fn ask(&mut self, command: Command) -> Result<Reply, Ended> {
        self.shared.wait_for_slot().await;
        let reply = self.connection.ask(command.clone()).await?;
        self.shared.learn(&command, &reply);
        Ok(reply)
    }

    /// Sends a command as soon as the rate limit allows.
    pub(super) async fn ask_unshared(&mut self, command: Command) -> Result<Reply, Ended> {
        self.shared.wait_for_slot().await;
        self.connection.ask(command).await
    }

    /// Sleeps for a random time, or until the run is over.
    pub(super) async fn pause(&mut self, milliseconds: std::ops::Range<u32>) {
        let pause = self.random.within_u32(milliseconds);
        self.shared.sleep(Duration::from_millis(pause.into())).await;
    }

    /// The index of a random tube.
    pub(super) fn any_tube(&mut self) -> usize {
        self.random.index(self.shared.options.tubes.len())
    }

    pub(super) fn tube_name(&self, tube: usize) -> String {
        self.shared.options.tubes[tube].clone()
    }

    /// Uses a tube. Returns false if the member refuses that for lack of memory.
    pub(super) async fn use_tube(&mut self, tube: usize) -> Result<bool, Ended> {
        if self.connection.used() != self.shared.options.tubes[tube] {
            self.ask(Command::Use { tube: self.tube_name(tube) }).await?;
        }
        Ok(self.connection.used() == self.shared.options.tubes[tube])
    }

    /// A new body for the tube with this index. It has at least
    /// [`BODY_BYTES_MIN`](super::body::BODY_BYTES_MIN).
    pub(super) fn new_body(&mut self, tube: usize, bytes: u32) -> Body {
        *self.puts += 1;
        let key = new_key(self.client, tube, *self.puts);
        Body { key, bytes: bytes.max(body::BODY_BYTES_MIN), is_intact: true }
    }

    /// Puts a new job into the tube in use, whose index is `tube`.
    pub(super) async fn put(
        &mut self,
        tube: usize,
        (priority, delay, ttr): (u32, u32, u32),
        bytes: u32,
    ) -> Result<Reply, Ended> {
        let body = self.new_body(tube, bytes);
        // The last `use` may have been refused, so that another tube is in use.
        let tube = self.connection.used().to_owned();
        self.ask(Command::Put { tube, priority, delay, ttr, body, under: None }).await
    }

    /// Reserves a job from the watched tubes. Its body contains its tube.
    pub(super) async fn reserve(&mut self, timeout: u32) -> Result<(Reply, Option<Job>), Ended> {
        let tubes = self.connection.watched().to_vec();
        let reply = self.ask(Command::Reserve { tubes, timeout: Some(timeout) }).await?;
        let job = match &reply {
            Reply::Reserved { id, body } => Some(Job { id: *id, tube: self.tube_in(body) }),
            _ => None,
        };
        Ok((reply, job))
    }

    /// The time to run of a job, seconds. `None` if the job does not exist.
    pub(super) async fn time_to_run(&mut self, job: Job) -> Result<Option<u32>, Ended> {
        let reply = self.ask(Command::StatsJob { id: job.id }).await?;
        let Reply::Stats { values } = reply else { return Ok(None) };
        Ok(values.get("ttr").and_then(|seconds| seconds.parse().ok()))
    }

    /// Deletes a job.
    pub(super) async fn delete(&mut self, job: Job) -> Result<Reply, Ended> {
        let reply = self.ask(Command::Delete { id: job.id }).await?;
        if reply == Reply::Deleted {
            self.shared.learn_deleted(job);
        }
        Ok(reply)
    }

    /// Releases a job with a random priority.
    pub(super) async fn release(&mut self, job: Job, delay: u32) -> Result<Reply, Ended> {
        let priority = any_priority(self.random);
        self.ask(Command::Release { id: job.id, priority, delay }).await
    }

    /// Buries a job with a random priority.
    pub(super) async fn bury(&mut self, job: Job) -> Result<Reply, Ended> {
        let priority = any_priority(self.random);
        let reply = self.ask(Command::Bury { id: job.id, priority }).await?;
        if matches!(reply, Reply::Buried { .. }) {
            self.shared.learn_buried(job);
        }
        Ok(reply)
    }

    /// Reserves a job by its id.
    pub(super) async fn reserve_job(&mut self, job: Job) -> Result<Reply, Ended> {
        self.ask(Command::ReserveJob { id: job.id }).await
    }

    /// The index of the tube in a body. A damaged body may name a tube that does not exist.
    fn tube_in(&self, body: &Body) -> usize {
        tube_of(body.key).min(self.shared.options.tubes.len() - 1)
    }
}

/// A random priority: mostly one of a few, sometimes one that is not urgent, or the largest.
pub(super) fn any_priority(random: &mut Random) -> u32 {
    match random.within_u32(0..20) {
        0 => PRIORITY_NOT_URGENT + random.within_u32(0..PRIORITIES),
        1 if random.once_in(10) => u32::MAX,
        _ => random.within_u32(0..PRIORITIES),
    }
}
