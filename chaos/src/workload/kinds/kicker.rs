//! A client that kicks buried jobs.

use crate::history::Command;

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};

/// The pause between two steps, milliseconds.
const PAUSE: std::ops::Range<u32> = 30..200;

/// Uses `kick`, `kick-job` and `peek-buried`.
#[derive(Debug)]
pub(super) struct Kicker;

impl Work for Kicker {
    async fn prepare(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        match hand.random.within_u32(0..10) {
            0..4 => {
                if let Some(job) = hand.shared.take_buried() {
                    hand.ask(Command::KickJob { id: job.id }).await?;
                }
            }
            4..6 => {
                let tube = hand.any_tube();
                hand.use_tube(tube).await?;
                hand.ask(Command::PeekBuried { tube: hand.tube_name(tube) }).await?;
            }
            _ => {
                let tube = hand.any_tube();
                hand.use_tube(tube).await?;
                let bound = hand.random.within_u32(1..20).into();
                hand.ask(Command::Kick { tube: hand.tube_name(tube), bound }).await?;
            }
        }
        hand.pause(PAUSE).await;
        Ok(Next::Stay)
    }
}
