//! One client that puts, releases and deletes jobs in batches, and kills a server while some of them are in flight.

use std::thread;
use std::time::Duration;

use super::ledger::{Fate, Ledger};
use super::servers::Servers;
use crate::support::{Client, LoopDisk, PATIENCE, Random, now};

/// The queue counts as blocked if a batch makes no progress for this long.
pub(super) const BLOCKED_AFTER: Duration = Duration::from_secs(90);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The longest time between a batch and the kill that is to hit it, microseconds.
const KILL_DELAY_MICROS_MAX: u64 = 20_000;

pub(super) struct Worker {
    pub(super) servers: Servers,
    pub(super) ledger: Ledger,
    pub(super) random: Random,
    /// A server is killed during one of the next batches.
    pub(super) must_kill: bool,
    /// Whether the fillers' files may be removed when the queue is blocked, and whether they were.
    pub(super) may_free_disks: bool,
    pub(super) has_freed_disks: bool,
    /// How often a server has ended by itself.
    pub(super) exits: usize,
    batch: usize,
    client: Option<Client>,
}

/// Why a batch has not completed.
enum Trouble {
    /// It can be repeated on a new connection.
    Interrupted,
    Fault(String),
}

type Attempt<T> = Result<T, Trouble>;

impl Worker {
    pub(super) fn new(servers: Servers, (batch, body_bytes): (usize, usize), seed: u64) -> Self {
        let (ledger, random) = (Ledger::new(body_bytes), Random::new(seed));
        Self {
            servers,
            ledger,
            random,
            must_kill: false,
            may_free_disks: false,
            has_freed_disks: false,
            exits: 0,
            batch,
            client: None,
        }
    }

    /// Returns the number of accepted jobs.
    pub(super) fn put(&mut self) -> Result<usize, String> {
        self.persist("puts", |it| {
            let (numbers, commands): (Vec<_>, Vec<_>) =
                (0..it.batch).map(|_| it.ledger.put()).unzip();
            it.send(&commands.concat())?;
            let mut accepted = 0;
            for number in numbers {
                // After three quick kills, a server drains until it has memory to spare.
                let reply = it.expect(&["INSERTED ", "OUT_OF_MEMORY", "DRAINING"])?;
                let is_accepted = reply.starts_with(b"INSERTED");
                it.ledger.set(number, if is_accepted { Fate::Stored } else { Fate::Gone });
                accepted += usize::from(is_accepted);
            }
            Ok(accepted)
        })
    }

    /// Releases jobs behind the others, and uses `tubes` long names. Those fill the log as quickly as hours of releases.
    pub(super) fn release(&mut self, priority: usize, tubes: usize) -> Result<(), String> {
        self.persist("releases", |it| {
            let jobs = it.reserve()?;
            let releases = jobs.iter().map(|(id, _)| format!("release {id} {priority} 0\r\n"));
            let uses = (0..tubes).map(|tube| format!("use {tube:0>190}\r\n"));
            it.send(String::from_iter(releases.chain(uses)).as_bytes())?;
            jobs.iter().try_for_each(|_| it.expect(&["RELEASED"]).map(drop))?;
            (0..tubes).try_for_each(|_| it.expect(&["USING "]).map(drop))
        })
    }

    /// Returns false if the queue is empty.
    pub(super) fn delete(&mut self) -> Result<bool, String> {
        self.persist("deletes", |it| {
            let jobs = it.reserve()?;
            if jobs.is_empty() {
                return it.expect_empty().map(|()| false);
            }
            jobs.iter().for_each(|(_, number)| it.ledger.set(*number, Fate::Unknown));
            let deletes = jobs.iter().map(|(id, _)| format!("delete {id}\r\n"));
            it.send(String::from_iter(deletes).as_bytes())?;
            for (_, number) in jobs {
                it.expect(&["DELETED"])?;
                it.ledger.set(number, Fate::Gone);
            }
            Ok(true)
        })
    }

    /// Deletes all jobs, and checks that none was lost.
    pub(super) fn drain(&mut self) -> Result<(), String> {
        while self.delete()? {}
        match self.ledger.stored() {
            0 => Ok(()),
            lost => Err(format!("{lost} jobs are lost")),
        }
    }

    fn persist<T>(
        &mut self,
        what: &str,
        batch: impl Fn(&mut Self) -> Attempt<T>,
    ) -> Result<T, String> {
        let deadline = now() + BLOCKED_AFTER;
        while now() < deadline {
            match batch(self) {
                Ok(done) => return Ok(done),
                Err(Trouble::Fault(why)) => return Err(why),
                Err(Trouble::Interrupted) => self.client = None,
            }
            if self.may_free_disks && now() + BLOCKED_AFTER >= deadline + PATIENCE {
                self.servers.disks().try_for_each(LoopDisk::drain)?;
                self.has_freed_disks = true;
            }
            thread::sleep(RETRY_PAUSE);
            self.exits += self.servers.revive()?;
        }
        Err(format!("{what} are blocked with {} jobs left", self.ledger.stored()))
    }

    /// The id and the number of each reserved job.
    fn reserve(&mut self) -> Attempt<Vec<(u64, usize)>> {
        self.send("reserve-with-timeout 0\r\n".repeat(self.batch).as_bytes())?;
        let mut jobs = Vec::new();
        for _ in 0..self.batch {
            let reply = self.expect(&["RESERVED ", "TIMED_OUT"])?;
            let (line, body) =
                reply.split_at(reply.iter().position(|it| *it == b'\n').expect("a line") + 1);
            if let Some(id) = String::from_utf8_lossy(line).split(' ').nth(1) {
                let number =
                    self.ledger.received(&body[..body.len() - 2]).map_err(Trouble::Fault)?;
                jobs.push((id.parse().expect("an id"), number));
            }
        }
        Ok(jobs)
    }

    /// The jobs of a lost connection are released a moment later.
    fn expect_empty(&mut self) -> Attempt<()> {
        self.send(b"stats\r\n")?;
        let stats = String::from_utf8(self.expect(&["OK "])?).expect("it is text");
        let has_none = |state| stats.contains(&format!("current-jobs-{state}: 0\n"));
        let is_empty = ["ready", "reserved", "delayed", "buried"].into_iter().all(has_none);
        is_empty.then_some(()).ok_or(Trouble::Interrupted)
    }

    fn send(&mut self, bytes: &[u8]) -> Attempt<()> {
        if self.client.is_none() {
            self.client = self.servers.connect(self.random.index(self.servers.count())).ok();
        }
        let client = self.client.as_mut().ok_or(Trouble::Interrupted)?;
        let sent = client.limit_sending(PATIENCE).and_then(|()| client.send(bytes));
        sent.map_err(|_| Trouble::Interrupted)?;
        if self.must_kill && self.random.once_in(2) {
            self.must_kill = false;
            thread::sleep(Duration::from_micros(self.random.within(0..KILL_DELAY_MICROS_MAX)));
            self.servers
                .restart(self.random.index(self.servers.count()))
                .map_err(Trouble::Fault)?;
        }
        Ok(())
    }

    /// The next reply, which must have one of these beginnings.
    fn expect(&mut self, beginnings: &[&str]) -> Attempt<Vec<u8>> {
        let reply = self.client.as_mut().and_then(|it| it.reply(PATIENCE));
        let reply = reply.ok_or(Trouble::Interrupted)?;
        match beginnings.iter().any(|it| reply.starts_with(it.as_bytes())) {
            true => Ok(reply),
            false => {
                let line = String::from_utf8_lossy(&reply[..reply.len().min(40)]).into_owned();
                Err(Trouble::Fault(format!("expected one of {beginnings:?}, got {line:?}")))
            }
        }
    }
}
