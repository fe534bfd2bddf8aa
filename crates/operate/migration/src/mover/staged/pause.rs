//! Keeps the source's workers from a tube while its jobs are in transit.
//!
//! Unlike a reservation, a pause changes no job, and ends by itself if the command dies.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use crate::mover::error::MoveError;
use crate::mover::server::Server;
use crate::mover::source::{PAUSE_SECONDS, TUBES_MAX};
use crate::transfer::warn;
use beanpole_admin::plain::{ClientPorts, Fields};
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
    /// The source did not have the tube when it was last asked.
    is_missing: bool,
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
        let (now, mut were_paused) = (since_boot(), true);
        let is_due = |pause: &&mut Pause| !pause.is_forbidden && now + MARGIN >= pause.until;
        for due in Vec::from_iter(self.held.iter_mut().filter(is_due)).chunks_mut(TUBES_MAX) {
            let all = from.all_fields(&Vec::from_iter(due.iter().map(|it| it.question())))?;
            let counts = Vec::from_iter(due.iter_mut().zip(&all).map(|(it, stats)| it.read(stats)));
            let mut short = Vec::from_iter(due.iter_mut().zip(counts));
            short.retain(|(_, (_, left))| *left < LENGTH);
            let commands = Vec::from_iter(short.iter().map(|(it, _)| it.command(PAUSE_SECONDS)));
            for ((pause, (count, _)), reply) in short.into_iter().zip(from.ask_all(&commands)?) {
                pause.is_forbidden = reply != Reply::Paused;
                pause.own_count = (!pause.is_forbidden).then_some(count + 1);
            }
            for pause in due {
                were_paused &= since_boot() < std::mem::replace(&mut pause.until, now + LENGTH);
            }
        }
        Ok(were_paused && !self.held.iter().any(|pause| pause.is_forbidden))
    }

    /// Lets the workers go on, except in tubes that somebody else has paused.
    pub(super) fn end(&mut self, from: &mut Server) -> Result<(), MoveError> {
        self.lingering.retain(|_, pause| since_boot() < pause.until + LENGTH);
        self.held.retain(|pause| pause.own_count.is_some());
        while !self.held.is_empty() {
            let own = self.held.split_off(self.held.len().saturating_sub(TUBES_MAX));
            let all = from.all_fields(&Vec::from_iter(own.iter().map(Pause::question)))?;
            let mut commands = Vec::new();
            // The source may have dropped an emptied tube, and its pause with it.
            for (mut pause, stats) in own.into_iter().zip(all).filter(|it| it.1.number("pause") > 0)
            {
                if Some(pause.read(&stats).0) == pause.own_count
                    && since_boot() >= pause.shared_until
                {
                    commands.push(pause.command(0));
                } else {
                    self.lingering.insert(pause.tube.clone(), pause);
                }
            }
            from.ask_all(&commands)?;
        }
        Ok(())
    }

    /// Starts to keep all held tubes paused.
    pub(super) fn keeper(&self, source: &Server) -> Keeper {
        let ((running, dropped), ports) = (mpsc::sync_channel(0), source.ports().clone());
        let tubes = Vec::from_iter(self.held.iter().map(|pause| pause.tube.clone()));
        drop(thread::Builder::new().spawn(move || Keeper::run(&ports, &tubes, &dropped)));
        Keeper { _running: running }
    }
}

impl Keeper {
    /// Warns once when the pauses are about to end, because only the operator can keep the workers away then.
    fn run(ports: &ClientPorts, tubes: &[TubeName], dropped: &mpsc::Receiver<()>) {
        let prolong = || -> Result<bool, MoveError> {
            let held = tubes.iter().map(Pause::new).collect();
            let mut pauses = Pauses { held, ..Pauses::default() };
            pauses.renew(&mut Server::connect_within(ports, PROLONG_INTERVAL)?)?;
            // The deletes of the batch may have emptied some of its tubes.
            Ok(pauses.held.iter().all(|pause| !pause.is_forbidden || pause.is_missing))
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
            is_missing: false,
        }
    }

    fn question(&self) -> Command {
        Command::StatsTube(self.tube.clone())
    }

    /// Takes the answer to [`Self::question`]. Returns the tube's count of `pause-tube` commands, and the whole seconds that
    /// are left of its pause.
    fn read(&mut self, stats: &Fields) -> (u64, Duration) {
        let count = stats.number("cmd-pause-tube");
        let left = Duration::from_secs(stats.number("pause-time-left"));
        self.is_missing = stats.text("name").is_empty();
        // The count begins anew if the source has dropped the tube, so the length must match too.
        let is_own = Some(count) == self.own_count && stats.number("pause") <= PAUSE_SECONDS.into();
        if stats.number("pause") > 0 && !is_own {
            self.shared_until = left.saturating_add(since_boot() + Duration::from_secs(1));
        }
        (count, left)
    }

    fn command(&self, delay: u32) -> Command {
        Command::PauseTube { tube: self.tube.clone(), delay }
    }
}
