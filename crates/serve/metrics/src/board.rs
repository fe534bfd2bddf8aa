//! What the server tells the metrics port: its phase, and a copy of its figures.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::family::Family;
use super::tube_copy::TubeCopy;
use super::tubes::Selection;
use beanpole_protocol::admin::{
    MetricsSummary, PHASE_ENDING, PHASE_NO_MAJORITY, PHASE_REPLAYING, PHASE_SERVING, PHASE_STUCK,
    PHASE_WAITING,
};
use beanpole_system::clock::Clock;
use beanpole_system::memory::resident_bytes;

/// The phase of an agent that no member answers.
pub const PHASE_NO_MEMBER: &str = "no-member";

/// A server that has not renewed its figures for so long serves nobody: it does so every second.
const STILL_MAX: Duration = Duration::from_secs(5);

/// The copy of the figures of all tubes is renewed at most so often.
const TUBES_INTERVAL: Duration = Duration::from_secs(5);

/// How long a request waits for a new copy of the figures of all tubes. If none comes, it gets the old one.
const TUBES_WAIT: Duration = Duration::from_secs(3);

/// The copy of the figures of all tubes is kept for so long after the last request.
const TUBES_KEPT: Duration = Duration::from_mins(5);

/// A summary omits metrics with more values than this, such as those with one for each client.
const SUMMARY_VALUES_MAX: usize = 64;

/// The server posts here, and the metrics port reads. Neither waits for the other: the lock is held only to
/// swap or clone a pointer.
#[derive(Debug)]
pub struct Board {
    clock: Arc<dyn Clock>,
    /// Since 1970.
    started: Duration,
    posted: Mutex<Arc<Posted>>,
    /// False for an agent.
    has_tubes: bool,
    tubes: watch::Sender<Option<Arc<TubeCopy>>>,
    tubes_wanted: Notify,
    included: OnceLock<Included>,
    console: OnceLock<Box<dyn ConsoleLinks>>,
}

/// The console on the metrics port, as the server sees it.
pub trait ConsoleLinks: fmt::Debug + Send + Sync {
    /// The URL at which one of these users of the machine can log in.
    fn link_for(&self, users: Vec<u32>) -> String;
}

/// Gives metrics that the process knows, and the server does not.
struct Included(Box<dyn Fn() -> Vec<Family> + Send + Sync>);

impl fmt::Debug for Included {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Included")
    }
}

#[derive(Debug)]
struct Posted {
    /// One of the `PHASE_*` words.
    phase: String,
    /// The copy of the figures; `None` while the queue is not there.
    figures: Option<Figures>,
}

#[derive(Debug)]
struct Figures {
    families: Vec<Family>,
    /// When they were true, as time since the boot of the machine.
    at: Duration,
}

/// Whether clients are served.
pub struct Health {
    /// True if clients are served.
    pub is_ready: bool,
    /// The phase, and what it means.
    pub text: String,
}

impl Board {
    /// The board of a process that has just started.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let started = Duration::from_nanos(clock.wall_nanos());
        let posted = Posted { phase: PHASE_REPLAYING.to_owned(), figures: None };
        Self {
            clock,
            started,
            posted: Mutex::new(Arc::new(posted)),
            has_tubes: true,
            tubes: watch::Sender::new(None),
            tubes_wanted: Notify::new(),
            included: OnceLock::new(),
            console: OnceLock::new(),
        }
    }

    /// The board of an agent that has just started.
    pub fn of_agent(clock: Arc<dyn Clock>) -> Self {
        Self { has_tubes: false, ..Self::new(clock) }
    }

    /// Whether there can be figures of tubes.
    pub fn has_tubes(&self) -> bool {
        self.has_tubes
    }

    /// Adds what `source` gives at that moment to [`Self::families`]. Only the first call has an effect.
    pub fn include(&self, source: impl Fn() -> Vec<Family> + Send + Sync + 'static) {
        self.included.get_or_init(|| Included(Box::new(source)));
    }

    /// Tells the server of the console on the port. Only the first call has an effect.
    pub fn set_console(&self, console: impl ConsoleLinks + 'static) {
        self.console.get_or_init(|| Box::new(console));
    }

    /// The console on the port, if there is one.
    pub fn console(&self) -> Option<&dyn ConsoleLinks> {
        self.console.get().map(Box::as_ref)
    }

    /// Sets the phase while there are no figures.
    pub fn enter(&self, phase: &str) {
        self.replace(Posted { phase: phase.to_owned(), figures: None });
    }

    /// Sets the phase and the figures. To be called every second.
    pub fn post(&self, phase: String, families: Vec<Family>) {
        let figures = Some(Figures { families, at: self.now() });
        self.replace(Posted { phase, figures });
    }

    /// Completes when the figures of all tubes are to be copied. Returns the time for the copy.
    pub async fn tubes_wanted(&self) -> Duration {
        loop {
            if timeout(TUBES_KEPT, self.tubes_wanted.notified()).await.is_err() {
                self.tubes.send_replace(None);
            } else if !self.has_new_tubes() {
                return self.now();
            }
        }
    }

    /// Sets the copy of the figures of all tubes.
    pub fn post_tubes(&self, copy: TubeCopy) {
        self.tubes.send_replace(Some(Arc::new(copy)));
    }

    fn has_new_tubes(&self) -> bool {
        let age = |copy: &Arc<TubeCopy>| self.now().saturating_sub(copy.at);
        self.tubes.borrow().as_ref().map(age).is_some_and(|age| age < TUBES_INTERVAL)
    }

    /// The figures of all tubes, and their age. Waits for them if they are old or were not wanted before.
    pub async fn tubes(&self) -> Option<(Arc<TubeCopy>, Duration)> {
        let mut copies = self.tubes.subscribe();
        let before = copies.borrow().as_ref().map(|copy| copy.at);
        if !self.has_new_tubes() {
            self.tubes_wanted.notify_one();
            let renewed = copies.wait_for(|copy| copy.as_ref().map(|copy| copy.at) > before);
            drop(timeout(TUBES_WAIT, renewed).await);
        }
        let copy = copies.borrow().clone()?;
        let age = self.now().saturating_sub(copy.at);
        Some((copy, age))
    }

    /// The metrics of some tubes, from [`Self::tubes`].
    pub async fn tube_families(&self, selection: &Selection) -> Option<Vec<Family>> {
        let (copy, age) = self.tubes().await?;
        let age = Family::gauge("tube_figures_age_seconds", "Age of the per-tube metrics.", age);
        let shown = selection.choose(&copy).await;
        Some([age].into_iter().chain(shown.families()).collect())
    }

    fn replace(&self, posted: Posted) {
        let before = std::mem::replace(&mut *self.posted.lock(), Arc::new(posted));
        // Dropped here and not under the lock.
        drop(before);
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.boot_nanos())
    }

    fn age(&self, figures: &Figures) -> Duration {
        self.now().saturating_sub(figures.at)
    }

    /// Whether the process has begun to shut down.
    pub fn is_ending(&self) -> bool {
        self.posted.lock().phase == PHASE_ENDING
    }

    /// Whether clients are served at this moment.
    pub fn health(&self) -> Health {
        let posted = Arc::clone(&self.posted.lock());
        let age = posted.figures.as_ref().map_or(Duration::ZERO, |figures| self.age(figures));
        if age >= STILL_MAX {
            let text = format!("stuck: the server has made no progress for {} s", age.as_secs());
            return Health { is_ready: false, text };
        }
        let meaning = match posted.phase.as_str() {
            PHASE_WAITING => ": this node has not joined a cluster yet",
            PHASE_REPLAYING => ": replaying the log, or waiting for a leader",
            PHASE_NO_MAJORITY => ": this member has no quorum",
            PHASE_STUCK => ": an fsync of the log does not return",
            PHASE_NO_MEMBER => ": none of the members can be reached",
            PHASE_ENDING => ": finishing in-flight commands",
            _ => "",
        };
        let text = format!("{}{meaning}", posted.phase);
        Health { is_ready: posted.phase == PHASE_SERVING, text }
    }

    /// All metrics: those of the process at this moment, and the copy of the server's figures.
    pub fn families(&self) -> Vec<Family> {
        let mut families = self.of_process();
        let posted = Arc::clone(&self.posted.lock());
        if let Some(figures) = &posted.figures {
            families.push(Family::gauge(
                "figures_age_seconds",
                "Age of the server's metrics, which are refreshed every second.",
                self.age(figures),
            ));
            families.extend(figures.families.iter().cloned());
        }
        families.extend(self.included.get().into_iter().flat_map(|source| source.0()));
        families
    }

    /// What [`Self::health`] and [`Self::number`] give, for a console on another host.
    pub fn summary(&self) -> MetricsSummary {
        let (health, posted) = (self.health(), Arc::clone(&self.posted.lock()));
        let families = posted.figures.iter().flat_map(|figures| &figures.families);
        let numbers = families.map(Family::summary);
        MetricsSummary {
            is_ready: health.is_ready,
            is_ending: posted.phase == PHASE_ENDING,
            health: health.text,
            started_nanos: self.started.as_nanos().try_into().unwrap_or(u64::MAX),
            numbers: numbers
                .filter(|(_, it)| (1..=SUMMARY_VALUES_MAX).contains(&it.len()))
                .collect(),
            is_read_only: false,
        }
    }

    /// A figure of the server by its label, or without one, as it was posted last.
    pub fn number(&self, name: &str, label: &str) -> Option<u64> {
        let posted = Arc::clone(&self.posted.lock());
        posted.figures.as_ref()?.families.iter().find_map(|family| family.number(name, label))
    }

    /// The sum of a figure of the server over its labels.
    pub fn sum(&self, name: &str) -> u64 {
        let posted = Arc::clone(&self.posted.lock());
        let families = posted.figures.iter().flat_map(|figures| &figures.families);
        families.map(|family| family.sum(name)).sum()
    }

    fn of_process(&self) -> Vec<Family> {
        vec![
            Family::gauges(
                "build_info",
                "Always 1, labelled with the beanpole version.",
                "version",
                [(env!("CARGO_PKG_VERSION"), true)],
            ),
            Family::gauge(
                "process_start_time_seconds",
                "Start time of the process, as a Unix timestamp.",
                self.started,
            ),
            Family::counter(
                "process_cpu_seconds",
                "User and system CPU time used.",
                processor_time(),
            ),
            Family::gauge(
                "process_resident_memory_bytes",
                "Resident memory of the process.",
                resident_bytes().unwrap_or_default(),
            ),
            Family::gauge(
                "serving",
                "1 if this server or member serves clients.",
                self.health().is_ready,
            ),
        ]
    }
}

fn processor_time() -> Duration {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else { return Duration::ZERO };
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Duration::from_micros(micros.try_into().unwrap_or_default())
}
