//! The server whose jobs are moved: what it is, and which jobs it has.
//!
//! Servers answer `NOT_FOUND` when a permission is missing, so that reply never proves that a job is gone.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use super::error::MoveError;
use super::probe;
use super::scan::Line;
use super::server::Server;
use crate::transfer::{Counts, State, warn};
use beanpole_admin::plain::Fields;
use beanpole_protocol::{Command, PutKey, Reply, TubeName};
use beanpole_system::text::hex;

/// How often a command must miss a job that exists, to rule out a race with workers.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// How many tubes are asked for at once.
pub(super) const TUBES_MAX: usize = 256;

/// The most bytes of bodies that are asked for at once.
const PEEKED_BYTES_MAX: u64 = 16 << 20;

/// The length of a move's own pauses. Workers wait at most this long for a command that has died.
pub(super) const PAUSE_SECONDS: u32 = 5;

/// What the chosen tubes have.
#[derive(Default)]
pub(super) struct Census {
    /// The jobs that can be moved.
    pub(super) counts: Counts,
    pub(super) reserved: u64,
    /// The tubes that are paused for longer than a move would do it, with the seconds that are left.
    pub(super) paused: BTreeMap<TubeName, u64>,
}

/// A connection to the source.
pub(super) struct Source {
    pub(super) server: Server,
    /// Its `stats` when the connection was opened.
    pub(super) stats: Fields,
    /// It may have failure records, which the protocol cannot carry, and their loss has not been reported yet.
    has_records: bool,
}

impl Source {
    pub(super) fn new(mut server: Server) -> Result<Self, MoveError> {
        // A source that refuses this must still be emptied.
        server.ask_all(&probe::declaration())?;
        let stats = server.fields(&Command::Stats)?;
        // Only a beanpole knows keys, and has failure records. No put follows at the source.
        let key = Command::Key(PutKey::new(b"move").expect("it has letters"));
        let has_records = server.ask(&key)? == Reply::Keyed;
        Ok(Self { server, stats, has_records })
    }

    /// The id of its cluster, or else of its process: a single server can reuse job ids after a restart.
    pub(super) fn origin(&self) -> String {
        let id = Some(self.stats.text("cluster"))
            .filter(|id| !id.is_empty())
            .unwrap_or(self.stats.text("id"));
        id.chars().filter(char::is_ascii_alphanumeric).take(32).collect()
    }

    /// Whether it may have jobs from before its start. Each start begins a new file of the log, so a server that writes its
    /// first file, or none, has started empty. A member may have received its jobs from another.
    pub(super) fn keeps_jobs(&self) -> bool {
        let has_started_empty = matches!(self.stats.text("binlog-current-index"), "0" | "1");
        !has_started_empty || !self.stats.text("cluster").is_empty()
    }

    /// Moves of different tubes are different transfers, so that they can run side by side. Their names begin with that of
    /// a move of all tubes.
    pub(super) fn transfer_name(&self, chosen: &[TubeName]) -> String {
        let names =
            Vec::from_iter(BTreeSet::from_iter(chosen.iter().map(TubeName::as_str))).join(" ");
        match chosen {
            [] => format!("move-{}", self.origin()),
            _ => format!("move-{}-{}", self.origin(), hex(&Sha256::digest(names)[..4])),
        }
    }

    /// The chosen tubes and the tubes of chosen pools, or all.
    pub(super) fn tubes(&mut self, chosen: &[TubeName]) -> Result<Vec<TubeName>, MoveError> {
        if chosen.is_empty() {
            return self.server.tubes();
        }
        let (mut tubes, mut has_pool) = (chosen.to_vec(), false);
        for tube in chosen {
            has_pool |= self.server.pool_of(tube)?.as_ref() == Some(tube);
        }
        if has_pool {
            for tube in self.server.tubes()?.into_iter().filter(|it| !chosen.contains(it)) {
                if self.server.pool_of(&tube)?.is_some_and(|pool| chosen.contains(&pool)) {
                    tubes.push(tube);
                }
            }
        }
        Ok(tubes)
    }

    /// Counts the jobs of [`Self::tubes`].
    pub(super) fn census(&mut self, chosen: &[TubeName]) -> Result<Census, MoveError> {
        let mut census = Census::default();
        for tubes in self.tubes(chosen)?.chunks(TUBES_MAX) {
            let commands = Vec::from_iter(tubes.iter().cloned().map(Command::StatsTube));
            for (tube, stats) in tubes.iter().zip(self.server.all_fields(&commands)?) {
                let lines =
                    State::ALL.map(|state| ((tube.clone(), state), stats.number(state.key())));
                census.counts.extend(lines.into_iter().filter(|(_, jobs)| *jobs > 0));
                census.reserved += stats.number("current-jobs-reserved");
                let pause = stats.number("pause-time-left");
                census.paused.extend((pause > PAUSE_SECONDS.into()).then(|| (tube.clone(), pause)));
            }
        }
        Ok(census)
    }

    /// How many jobs may be peeked at together.
    pub(super) fn peeks_max(&self) -> usize {
        (PEEKED_BYTES_MAX / self.stats.number("max-job-size").max(1)).max(1) as usize
    }

    /// The id of each line's head; `None` if it has none, or a permission is missing.
    pub(super) fn heads(&mut self, lines: &[&Line]) -> Result<Vec<Option<u64>>, MoveError> {
        let mut heads = Vec::new();
        for lines in lines.chunks(self.peeks_max()) {
            heads.extend(self.server.heads(lines)?);
        }
        Ok(heads)
    }

    /// Uses a tube, and checks the permission to peek at its jobs.
    pub(super) fn select(&mut self, tube: &TubeName, state: State) -> Result<(), MoveError> {
        self.server.use_tube(tube)?;
        for _ in 0..ATTEMPTS_MAX {
            if matches!(self.server.ask(&state.peek())?, Reply::Found { .. })
                || self.server.fields(&Command::StatsTube(tube.clone()))?.number(state.key()) == 0
            {
                return Ok(());
            }
        }
        Err(self.server.refused_in(tube, &state.peek(), &Reply::NotFound))
    }

    /// Warns once of a job that has more attempts than its counters explain, as after a rule has moved it.
    pub(super) fn warn_of_dead_letter(&mut self, job: &Fields) {
        let explained: u64 =
            ["timeouts", "releases", "buries"].map(|it| job.number(it)).iter().sum();
        if job.number("reserves") > explained && std::mem::take(&mut self.has_records) {
            warn(&format!(
                "tube {} may have dead letters. Moved jobs lose their failure records, including their origin: at the \
                 target, `tube retry` needs --unknown-to for them",
                job.text("tube")
            ));
        }
    }

    pub(super) fn warn_of_unknown_tubes(&mut self, chosen: &[TubeName]) -> Result<(), MoveError> {
        for tube in chosen {
            if self.server.fields(&Command::StatsTube(tube.clone()))?.text("name").is_empty() {
                warn(&format!(
                    "the source has no tube {tube}: it is empty, or its name is misspelled"
                ));
            }
        }
        Ok(())
    }

    /// Warns if the source has jobs left, and tubes that `list-tubes` hides from this client.
    pub(super) fn warn_of_hidden_jobs(&mut self) -> Result<(), MoveError> {
        let stats = self.server.fields(&Command::Stats)?;
        let has_jobs = State::ALL.iter().any(|state| stats.number(state.key()) > 0);
        if has_jobs && stats.number("current-tubes") > self.server.tubes()?.len() as u64 {
            warn(
                "the source still has jobs, and tubes that this client has no permission for. Repeat the command with \
                 look=* and work=* before you stop the source",
            );
        }
        Ok(())
    }
}
