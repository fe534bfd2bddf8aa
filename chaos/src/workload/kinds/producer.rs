//! A client that puts jobs as long as their tube is not full.

use crate::history::{Command, Reply};

use super::super::body::BODY_BYTES_MIN;
use super::super::connection::Ended;
use super::super::hand::{Hand, Next, Work, any_priority};
use beanpole_testbed::Random;

/// The time to run of most jobs, seconds: longer than a change of leader takes.
const TTR_LONG: std::ops::Range<u32> = 30..36;
/// The time to run of the others, seconds. It often ends before the worker is done.
const TTR_SHORT: std::ops::Range<u32> = 1..6;
/// The size of a large job, which has a block of a run file to itself. The default limit is 65,535.
const BYTES_LARGE: std::ops::Range<u32> = 60_000..65_536;
/// The pause between two puts, milliseconds.
const PAUSE: std::ops::Range<u32> = 0..6;
/// The pause when the tube is full, milliseconds.
const PAUSE_WHEN_FULL: std::ops::Range<u32> = 5..60;

/// One put in [`KEYED_ONCE_IN`] has a key. One step in [`AGAIN_ONCE_IN`] sends such a put again, and one in
/// [`ANOTHER_ONCE_IN`] puts another body with its key.
const KEYED_ONCE_IN: u64 = 2;
const AGAIN_ONCE_IN: u64 = 12;
const ANOTHER_ONCE_IN: u64 = 60;

/// Puts some jobs into one tube, then changes to another.
#[derive(Debug, Default)]
pub(super) struct Producer {
    tube: usize,
    /// How many puts are left before it changes its tube.
    left: u32,
}

impl Work for Producer {
    async fn prepare(&mut self, _hand: &mut Hand<'_>) -> Result<(), Ended> {
        self.left = 0;
        Ok(())
    }

    async fn step(&mut self, hand: &mut Hand<'_>) -> Result<Next, Ended> {
        if hand.shared.options.has_keys {
            repeat(hand).await?;
        }
        if self.left == 0 || hand.shared.is_full(self.tube) {
            let tube = hand.any_tube();
            if hand.shared.is_full(tube) {
                return wait_for_room(hand, tube).await;
            }
            *self = Self { tube, left: hand.random.within_u32(1..20) };
        }
        self.left -= 1;
        let attributes = any_attributes(hand.random);
        let bytes = any_bytes(hand.random);
        hand.use_tube(self.tube).await?;
        let has_key = hand.shared.options.has_keys && hand.random.once_in(KEYED_ONCE_IN);
        let reply = match has_key {
            true => hand.put_with_key(self.tube, attributes, bytes).await?,
            false => hand.put(self.tube, attributes, bytes).await?,
        };
        match reply {
            Reply::OutOfMemory | Reply::Draining | Reply::InternalError => {
                hand.pause(PAUSE_WHEN_FULL).await;
            }
            _ => hand.pause(PAUSE).await,
        }
        Ok(Next::Stay)
    }
}

/// Sends puts with keys that were sent before.
async fn repeat(hand: &mut Hand<'_>) -> Result<(), Ended> {
    hand.put_what_was_lost().await?;
    if hand.random.once_in(AGAIN_ONCE_IN) {
        hand.put_again().await?;
    }
    if hand.random.once_in(ANOTHER_ONCE_IN) {
        hand.put_another_with_its_key().await?;
    }
    Ok(())
}

/// Waits. Sometimes reads the statistics of the tube, because unanswered commands may have made its count too
/// high.
async fn wait_for_room(hand: &mut Hand<'_>, tube: usize) -> Result<Next, Ended> {
    if hand.random.once_in(8) {
        hand.ask(Command::StatsTube { tube: hand.tube_name(tube) }).await?;
    }
    hand.pause(PAUSE_WHEN_FULL).await;
    Ok(Next::Stay)
}

/// A random priority, delay and time to run.
fn any_attributes(random: &mut Random) -> (u32, u32, u32) {
    let delay = if random.once_in(6) { random.within_u32(1..4) } else { 0 };
    let ttr = if random.once_in(6) { TTR_SHORT } else { TTR_LONG };
    (any_priority(random), delay, random.within_u32(ttr))
}

/// A random size, bytes. Most are small.
fn any_bytes(random: &mut Random) -> u32 {
    match random.within_u32(0..200) {
        0 => random.within_u32(BYTES_LARGE),
        1..10 => random.within_u32(1_000..9_000),
        _ => random.within_u32(BODY_BYTES_MIN..200),
    }
}
