//! Moves jobs exactly once, to a target that can stage them.
//!
//! A `batch` is read at the source, staged at the target, deleted at the source, and published as far as it got `DELETED` (`transit`).
//! No job is ever reserved, so an interruption changes none. `index` finds the jobs, `pause` keeps workers away meanwhile,
//! and `leftovers` completes an interrupted batch, whose source `recognition` identifies. In each pass,
//! every tube and state gets a `turn`, whose decisions are in `course`. `others` deals with the other moves at the target.
//!
//! These rules make a transfer safe:
//!
//! | Rule | Reason |
//! |---|---|
//! | A step applies only if it has the next number, and comes from the command that opened the transfer last | Any request can be repeated, and an older command is fenced |
//! | Limits are checked when a job is staged, and never when it is published | The source may have deleted the job in between. A tube can therefore exceed `max_jobs` by one batch |
//! | `move` reserves nothing. It pauses the tube instead | A lost reservation makes a job ready, whereas a lost pause just ends |
//! | Small tubes share a batch, whose pause begins after its jobs were found | A source drops an empty tube with its pause |
//! | A staged job is discarded only by the connection that staged it, when it knows that it has not deleted it | The source cannot fence a frozen command, whose deletes may still arrive |
//! | The jobs of an interrupted batch are moved first, and a second thread keeps their tubes paused | They are published once the source no longer has them, even if a worker has deleted them |
//! | `move --resume` without a source leaves a *receipt*, a transfer with fingerprints of the jobs | The source or its binlog may turn up again |
//! | `move` compares the id and the age of each job with the range of each import | beanstalkd may be started on the binlog again |
//! | `move` reads from the target before it sends a batch | A frozen target would stage the batch later, perhaps after the command has ended |
//! | A staged job that a worker holds is staged again as buried | If it disappears, it has probably run, but a late delete may also have taken it |
//! | A buried job is deleted only when it is the first of its tube | The protocol shows the order in no other way, and the staged order must be right after a crash |
//! | An import stores its progress in the step that publishes a batch | It needs no journal. Its transfer is named by the ids and creation times of the jobs |

mod batch;
mod course;
mod index;
pub(super) mod leftovers;
mod others;
mod pause;
pub(super) mod recognition;
mod transit;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roaring::RoaringTreemap;

use self::index::Index;
use self::pause::{Keeper, Pauses};
use super::backoff::Backoff;
use super::error::MoveError;
use super::imported::Imports;
use super::scan::{Key, Line, places};
use super::source::{ATTEMPTS_MAX, Source};
use crate::transfer::{
    Control, Counts, Report, State, Target, Transfer, TransferError, listed, unconfirmed, warn,
};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::StagingJob;
use beanpole_system::clock::since_boot;

/// How long the command leaves jobs alone after a turn in which the target has taken none of them.
const REFUSAL_BACKOFF: Backoff = Backoff::new(20, Duration::from_secs(1), Duration::from_secs(60));

/// After this time, jobs that were too big are offered again, because the target's limit may have been raised.
const TOO_BIG_PAUSE: Duration = Duration::from_secs(30);

/// The state of a staged move.
pub(super) struct Staged<'a> {
    pub(super) target: &'a Target<'a>,
    /// The tubes that the command was given; all if it is empty.
    chosen: &'a [TubeName],
    control: &'a Control<'a>,
    /// The target's cluster id when the transfer was opened, if the command follows its source.
    cluster: Option<String>,
    transfer: Transfer<'a>,
    /// The transfers that this command had before its source restarted, while they have staged jobs.
    former: BTreeSet<String>,
    /// The boot times at which other transfers are next reviewed, and named.
    next_review: Duration,
    next_reminder: Duration,
    leftovers: Vec<StagingJob>,
    index: Index,
    pauses: Pauses,
    /// Protects a batch from the failure of its deletes until its leftovers are settled.
    keeper: Option<Keeper>,
    /// The fingerprints of the jobs that were published without their source.
    delivered: BTreeSet<u64>,
    imports: Imports,
    too_big: RoaringTreemap,
    /// The boot time at which those are forgotten.
    too_big_until: Duration,
    /// The lines whose last turn has ended with a refusal.
    refused: BTreeMap<Line, Retry>,
    /// The tubes whose permissions at the target were checked.
    checked: BTreeSet<TubeName>,
}

/// One turn at the jobs of a tube in one state.
struct Turn<'a> {
    source: &'a mut Source,
    report: &'a mut Report,
    line: &'a Line,
}

/// When a refused line gets its next turn.
struct Retry {
    /// A boot time.
    at: Duration,
    backoff: Backoff,
}

impl<'a> Staged<'a> {
    pub(super) fn open(
        target: &'a Target<'a>,
        source: &Source,
        chosen: &'a [TubeName],
        control: &'a Control<'a>,
    ) -> Result<Self, TransferError> {
        Ok(Self {
            target,
            chosen,
            control,
            transfer: open(target, &source.transfer_name(chosen), source)?,
            cluster: control.follows.then(|| target.cluster_id()).transpose()?,
            former: BTreeSet::new(),
            next_review: Duration::ZERO,
            next_reminder: Duration::ZERO,
            leftovers: Vec::new(),
            index: Index::default(),
            pauses: Pauses::default(),
            keeper: None,
            delivered: BTreeSet::new(),
            imports: Imports::default(),
            too_big: RoaringTreemap::new(),
            too_big_until: Duration::ZERO,
            refused: BTreeMap::new(),
            checked: BTreeSet::new(),
        })
    }

    /// Opens the transfer again if it was fenced by a restore of the target, which forgets steps, and not by a newer command.
    pub(super) fn reopen_after_restore(&mut self, source: &Source) -> Result<(), TransferError> {
        let Some(cluster) = &self.cluster else { return Err(TransferError::Fenced) };
        if *cluster == self.target.cluster_id()? {
            return Err(TransferError::Fenced);
        }
        warn(
            "the target was restored or recovered. The move goes on, but cannot bring back jobs that the target has lost",
        );
        *self = Self::open(self.target, source, self.chosen, self.control)?;
        Ok(())
    }

    /// Takes over the leftovers of this source, and those of the transfer `named`. Each new connection begins with this.
    pub(super) fn resume(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        named: Option<&str>,
        allows_duplicates: bool,
    ) -> Result<(), MoveError> {
        self.pauses = Pauses::default();
        if !allows_duplicates {
            self.imports = Imports::check(source, self.target)?;
        }
        self.target.raise_ids_above(source.stats.number("total-jobs"))?;
        let name = source.transfer_name(self.chosen);
        // Opening the same transfer again would take it back from a newer command.
        if self.transfer.name != name {
            self.former.insert(self.transfer.name.clone());
            self.transfer = open(self.target, &name, source)?;
            (self.index, self.too_big) = Default::default();
        }
        self.leftovers = leftovers::examine(&mut self.transfer, source, report)?;
        self.delivered = unconfirmed::open_receipts(self.target)?;
        self.adopt_others((source, report), named)
    }

    /// Moves the leftovers that workers of the source could get, and keeps all their tubes paused until then.
    pub(super) fn settle_leftovers(
        &mut self,
        (source, report): (&mut Source, &mut Report),
    ) -> Result<(), MoveError> {
        if self.leftovers.is_empty() {
            self.keeper = None;
            return Ok(());
        }
        self.index.tubes = source.tubes(self.chosen)?.into_iter().collect();
        // A job is missed if it changes its line meanwhile, as at the end of its delay.
        for _ in 0..ATTEMPTS_MAX {
            leftovers::bury_held(&mut self.transfer, source, &self.leftovers)?;
            let exposed = self.exposed_leftovers(source)?;
            if exposed.is_empty() {
                break;
            }
            exposed.keys().for_each(|(tube, _)| self.pauses.hold(tube));
            self.keeper = Some(self.pauses.keeper(&source.server));
            for (line, keys) in exposed {
                self.move_leftovers(&mut Turn { source, report, line: &line }, keys)?;
            }
        }
        self.keeper = None;
        self.pauses.end(&mut source.server)
    }

    /// Moves about as many jobs as `counts` has. Returns whether another pass may find more.
    pub(super) fn pass(
        &mut self,
        source: &mut Source,
        report: &mut Report,
        counts: &Counts,
    ) -> Result<bool, MoveError> {
        self.index.tubes = counts.keys().map(|(tube, _)| tube.clone()).collect();
        Report::uncovered(
            &self.target.uncovered(&Vec::from_iter(self.index.tubes.difference(&self.checked)))?,
        );
        self.checked.extend(self.index.tubes.iter().cloned());
        self.refused.retain(|line, _| counts.contains_key(line));
        let now = since_boot();
        if self.control.follows && now >= self.too_big_until {
            self.too_big.clear();
        }
        let is_due = |line: &Line| self.refused.get(line).is_none_or(|retry| retry.at <= now);
        let mut lines =
            Vec::from_iter(counts.iter().map(|it| (it.0, *it.1)).filter(|it| is_due(it.0)));
        // A kick would expose buried leftovers. After those, workers at the target are waiting for the ready jobs.
        lines.sort_by_key(|(line, _)| (!self.has_buried_leftovers(line), line.1));
        let is_special = |it: &Line| self.refused.contains_key(it) || self.has_buried_leftovers(it);
        for group in course::groups(&lines, is_special) {
            let rest = self.share_batches((source, report), group)?;
            for (line, jobs) in rest.into_iter().take_while(|_| !self.control.is_stopped()) {
                self.move_line((source, report), line, jobs)?;
            }
        }
        self.publish_deleted_leftovers(source, report)?;
        Ok(counts.len() > self.refused.len() || !self.leftovers.is_empty())
    }

    /// Fails unless the transfer is complete.
    pub(super) fn finish(&self) -> Result<(), MoveError> {
        let held = listed(self.leftovers.iter().map(|job| job.id));
        match () {
            () if !self.refused.is_empty() => Err(TransferError::Incomplete.into()),
            () if !held.is_empty() => Err(MoveError::Held(held)),
            () => Ok(()),
        }
    }

    /// Gives a line its turn, and notes when it gets the next one if the target has refused it.
    fn move_line(
        &mut self,
        (source, report): (&mut Source, &mut Report),
        line: &Line,
        jobs: u64,
    ) -> Result<(), MoveError> {
        let (began, before) = (since_boot(), report.total());
        self.pauses.hold(&line.0);
        let is_refused = self.take_turn(&mut Turn { source, report, line }, jobs)?;
        self.pauses.end(&mut source.server)?;
        let mut backoff = self.refused.remove(line).map_or(REFUSAL_BACKOFF, |it| it.backoff);
        if is_refused {
            let pause = match report.total() == before {
                true => backoff.pause_after(since_boot().saturating_sub(began)),
                false => Duration::ZERO,
            };
            self.refused.insert(line.clone(), Retry { at: since_boot() + pause, backoff });
        }
        Ok(())
    }

    fn note_too_big(&mut self, id: u64) {
        self.too_big.insert(id);
        self.too_big_until = since_boot() + TOO_BIG_PAUSE;
    }

    fn has_buried_leftovers(&self, (tube, state): &Line) -> bool {
        *state == State::Buried
            && self.leftovers.iter().any(|job| job.is_buried && job.tube == tube.as_str())
    }

    /// The leftovers that are ready or delayed in the chosen tubes, or in those of their batch. It may have more tubes than
    /// this command, but no other command can finish it any more.
    fn exposed_leftovers(
        &self,
        source: &mut Source,
    ) -> Result<BTreeMap<Line, Vec<Key>>, MoveError> {
        let ids = Vec::from_iter(self.leftovers.iter().map(|job| job.id));
        let mut exposed = BTreeMap::<Line, Vec<Key>>::new();
        for (line, key) in places(&mut source.server, &ids)? {
            exposed.entry(line).or_default().push(key);
        }
        let staged = BTreeSet::from_iter(self.leftovers.iter().filter_map(leftovers::tube_of));
        exposed.retain(|(tube, state), _| {
            *state != State::Buried && (self.index.tubes.contains(tube) || staged.contains(tube))
        });
        Ok(exposed)
    }

    fn publish_deleted_leftovers(
        &mut self,
        source: &mut Source,
        report: &mut Report,
    ) -> Result<(), MoveError> {
        let stats =
            source.server.job_stats(&Vec::from_iter(self.leftovers.iter().map(|job| job.id)))?;
        if stats.iter().any(|it| it.text("state").is_empty()) {
            let existing = BTreeSet::from_iter(stats.iter().map(|it| it.number("id")));
            // Their delays have run on.
            let jobs = self.transfer.staged_jobs()?;
            let exists = Vec::from_iter(jobs.iter().map(|job| existing.contains(&job.id)));
            self.leftovers = leftovers::publish_missing(&mut self.transfer, jobs, &exists, report)?;
        }
        Ok(())
    }
}

fn open<'a>(
    target: &'a Target<'a>,
    name: &str,
    source: &Source,
) -> Result<Transfer<'a>, TransferError> {
    target.open(name, &source.server.typed_address(), source.stats.text("hostname"), &[])
}
