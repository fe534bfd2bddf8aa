//! A client that only reads jobs and statistics.

use crate::history::Command;

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};

/// The pause between two reads, milliseconds.
const PAUSE: std::ops::Range<u32> = 5..50;

/// Uses `peek`, `stats` and `list-tubes`, and their variants.
#[derive(Debug)]
pub(super) struct Reader;

impl Work for Reader {
    async fn prepare(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        let tube = hand.any_tube();
        match hand.random.within_u32(0..100) {
            0..50 => {
                if let Some(job) = hand.shared.pick_put(hand.random) {
                    let id = job.id;
                    let is_peek = hand.random.once_in(2);
                    hand.ask(if is_peek { Command::Peek { id } } else { Command::StatsJob { id } })
                        .await?;
                }
            }
            50..65 => {
                hand.use_tube(tube).await?;
                hand.ask(Command::PeekReady { tube: hand.tube_name(tube) }).await?;
            }
            65..75 => {
                hand.use_tube(tube).await?;
                hand.ask(Command::PeekDelayed { tube: hand.tube_name(tube) }).await?;
            }
            75..92 => drop(hand.ask(Command::StatsTube { tube: hand.tube_name(tube) }).await?),
            92..97 => drop(hand.ask(Command::ListTubes).await?),
            _ => drop(hand.ask(Command::Stats).await?),
        }
        hand.pause(PAUSE).await;
        Ok(Next::Stay)
    }
}
