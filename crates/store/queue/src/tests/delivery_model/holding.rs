//! Who keeps a job when its time ends, when its worker loses the connection, and when an operator takes it.
//!
//! During its lease, a worker without a connection may be failing over, and loses nothing. After it, the worker has
//! lost everything if its connection was closed, or if its user has chosen that lease. Otherwise it is only silent, and
//! keeps a job until the TTR ends, but not beyond.

use beanpole_protocol::trunk::LEASE_MILLIS_UNSET;

use super::promises::SECOND;
use super::{LONG, Run, WORKERS, Worker};

const MILLISECOND: u64 = SECOND / 1000;

const UNSET: u64 = LEASE_MILLIS_UNSET as u64;

/// In milliseconds.
pub(super) const LEASES: [u64; 5] = [LONG, 2000, UNSET, UNSET, UNSET];

/// How long the jobs of a closed connection stay without a chosen lease.
const CLOSED_LEASE: u64 = 10 * SECOND;

/// The time without a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    lease_end: u64,
    is_only_silent: bool,
}

impl Run {
    pub(super) fn overdue_jobs(&self) -> u64 {
        self.workers.iter().filter(|it| it.held.is_some() && it.is_overdue).count() as u64
    }

    /// When the TTR or the overrun of a worker's job ends.
    pub(super) fn next_timeout(&self, worker: usize) -> Option<u64> {
        let Worker { held, ttr_end, is_overdue, .. } = self.workers[worker];
        let overrun = self.model.tube_with(held?).number("overrun").filter(|_| is_overdue);
        Some(ttr_end + overrun.unwrap_or(0) * SECOND)
    }

    fn due_job(&self, worker: usize) -> Option<u64> {
        self.workers[worker].held.filter(|_| self.next_timeout(worker) <= Some(self.model.now))
    }

    pub(super) fn time_out_if_due(&mut self, worker: usize) {
        let Some(id) = self.due_job(worker) else { return };
        let (worker, tube) = (&mut self.workers[worker], self.model.tube_with(id));
        let is_detached = worker.connection.is_none();
        if !worker.is_overdue && tube.number("overrun").is_some() {
            worker.is_overdue = true;
            return self.reached.extend(is_detached.then_some("overdue without a connection"));
        }
        self.reached.insert(if worker.is_overdue { "overrun limit" } else { "timeout" });
        worker.held = None;
        let is_excused = is_detached && tube.counts_failures();
        self.take_back(id, !is_excused);
    }

    /// Jobs that new rules have put beyond their limit are freed by the next entry.
    pub(super) fn cut_overruns(&mut self) {
        let said = if self.player.queue.work_pending() { self.send("+0") } else { String::new() };
        for worker in 0..WORKERS {
            let Some(id) = self.due_job(worker) else { continue };
            self.workers[worker].held = None;
            self.take_back(id, false);
            self.reached.insert("overrun cut");
        }
        self.judge(&said, self.model.now - 1);
    }

    /// A worker touches its overdue job, or asks for another one.
    pub(super) fn linger(&mut self, index: usize, id: u64) {
        let worker = &mut self.workers[index];
        worker.is_overdue = false;
        if self.random.one_in(2) {
            worker.ttr_end = self.model.now + self.model.job(id).ttr * SECOND;
            return self.ask(index, &format!("touch {id}"));
        }
        worker.held = None;
        let line = worker.reserve();
        let said = self.send(&line);
        self.take_back(id, true);
        self.reached.insert("abandoned");
        // Its own reply comes first, but it is served last.
        let (own, others) = said.split_once(", ").unwrap_or((&said, ""));
        self.judge(&format!("{others}, {own}"), self.model.now);
    }

    /// Begins the lease of a worker that has a leased session and a connection.
    pub(super) fn lose_connection(&mut self, index: usize, is_closed: bool) {
        let worker = &mut self.workers[index];
        if worker.connection.take().is_none() || worker.lease.is_none() {
            return;
        }
        let is_unset = worker.lease_millis == UNSET;
        let chosen = worker.lease_millis * MILLISECOND;
        worker.absence = Some(Absence {
            lease_end: self.model.now + if is_unset && is_closed { CLOSED_LEASE } else { chosen },
            is_only_silent: is_unset && !is_closed && self.model.level >= 7,
        });
    }

    /// The leased workers that hold jobs lose their connections in one of the possible ways, and stay away.
    pub(super) fn fall_silent(&mut self) {
        let way = self.random.below(if self.model.level >= 7 { 4 } else { 1 });
        for index in 0..WORKERS {
            let Worker { connection: Some(connection), lease: Some(_), held, .. } =
                self.workers[index]
            else {
                continue;
            };
            if way == 1 {
                self.lose_connection(index, false);
                self.reached.extend(held.map(|_| "detached by the leader"));
            } else if held.is_some() {
                self.lose_connection(index, way == 2);
                self.play(&format!(
                    "{connection} {}",
                    if way == 2 { "disconnect" } else { "detach" }
                ));
            }
        }
        if way == 1 {
            ["! silent", "! detach-sessions", "! heard"].into_iter().for_each(|it| self.play(it));
        }
        let span = self.random.pick(&[3, 11, 11, 16]) * SECOND;
        self.pass_time_until(self.model.now + span);
    }

    /// An operator takes a job from its worker, which is no failure.
    pub(super) fn release(&mut self, index: usize) {
        let Some(id) = self.workers[index].held.take_if(|_| self.model.level >= 7) else { return };
        let said = self.send(&format!("! operator release {id}"));
        assert!(said.starts_with("1 of 1"), "job {id} is not released");
        self.take_back(id, false);
        self.reached.insert("released by an operator");
        self.judge(&said, self.model.now);
    }

    /// The end of a worker's lease, if that is yet to come.
    pub(super) fn next_lease_end(&self, index: usize) -> Option<u64> {
        Some(self.workers[index].absence?.lease_end).filter(|end| *end > self.model.now)
    }

    /// Ends a session that has no claim left. Must follow the worker's timeouts of this moment.
    pub(super) fn end_absence_if_due(&mut self, index: usize) {
        let Worker { absence: Some(absence), held, is_overdue, lease_millis, .. } =
            self.workers[index]
        else {
            return;
        };
        if self.model.now < absence.lease_end {
            return;
        }
        if absence.is_only_silent && held.is_some() && !is_overdue {
            return self.reached.extend(["kept in silence"]);
        }
        self.workers[index] = Worker::default();
        let Some(id) = held else { return };
        self.take_back(id, false);
        self.reached.insert(match (absence.is_only_silent, lease_millis) {
            (true, _) => "overdue in silence",
            (false, UNSET) if self.model.level >= 7 => "freed after a close",
            (false, UNSET) => "freed in silence at level 6",
            (false, _) => "freed by a chosen lease",
        });
    }
}
