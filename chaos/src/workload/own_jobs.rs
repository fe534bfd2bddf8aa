//! A client that uses all commands with a job id on its own jobs, each time one that is possible in the state
//! of the job. On a new connection, it first reads the state of its jobs, and at the end it takes them out.
//! So the replies show everything that a server has lost or confused.

use crate::history::{Body, Command, Reply};
use beanpole_testbed::Random;

use super::body::{BODY_BYTES_MIN, new_key};
use super::connection::{Connection, Ended};

/// With this many jobs, a client puts no more.
const JOBS_MAX: usize = 100;
/// The most puts in one write.
const PUTS_MAX: u32 = 8;
/// The most jobs that are read or deleted in one write.
const JOBS_AT_ONCE: usize = 32;
/// The delay of jobs, seconds. It does not end during a run.
const DELAY: u32 = 100_000;
/// The time to run of jobs, seconds. It does not end during a run.
const TTR: u32 = 1000;
const BODY_BYTES_MAX: u32 = 1500;
const PRIORITIES: u32 = 2000;

/// The client.
#[derive(Debug)]
pub(super) struct OwnJobs {
    number: u32,
    random: Random,
    /// The server forgets `reserve`, and `release` without a delay, when it crashes, as beanstalkd does.
    is_forgetful: bool,
    /// How many jobs were put. That is also the key of the next one.
    puts: u32,
    jobs: Vec<Job>,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    id: u64,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    /// Reserved by this client, on this connection.
    Reserved,
    Delayed,
    Buried,
}

impl OwnJobs {
    pub(super) fn new(number: u32, seed: u64, is_forgetful: bool) -> Self {
        let random = Random::new(seed ^ u64::from(number + 1) << 32);
        Self { number, random, is_forgetful, puts: 0, jobs: Vec::new() }
    }

    /// The tube of the client with this number.
    pub(super) fn tube(number: u32) -> String {
        format!("of-{number}")
    }

    /// Sends the first commands on a new connection.
    pub(super) async fn begin(&mut self, connection: &mut Connection) -> Result<(), Ended> {
        connection.ask(Command::Use { tube: Self::tube(self.number) }).await?;
        self.look(connection).await
    }

    /// A command for one of the jobs, or new jobs.
    pub(super) async fn step(&mut self, connection: &mut Connection) -> Result<(), Ended> {
        if self.jobs.is_empty() || self.jobs.len() < JOBS_MAX && self.random.once_in(3) {
            return self.put(connection).await;
        }
        let place = self.random.index(self.jobs.len());
        let (command, state) = self.next_command(self.jobs[place]);
        match connection.ask(command).await? {
            Reply::Deleted => drop(self.jobs.swap_remove(place)),
            Reply::Reserved { .. }
            | Reply::Released
            | Reply::Buried { .. }
            | Reply::Kicked { .. } => self.jobs[place].state = state,
            _ => self.look(connection).await?,
        }
        Ok(())
    }

    /// Reads and deletes all jobs. Then makes unknown ones ready, so that another client can take them out.
    pub(super) async fn end(&mut self, connection: &mut Connection) -> Result<(), Ended> {
        for jobs in self.jobs.chunks(JOBS_AT_ONCE) {
            let last = |&Job { id, .. }: &Job| {
                [Command::Peek { id }, Command::StatsJob { id }, Command::Delete { id }]
            };
            connection.ask_all(jobs.iter().flat_map(last).collect()).await?;
        }
        // The first kick moves buried jobs, if there are any, and the second delayed ones.
        for _ in 0..2 {
            let tube = Self::tube(self.number);
            connection.ask(Command::Kick { tube, bound: u64::from(u32::MAX) }).await?;
        }
        Ok(())
    }

    /// Reads the states of the jobs.
    async fn look(&mut self, connection: &mut Connection) -> Result<(), Ended> {
        let mut found = Vec::with_capacity(self.jobs.len());
        for jobs in self.jobs.chunks(JOBS_AT_ONCE) {
            let looks = jobs.iter().map(|job| Command::StatsJob { id: job.id });
            let replies = connection.ask_all(looks.collect()).await?;
            for (job, reply) in jobs.iter().zip(replies) {
                let state = match &reply {
                    Reply::NotFound => continue,
                    Reply::Stats { values } => values.get("state").map(String::as_str),
                    _ => None,
                };
                let state = match state {
                    Some("delayed") => State::Delayed,
                    Some("buried") => State::Buried,
                    // If an earlier connection still holds the job, commands for it fail for a while.
                    Some("reserved") if job.state == State::Reserved => State::Reserved,
                    _ => State::Ready,
                };
                found.push(Job { id: job.id, state });
            }
        }
        self.jobs = found;
        Ok(())
    }

    async fn put(&mut self, connection: &mut Connection) -> Result<(), Ended> {
        let count = self.random.within_u32(1..PUTS_MAX + 1);
        let puts: Vec<(Command, State)> = (0..count).map(|_| self.next_put()).collect();
        let replies = connection.ask_all(puts.iter().map(|(put, _)| put.clone()).collect()).await?;
        for (reply, (_, state)) in replies.iter().zip(puts) {
            if let Reply::Inserted { id } = reply {
                self.jobs.push(Job { id: *id, state });
            }
        }
        Ok(())
    }

    fn next_put(&mut self) -> (Command, State) {
        self.puts += 1;
        let bytes = self.random.within_u32(BODY_BYTES_MIN..BODY_BYTES_MAX);
        let body = Body { key: new_key(self.number, 0, self.puts), bytes, is_intact: true };
        let (delay, state) = self.random.pick(&[(0, State::Ready), (DELAY, State::Delayed)]);
        let (tube, priority) = (Self::tube(self.number), self.priority());
        (Command::Put { tube, priority, delay, ttr: TTR, body, under: None }, state)
    }

    /// The next command for a job, and the state of the job after it.
    fn next_command(&mut self, job: Job) -> (Command, State) {
        let (id, priority) = (job.id, self.priority());
        let is_parked = matches!(job.state, State::Delayed | State::Buried);
        if job.state == State::Reserved {
            return match self.random.within_u32(0..4) {
                0 => (Command::Bury { id, priority }, State::Buried),
                1 if !self.is_forgetful => {
                    (Command::Release { id, priority, delay: 0 }, State::Ready)
                }
                1 | 2 => (Command::Release { id, priority, delay: DELAY }, State::Delayed),
                _ => (Command::Delete { id }, State::Ready),
            };
        }
        if is_parked && (self.is_forgetful || self.random.once_in(2)) {
            (Command::KickJob { id }, State::Ready)
        } else if self.random.once_in(4) {
            (Command::Delete { id }, State::Ready)
        } else {
            (Command::ReserveJob { id }, State::Reserved)
        }
    }

    fn priority(&mut self) -> u32 {
        self.random.within_u32(0..PRIORITIES)
    }
}
