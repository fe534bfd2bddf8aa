//! A client that sometimes pauses a tube.

use crate::history::Command;

use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work};

/// The time between two `pause-tube` commands, milliseconds.
const PAUSE: std::ops::Range<u32> = 4_000..9_000;
/// How long a tube is paused, seconds.
const SECONDS: u32 = 1;

/// Pauses a random tube. That is seldom, because checks cannot say much about jobs of a paused tube.
#[derive(Debug)]
pub(super) struct Pauser;

impl Work for Pauser {
    async fn prepare(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        hand.pause(PAUSE).await;
        if !hand.shared.is_stopping() {
            let tube = hand.any_tube();
            hand.ask(Command::PauseTube { tube: hand.tube_name(tube), seconds: SECONDS }).await?;
        }
        Ok(Next::Stay)
    }
}
