//! The processes of machines.
//!
//! A killed process is never polled again, and its tasks are leaked: as after SIGKILL, no destructor runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock};
use std::task::{Context, Poll, Waker};

use beanpole_system::simulated::{Boxed, Static};
use beanpole_testing::sim::{Crash, SimDisk};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::machine::{Machine, OUTSIDE};
use super::random::{shuffle, within};
use super::time::{millis, now};
use super::usage::{self, Usage};
use super::{observer, ways};

/// With this many polls in one millisecond, a task spins.
const POLLS_MAX: u64 = 1_000_000;
/// How many waits a worker may skip each time that its main thread waits for it.
const SKIPPED_WAITS: u32 = 4;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Process>>> = const { RefCell::new(None) };
    static HURRY: Cell<u32> = const { Cell::new(0) };
    /// A millisecond, and the number of polls in it.
    static POLLS: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
}

static CLIENTS: LazyLock<Arc<Process>> = LazyLock::new(|| Process::new(&Machine::new(OUTSIDE)));
static ON_END: OnceLock<fn(&Process, Ending)> = OnceLock::new();

/// How a process is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its sockets are closed, and unsynced writes stay in the page cache.
    Kill,
    /// Its machine is silent until the next start, and any part of the unsynced writes is lost.
    PowerLoss,
}

pub struct Process {
    pub machine: Arc<Machine>,
    pub usage: Mutex<Usage>,
    state: Mutex<State>,
    is_armed: AtomicBool,
}

#[derive(Default)]
struct State {
    is_frozen: bool,
    is_dead: bool,
    /// Why it has ended by itself.
    exit: Option<String>,
    /// What happens when the disk has taken its copy.
    trap: Option<Ending>,
    /// Tasks that were woken while it was frozen.
    held: Vec<Waker>,
    locals: BTreeMap<usize, Static>,
    workers: Vec<Arc<Mutex<Work>>>,
}

/// The work of a thread, and the waker of the task that normally runs it.
struct Work(Option<Boxed<()>>, Waker);

/// What an abort unwinds with.
struct Aborted;

impl Process {
    pub fn new(machine: &Arc<Machine>) -> Arc<Self> {
        ways::set_power(machine.index, true);
        let (usage, state, is_armed) = Default::default();
        Arc::new(Self { machine: Arc::clone(machine), usage, state, is_armed })
    }

    /// The process whose task is running.
    pub fn current() -> Arc<Self> {
        CURRENT.with_borrow(Clone::clone).unwrap_or_else(|| Arc::clone(&CLIENTS))
    }

    /// The machine whose task is running. Unlike [`Self::current`], it never draws a random number.
    pub fn current_machine() -> usize {
        CURRENT.with_borrow(|it| it.as_ref().map_or(OUTSIDE, |it| it.machine.index))
    }

    /// Runs a task in this process. It never completes if the process ends first.
    pub fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.enter(|| beanpole_system::task::spawn(task))
    }

    fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        let before = CURRENT.replace(Some(Arc::clone(self)));
        let (result, bytes) = usage::charge(work);
        self.usage.lock().bytes += bytes;
        CURRENT.set(before);
        result
    }

    /// Must be asked before each effect that others can see, because a trap may have sprung in this very poll.
    pub fn is_alive(&self) -> bool {
        if self.is_armed.load(Relaxed)
            && let Some(copy) = self.machine.disk().take_copy()
        {
            let ending = self.state.lock().trap.expect("it is armed");
            observer::count("crash between two disk writes");
            self.end_with(&copy, ending);
        }
        !self.state.lock().is_dead
    }

    pub fn exit_reason(&self) -> Option<String> {
        self.state.lock().exit.clone()
    }

    pub fn end(&self, ending: Ending) {
        if self.is_alive() || ending == Ending::PowerLoss {
            self.end_with(&self.machine.disk(), ending);
        }
    }

    /// Ends it just before its next change of the disk, but for the first `changes`.
    pub fn end_after(&self, changes: u64, ending: Ending) {
        // The disk belongs to the next process already, and a later crash would go back to this copy of it.
        if !self.is_alive() {
            return;
        }
        self.state.lock().trap = Some(ending);
        self.is_armed.store(true, Relaxed);
        self.machine.disk().copy_after(changes);
    }

    /// The process ends by itself.
    pub fn exit(&self, reason: String) {
        if self.is_alive() {
            self.state.lock().exit = Some(reason);
            self.end(Ending::Kill);
        }
    }

    pub(super) fn abort(&self) -> ! {
        self.exit("it aborted".to_owned());
        resume_unwind(Box::new(Aborted))
    }

    fn end_with(&self, disk: &SimDisk, ending: Ending) {
        self.is_armed.store(false, Relaxed);
        self.state.lock().is_dead = true;
        let mut machine = self.machine.state.lock();
        observer::trace(&[self.machine.index as u64, disk.changes(), disk.used_bytes()]);
        match ending {
            Ending::Kill => machine.disk = disk.kill(),
            Ending::PowerLoss => {
                machine.disk = disk.crash(Crash::Random { seed: within(0..u64::MAX) });
                machine.boot_id = within(1..u64::MAX);
                machine.boot_offset = 1_000_000_000_u64.wrapping_sub(now().0);
            }
        }
        drop(machine);
        ON_END.get().expect("the world has set it")(self, ending);
    }

    pub fn is_frozen(&self) -> bool {
        self.state.lock().is_frozen
    }

    pub fn set_frozen(&self, is_frozen: bool) {
        let mut state = self.state.lock();
        state.is_frozen = is_frozen;
        if !is_frozen {
            shuffle(&mut state.held);
            state.held.drain(..).for_each(Waker::wake);
        }
    }

    pub(super) fn local(&self, key: usize, make: &dyn Fn() -> Static) -> Static {
        *self.state.lock().locals.entry(key).or_insert_with(make)
    }

    pub(super) fn adopt(self: Arc<Self>, task: Boxed<()>) -> Boxed<()> {
        self.usage.lock().tasks += 1;
        Box::pin(Task { process: self, future: Some(task) })
    }

    pub(super) fn start_worker(
        self: Arc<Self>,
        work: Boxed<()>,
    ) -> Box<dyn FnOnce() + Send + Sync> {
        let work = Arc::new(Mutex::new(Work(Some(work), Waker::noop().clone())));
        self.state.lock().workers.push(Arc::clone(&work));
        let polled = Arc::clone(&work);
        self.spawn(poll_fn(move |context| {
            let mut work = polled.lock();
            work.1.clone_from(context.waker());
            work.poll()
        }));
        Box::new(move || while self.is_alive() && hurry(&work).is_pending() {})
    }

    pub(super) fn run_workers(&self) {
        let workers = self.state.lock().workers.clone();
        workers.iter().for_each(|work| _ = hurry(work));
    }
}

impl Work {
    fn poll(&mut self) -> Poll<()> {
        let Some(future) = &mut self.0 else { return Poll::Ready(()) };
        std::task::ready!(future.as_mut().poll(&mut Context::from_waker(&self.1)));
        self.0 = None;
        Poll::Ready(())
    }
}

/// Runs a worker in place, because its main thread blocks until it has made progress.
fn hurry(work: &Mutex<Work>) -> Poll<()> {
    count_poll();
    // If it is locked, the worker itself has dropped the last handle.
    let Some(mut work) = work.try_lock() else { return Poll::Ready(()) };
    HURRY.set(SKIPPED_WAITS);
    let mut poll = std::pin::pin!(tokio::task::unconstrained(poll_fn(|_| work.poll())));
    let polled = poll.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    HURRY.set(0);
    polled
}

/// Sets the function that closes the sockets of a process when it ends. It is handed in, because sockets know their
/// processes.
pub(super) fn on_end(close_sockets: fn(&Process, Ending)) {
    ON_END.set(close_sockets).expect("there is one world in a process");
}

pub(super) fn take_hurry() -> bool {
    HURRY.replace(HURRY.get().saturating_sub(1)) > 0
}

fn count_poll() {
    let (at, polls) = POLLS.get();
    let now = millis();
    POLLS.set((now, if at == now { polls + 1 } else { 0 }));
    assert!(polls < POLLS_MAX, "a task spins: time has stood still for {polls} polls");
}

struct Task {
    process: Arc<Process>,
    future: Option<Boxed<()>>,
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { process, future } = &mut *self;
        let mut state = process.state.lock();
        if state.is_dead {
            return Poll::Pending;
        }
        if state.is_frozen {
            state.held.push(context.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        count_poll();
        let future = future.as_mut().expect("only `drop` takes it");
        // A panic has ended the run in its hook, so only an abort unwinds.
        let polled =
            process.enter(|| catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))));
        match process.is_alive() {
            true => polled.unwrap_or(Poll::Pending),
            false => Poll::Pending,
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let future = self.future.take();
        self.process.usage.lock().tasks -= 1;
        match self.process.is_alive() {
            true => self.process.enter(|| drop(future)),
            false => std::mem::forget(future),
        }
    }
}
