//! Keeps the source's workers from a tube while its jobs are in transit.
//!
//! Unlike a reservation, a pause changes no job, and ends by itself if the command dies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use crate::mover::error::MoveError;
use crate::mover::server::Server;
use crate::mover::source::PAUSE_SECONDS;
use crate::transfer::warn;
use beanpole_admin::plain::ClientPorts;
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_system::clock::since_boot;

const LENGTH: Duration = Duration::from_secs(PAUSE_SECONDS as u64);

/// A pause is renewed when less than this is left.
const MARGIN: Duration = Duration::from_secs(4);

/// How often a [`Keeper`] renews its pauses, and how long it waits for a reply.
const PROLONG_INTERVAL: Duration = Duration::from_secs(2);

/// How soon it tries again after a failure. A source that restarts has forgotten its pauses, and its workers are reconnecting.
const PROLONG_RETRY: Duration = Duration::from_millis(50);

/// After so many renewals, which take a minute, it lets the source's workers go on. They may be the only ones that still get jobs.
const RENEWALS_MAX: u32 = 30;

/// The pauses of one connection.
#[derive(Default)]
pub(super) struct Pauses {
    held: Vec<Pause>,
    /// Those that could not be ended yet. The next turn would take them for somebody else's, and prolong them forever.
    lingering: BTreeMap<TubeName, Pause>,
}

/// Keeps tubes paused from a thread of its own, until it is dropped. A silent connection to either server blocks the command
/// for longer than a pause lasts, and workers would finish the very jobs that are in doubt.
pub(super) struct Keeper {
    _running: mpsc::SyncSender<()>,
}

/// The pause of one tube.
struct Pause {
    tube: TubeName,
    /// The boot time until which the tube is certainly paused.
    until: Duration,
    /// The tube's count of `pause-tube` commands, if the last one was ours.
    own_count: Option<u64>,
    /// The boot time until which somebody else has paused the tube.
    shared_until: Duration,
    is_forbidden: bool,
}

impl Pauses {
    /// Adds a tube to those that [`Self::renew`] pauses.
    pub(super) fn hold(&mut self, tube: &TubeName) {
        if !self.held.iter().any(|pause| pause.tube == *tube) {
            let earlier = self.lingering.remove(tube).unwrap_or_else(|| Pause::new(tube));
            self.held.push(Pause { until: Duration::ZERO, ..earlier });
        }
    }

    /// Pauses the tubes if that is permitted. Returns whether all have been paused ever since the last call.
    pub(super) fn renew(&mut self, from: &mut Server) -> Result<bool, MoveError> {
        self.held
            .iter_mut()
            .try_fold(true, |were_paused, pause| Ok(pause.renew(from)? && were_paused))
    }

    /// Lets the workers go on, except in tubes that somebody else has paused.
    pub(super) fn end(&mut self, from: &mut Server) -> Result<(), MoveError> {
        self.lingering.retain(|_, pause| since_boot() < pause.until + LENGTH);
        for mut pause in self.held.drain(..).filter(|pause| pause.own_count.is_some()) {
            let is_ours = Some(pause.read(from)?.0) == pause.own_count;
            if is_ours && since_boot() >= pause.shared_until {
                from.ask(&pause.command(0))?;
            } else {
                self.lingering.insert(pause.tube.clone(), pause);
            }
        }
        Ok(())
    }
}

impl Keeper {
    pub(super) fn start(source: &Server, tubes: BTreeSet<TubeName>) -> Self {
        let ((running, dropped), ports) = (mpsc::sync_channel(0), source.ports().clone());
        drop(thread::Builder::new().spawn(move || Self::run(&ports, &tubes, &dropped)));
        Self { _running: running }
    }

    /// Warns once when the pauses are about to end, because only the operator can keep the workers away then.
    fn run(ports: &ClientPorts, tubes: &BTreeSet<TubeName>, dropped: &mpsc::Receiver<()>) {
        let prolong = || -> Result<bool, MoveError> {
            let mut server = Server::connect_within(ports, PROLONG_INTERVAL)?;
            tubes.iter().try_fold(true, |are_paused, tube| {
                let mut pause = Pause::new(tube);
                pause.renew(&mut server)?;
                Ok(are_paused && !pause.is_forbidden)
            })
        };
        let (mut renewals, mut interval, mut has_warned) = (0, PROLONG_INTERVAL, false);
        while renewals < RENEWALS_MAX
            && dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout)
        {
            let are_paused = prolong().ok();
            renewals += u32::from(are_paused.is_some());
            interval = if are_paused.is_some() { PROLONG_INTERVAL } else { PROLONG_RETRY };
            let is_exposed = are_paused != Some(true) || renewals == RENEWALS_MAX;
            if is_exposed && !std::mem::replace(&mut has_warned, true) {
                warn(&format!(
                    "a batch may be on both servers, and the move cannot keep these tubes paused at the source: {}. Stop \
                     their workers there until the move has gone on, or the jobs of that batch can run twice",
                    Vec::from_iter(tubes.iter().map(TubeName::as_str)).join(", ")
                ));
            }
        }
    }
}

impl Pause {
    fn new(tube: &TubeName) -> Self {
        Self {
            tube: tube.clone(),
            until: Duration::ZERO,
            own_count: None,
            shared_until: Duration::ZERO,
            is_forbidden: false,
        }
    }

    fn renew(&mut self, from: &mut Server) -> Result<bool, MoveError> {
        let (now, until) = (since_boot(), self.until);
        if self.is_forbidden || now + MARGIN < until {
            return Ok(!self.is_forbidden);
        }
        let (count, left) = self.read(from)?;
        if left < LENGTH {
            self.is_forbidden = from.ask(&self.command(PAUSE_SECONDS))? != Reply::Paused;
            self.own_count = (!self.is_forbidden).then_some(count + 1);
        }
        self.until = now + LENGTH;
        Ok(!self.is_forbidden && since_boot() < until)
    }

    /// The tube's count of `pause-tube` commands, and the whole seconds that are left of its pause.
    fn read(&mut self, from: &mut Server) -> Result<(u64, Duration), MoveError> {
        let stats = from.fields(&Command::StatsTube(self.tube.clone()))?;
        let count = stats.number("cmd-pause-tube");
        let left = Duration::from_secs(stats.number("pause-time-left"));
        if stats.number("pause") > 0 && Some(count) != self.own_count {
            self.shared_until = left.saturating_add(since_boot() + Duration::from_secs(1));
        }
        Ok((count, left))
    }

    fn command(&self, delay: u32) -> Command {
        Command::PauseTube { tube: self.tube.clone(), delay }
    }
}
