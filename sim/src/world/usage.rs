//! What each process holds: memory, tasks and sockets.
//!
//! All processes share one heap, so a process is charged with the change of that heap while its tasks run.

use std::alloc::System;
use std::cell::Cell;

use cap::Cap;

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

thread_local! {
    /// The part of the heap that is charged to a process or to the kernel.
    static CHARGED: Cell<i64> = const { Cell::new(0) };
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// It includes what the process has added to its simulated disk.
    pub bytes: i64,
    pub tasks: i64,
    pub sockets: i64,
}

/// Runs `work`, and returns the growth of the heap that no nested call has charged.
pub(super) fn charge<T>(work: impl FnOnce() -> T) -> (T, i64) {
    let uncharged = || HEAP.allocated() as i64 - CHARGED.get();
    let before = uncharged();
    let result = work();
    let growth = uncharged() - before;
    CHARGED.set(CHARGED.get() + growth);
    (result, growth)
}

/// The memory of what `make` returns.
pub fn size_of<T>(make: impl FnOnce() -> T) -> i64 {
    let (made, bytes) = charge(make);
    in_kernel(|| drop(made));
    bytes
}

/// Runs `work` without charging the process.
pub(super) fn in_kernel<T>(work: impl FnOnce() -> T) -> T {
    charge(work).0
}
