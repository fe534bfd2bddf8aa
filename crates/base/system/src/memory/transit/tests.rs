use std::sync::atomic::AtomicBool;
use std::task::Wake;

use super::*;

const MIB: u64 = 1 << 20;

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A process, and the memory that is available to it in MiB. With 0, the reading fails.
fn process(mib: u64) -> (Arc<Transit>, Arc<AtomicU64>) {
    let available = Arc::new(AtomicU64::new(mib));
    let seen = Arc::clone(&available);
    let probe = move || Some(seen.load(Ordering::Relaxed) * MIB).filter(|bytes| *bytes > 0);
    (Transit::new(Some(Arc::new(probe)), 48 * MIB), available)
}

fn has_turn(claim: &mut Claim, mib: u64) -> bool {
    claim.take_turn(mib * MIB, || Waker::noop().clone())
}

#[test]
fn the_limit_is_a_third_of_what_would_be_available_without_the_bodies() {
    let (transit, available) = process(0);
    assert!(transit.fits(u64::MAX), "nothing is known");
    let mut claim = transit.claim();
    for (case, mib, unsent, limit) in [
        ("the start", 348, 0, 100),
        ("replies do not count against themselves", 258, 90, 100),
        ("a reading fails", 0, 0, 100),
        ("a neighbor takes the rest", 1, 0, 8),
        ("it leaves", 3048, 0, 1000),
    ] {
        available.store(mib, Ordering::Relaxed);
        claim.set_unsent(unsent * MIB);
        transit.read();
        assert!(transit.fits(limit * MIB) && !transit.fits(limit * MIB + 1), "{case}");
    }
}

#[test]
fn turns_come_in_order_and_a_body_of_any_size_gets_one() {
    let (transit, _) = process(1);
    let [mut first, mut gone, mut second] = [(); 3].map(|()| transit.claim());
    let woken = Arc::new(Flag::default());
    assert!(has_turn(&mut first, 64) && !has_turn(&mut gone, 64));
    assert!(!second.take_turn(64 * MIB, || Arc::clone(&woken).into()));
    drop(gone);
    first.set_unsent(64 * MIB);
    first.end_turn();
    assert!(!has_turn(&mut second, 64) && !woken.0.load(Ordering::Relaxed));
    first.set_unsent(0);
    assert!(!has_turn(&mut first, 1), "the memory that it has freed belongs to the next");
    assert!(has_turn(&mut second, 64) && woken.0.load(Ordering::Relaxed));
    drop(second);
    assert!(has_turn(&mut first, 1));
    drop(first);
    assert_eq!(transit.used(), 0);
}

#[test]
fn optional_memory_gives_way_and_delays_no_turn() {
    let (transit, _) = process(1);
    let (mut idle, mut busy) = (transit.claim(), transit.claim());
    assert!(transit.can_spare(4 * MIB) && !transit.can_spare(4 * MIB + 1));
    idle.set_optional(100 * MIB);
    assert!(!transit.can_spare(0) && has_turn(&mut busy, 8));
    drop(idle);
    assert!(!transit.can_spare(0), "others would have to wait for their turns");
    busy.end_turn();
    assert!(transit.can_spare(0));
}

#[test]
fn turns_alone_are_no_overrun() {
    let (transit, _) = process(1);
    let mut claims = [(); 3].map(|()| transit.claim());
    assert!(has_turn(&mut claims[0], 7) && has_turn(&mut claims[1], 64));
    assert!(!transit.is_overrun(64 * MIB));
    claims[2].set_unsent(10 * MIB);
    assert!(transit.is_overrun(64 * MIB));
}

#[tokio::test]
async fn those_that_wait_go_on_when_a_neighbor_leaves() {
    let (transit, available) = process(1);
    let (mut stuck, mut waiting) = (transit.claim(), transit.claim());
    stuck.set_unsent(8 * MIB);
    assert!(!has_turn(&mut waiting, 1));
    available.store(1000, Ordering::Relaxed);
    let turn = async {
        while !has_turn(&mut waiting, 1) {
            tokio::time::sleep(READING_INTERVAL / 100).await;
        }
    };
    tokio::select! {
        never = transit.follow() => match never {},
        came = tokio::time::timeout(READING_INTERVAL * 60, turn) => assert!(came.is_ok()),
    }
}
