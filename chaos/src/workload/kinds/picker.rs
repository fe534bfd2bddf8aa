//! A client that reserves jobs by their ids, whatever their state, and deletes jobs that it has not reserved.

use crate::history::{Command, Reply};

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};
use super::super::shared::Job;

/// The pause between two steps, milliseconds.
const PAUSE: std::ops::Range<u32> = 5..60;
/// How long it holds a job, milliseconds.
const HOLD: std::ops::Range<u32> = 0..50;

/// Uses `reserve-job` and `delete`.
#[derive(Debug)]
pub(super) struct Picker;

impl Work for Picker {
    async fn prepare(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        if let Some(job) = pick(hand) {
            if hand.random.once_in(4) {
                hand.delete(job).await?;
            } else {
                take(hand, job).await?;
            }
        }
        hand.pause(PAUSE).await;
        Ok(Next::Stay)
    }
}

/// A buried job, or a random one.
fn pick(hand: &mut Hand<'_>) -> Option<Job> {
    let buried = if hand.random.once_in(4) { hand.shared.take_buried() } else { None };
    buried.or_else(|| hand.shared.pick_put(hand.random))
}

/// Reserves a job, and finishes it.
async fn take(hand: &mut Hand<'_>, job: Job) -> Result<(), Ended> {
    if !matches!(hand.reserve_job(job).await?, Reply::Reserved { .. }) {
        return Ok(());
    }
    hand.pause(HOLD).await;
    match hand.random.within_u32(0..10) {
        0..4 => hand.delete(job).await?,
        4..6 => hand.release(job, 0).await?,
        6 => hand.release(job, 1).await?,
        7 => hand.bury(job).await?,
        // The client does nothing more with the job, until its time to run ends.
        _ => hand.ask(Command::StatsJob { id: job.id }).await?,
    };
    Ok(())
}
