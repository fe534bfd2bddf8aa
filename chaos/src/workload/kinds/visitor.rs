//! Clients that connect for a single job: web requests that put one, and workers that finish one.

use crate::history::Command;

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};
use super::producer::Producer;

/// How long a worker waits for a job, seconds.
const TIMEOUT: u32 = 1;
/// One worker in this many closes its connection before it has deleted its job, which gives the job back.
const GIVES_UP_ONCE_IN: u64 = 10;

/// Puts a job and leaves. While tubes are full, it waits.
#[derive(Debug, Default)]
pub(super) struct Request(Producer);

impl Work for Request {
    async fn prepare(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        self.0.prepare(hand).await
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        let puts = *hand.puts;
        self.0.step(hand).await?;
        Ok(if *hand.puts == puts { Next::Stay } else { Next::Leave })
    }
}

/// Reserves a job, looks at it, deletes it and leaves.
#[derive(Debug)]
pub(super) struct Errand;

impl Work for Errand {
    async fn prepare(&mut self, hand: &mut Hand<'_>) -> Result<(), Ended> {
        let tube = hand.any_tube();
        hand.ask(Command::Watch { tube: hand.tube_name(tube) }).await?;
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        if let (_, Some(job)) = hand.reserve(TIMEOUT).await? {
            hand.ask(Command::StatsJob { id: job.id }).await?;
            if !hand.random.once_in(GIVES_UP_ONCE_IN) {
                hand.delete(job).await?;
            }
        }
        Ok(Next::Leave)
    }
}
