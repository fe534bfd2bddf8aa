//! The random numbers of the run, which all come from its seed.

use std::ops::Range;

use beanpole_testbed::Random;
use parking_lot::Mutex;

static RANDOM: Mutex<Option<Random>> = Mutex::new(None);

pub(super) fn seed(seed: u64) {
    *RANDOM.lock() = Some(Random::new(seed));
}

pub(super) fn draw<T>(draw: impl FnOnce(&mut Random) -> T) -> T {
    draw(RANDOM.lock().as_mut().expect("the world has a seed"))
}

pub fn within(range: Range<u64>) -> u64 {
    draw(|random| random.within(range))
}

pub fn once_in(count: u64) -> bool {
    draw(|random| random.once_in(count))
}

pub fn pick<T: Copy>(choices: &[T]) -> T {
    draw(|random| random.pick(choices))
}

pub fn shuffle<T>(items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, draw(|random| random.index(last + 1)));
    }
}
