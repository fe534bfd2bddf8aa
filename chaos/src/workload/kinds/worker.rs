//! A client that reserves jobs and finishes them as real workers do, including careless ones.

use std::time::Duration;

use crate::history::{Command, Reply};

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};
use super::super::shared::Job;
use beanpole_testbed::Random;
use beanpole_testbed::clock::Moment;

/// The most jobs that a worker has reserved, including those that it has forgotten.
const HELD_MAX: usize = 4;
/// The most tubes that a worker watches.
const WATCHED_MAX: usize = 3;
/// How long a short job takes, milliseconds.
const SHORT: std::ops::Range<u32> = 0..4;
/// How long a long job takes, milliseconds: longer than a change of leader.
const LONG: std::ops::Range<u32> = 1_000..3_000;
/// The time between two touches, milliseconds.
const BETWEEN_TOUCHES: std::ops::Range<u32> = 100..700;
/// The pause after a reserve without a job, milliseconds.
const AFTER_NOTHING: std::ops::Range<u32> = 10..60;
/// The pause after DEADLINE_SOON, milliseconds: less than a second.
const DEADLINE_PAUSE: std::ops::Range<u32> = 200..500;

/// Some workers do nothing with a job until its time to run is over. This is the most such jobs at a time.
const OVERSLEPT_JOBS_MAX: usize = 2;
/// The longest time to run of such a job, seconds: the worker must have time for others, too.
const OVERSLEPT_TTR_MAX: u32 = 3;
/// How long after the end of its time to run the worker uses the job again, milliseconds. That is longer than
/// the checks allow for a busy machine.
const OVERSLEPT: std::ops::Range<u32> = 2_200..3_200;

/// A worker on one connection.
#[derive(Debug)]
pub(super) struct Worker {
    watches: usize,
    /// Most workers are quick. Otherwise few jobs would be finished.
    is_quick: bool,
    /// Like a Laravel worker, it polls one tube after the other, and watches only that one.
    polls_in_turn: bool,
    /// Reserved jobs that are not finished. The time to run of some may be over.
    held: Vec<Job>,
    /// Jobs that it leaves alone until their time to run is over, and when it uses them again.
    overslept: Vec<(Job, Moment)>,
}

impl Worker {
    pub(super) fn new(random: &mut Random) -> Self {
        let watches = 1 + random.index(WATCHED_MAX);
        let (is_quick, polls_in_turn) = (!random.once_in(3), random.once_in(3));
        Self { watches, is_quick, polls_in_turn, held: Vec::new(), overslept: Vec::new() }
    }

    /// Does something random with a new job.
    async fn deal_with(&mut self, hand: &mut Hand<'_>, job: Job) -> Result<Next, Ended> {
        // The worker may have reserved an overslept job again.
        self.overslept.retain(|(overslept, _)| *overslept != job);
        let may_sleep = self.overslept.len() < OVERSLEPT_JOBS_MAX;
        if may_sleep && hand.random.once_in(5) && self.oversleep(hand, job).await? {
            return Ok(Next::Stay);
        }
        let quick = if self.is_quick { 100 } else { 30 };
        if hand.random.within_u32(0..100) >= quick {
            return deal_slowly_with(hand, job).await.map(|()| Next::Stay);
        }
        match hand.random.within_u32(0..200) {
            0..150 => {
                hand.pause(SHORT).await;
                hand.delete(job).await?;
            }
            150..172 => {
                let delay = hand.random.pick(&[0, 0, 1, 2]);
                hand.release(job, delay).await?;
            }
            172..185 => drop(hand.bury(job).await?),
            185..189 => {
                hand.ask(Command::StatsJob { id: job.id }).await?;
                hand.delete(job).await?;
            }
            // The worker goes on with other jobs, and may forget this one.
            189..199 => self.held.push(job),
            // A worker with an overslept job mostly stays connected, so that the checks see what happens to
            // that job.
            _ if !self.overslept.is_empty() && !hand.random.once_in(3) => {
                drop(hand.delete(job).await?)
            }
            _ => return Ok(Next::Leave),
        }
        Ok(Next::Stay)
    }

    /// Leaves a job alone until long after its time to run, if that is short. Returns whether it does.
    async fn oversleep(&mut self, hand: &mut Hand<'_>, job: Job) -> Result<bool, Ended> {
        let Some(ttr) = hand.time_to_run(job).await?.filter(|&ttr| ttr <= OVERSLEPT_TTR_MAX) else {
            return Ok(false);
        };
        let after = hand.random.within_u32(OVERSLEPT);
        let until = Duration::from_secs(ttr.into()) + Duration::from_millis(after.into());
        self.overslept.push((job, hand.shared.recorder.now().after(until)));
        Ok(true)
    }

    /// Sends a command for an overslept job that only its holder may use.
    async fn wake_up(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        let now = hand.shared.recorder.now();
        let due = self.overslept.iter().position(|(_, until)| *until <= now);
        let Some((job, _)) = due.map(|place| self.overslept.swap_remove(place)) else {
            return Ok(());
        };
        match hand.random.within_u32(0..3) {
            0 => hand.ask(Command::Touch { id: job.id }).await?,
            1 => hand.release(job, 0).await?,
            _ => hand.bury(job).await?,
        };
        Ok(())
    }

    /// Finishes one of the jobs that it may still hold.
    async fn end_one(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        let job = self.held.swap_remove(hand.random.index(self.held.len()));
        match hand.random.within_u32(0..10) {
            0..6 => hand.delete(job).await?,
            6..8 => hand.release(job, 0).await?,
            8 => hand.bury(job).await?,
            _ => hand.ask(Command::Touch { id: job.id }).await?,
        };
        Ok(())
    }
}

impl Work for Worker {
    async fn prepare(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        for _ in 0..self.watches {
            let tube = hand.any_tube();
            hand.ask(Command::Watch { tube: hand.tube_name(tube) }).await?;
        }
        hand.ask(Command::Ignore { tube: "default".to_owned() }).await?;
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        self.wake_up(hand).await?;
        let is_enough = self.held.len() >= HELD_MAX;
        if is_enough || !self.held.is_empty() && hand.random.once_in(10) {
            self.end_one(hand).await?;
        }
        if self.polls_in_turn {
            watch_only_one(hand).await?;
        }
        let timeout = if self.polls_in_turn { 0 } else { hand.random.pick(&[0, 0, 1, 1, 2, 3]) };
        match hand.reserve(timeout).await? {
            (_, Some(job)) => self.deal_with(hand, job).await,
            (Reply::DeadlineSoon, None) => {
                if !self.held.is_empty() && hand.random.once_in(2) {
                    self.end_one(hand).await?;
                } else {
                    hand.pause(DEADLINE_PAUSE).await;
                }
                Ok(Next::Stay)
            }
            (_, None) => {
                hand.pause(AFTER_NOTHING).await;
                Ok(Next::Stay)
            }
        }
    }

    async fn finish(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        while !self.held.is_empty() {
            self.end_one(hand).await?;
        }
        Ok(())
    }
}

/// Watches any tube, and ignores all others.
async fn watch_only_one(hand: &mut Hand<'_>) -> Result<(), Ended> {
    let tube = hand.any_tube();
    let name = hand.tube_name(tube);
    hand.ask(Command::Watch { tube: name.clone() }).await?;
    for tube in hand.connection.watched().to_vec().into_iter().filter(|tube| *tube != name) {
        hand.ask(Command::Ignore { tube }).await?;
    }
    Ok(())
}

/// Holds a job for longer than a change of leader takes, then finishes it.
async fn deal_slowly_with(hand: &mut Hand<'_>, job: Job) -> Result<(), Ended> {
    if hand.random.once_in(3) {
        hand.pause(LONG).await;
    } else {
        for _ in 0..hand.random.within_u32(1..5) {
            hand.pause(BETWEEN_TOUCHES).await;
            if hand.ask(Command::Touch { id: job.id }).await? == Reply::NotFound {
                return Ok(());
            }
        }
    }
    if hand.random.once_in(4) {
        hand.release(job, 0).await?
    } else {
        hand.delete(job).await?
    };
    Ok(())
}
