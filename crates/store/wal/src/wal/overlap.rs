//! The groups that are being written at the same time, oldest first.
//!
//! They reach the disk in any order, and are acknowledged in order. Updates of `hard` and the heads of new segments take
//! their place in that order. The log thread calls all of
//! this; `pace` decides when, and `lanes` does the writing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Done;
use super::lanes::{Ending, Write};
use super::pace::Pace;
use super::shared::Shared;
use super::types::WRITES_IN_FLIGHT_MAX;
use super::writer::{Receipt, Writer};
use crate::error::{Context, Part, StorageError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::simulated::reached;

pub(super) struct Overlap {
    shared: Arc<Shared>,
    flights: VecDeque<Flight>,
    pace: Pace,
    /// When the write of the last group began.
    begun_at: Duration,
}

/// A write that is not acknowledged yet.
struct Flight {
    lane: usize,
    write: Arc<Write>,
    stage: Stage,
    receipt: Receipt,
    dones: Vec<Done>,
    /// Whether no other group was in flight at any time beside it.
    is_alone: bool,
    /// The lanes whose syncs were in progress when this one succeeded. If one fails, the device may have dropped this
    /// group from its cache before.
    awaited_lanes: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It begins when all earlier writes are acknowledged.
    Held,
    Writing,
    Refused,
    Durable,
}

impl Overlap {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, flights: VecDeque::new(), pace: Pace::default(), begun_at: Duration::ZERO }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flights.is_empty()
    }

    /// The least time between the starts of two writes; `None` while they should not overlap.
    pub(super) fn gap(&self) -> Option<Duration> {
        let Shared { may_overlap, full, options, .. } = &*self.shared;
        // On a full disk, padding would use up the last segment sooner.
        let is_possible = may_overlap.load(Ordering::Relaxed) && !full.load(Ordering::Relaxed);
        self.pace.gap(&*options.now).filter(|_| is_possible)
    }

    /// When the next write may begin; `None` until one in flight has ended.
    pub(super) fn next_at(&self) -> Option<Duration> {
        match self.flights.len() {
            0 => Some(Duration::ZERO),
            WRITES_IN_FLIGHT_MAX.. => None,
            _ => Some(self.begun_at + self.gap().unwrap_or_default()),
        }
    }

    /// Notes the time of a sync by the log thread itself.
    pub(super) fn synced_alone(&mut self, time: Duration) {
        self.pace.wrote_alone(time);
        if self.pace.is_slow() && self.shared.queue.has_ops() {
            self.pace.contended();
        }
    }

    /// Begins to write the buffer of `writer`, and takes its callbacks.
    pub(super) fn begin(&mut self, writer: &mut Writer, ticket: u64, dones: &mut Vec<Done>) {
        self.begun_at = (self.shared.options.now)();
        let dones = std::mem::take(dones);
        let has_two_lanes = self.flights.len() + 2 <= WRITES_IN_FLIGHT_MAX;
        match has_two_lanes.then(|| writer.detach_with_rollover(ticket)).flatten() {
            None => self.launch(writer.detach(ticket), dones),
            Some([last, head]) => {
                reached("log segment begun while writes overlap");
                self.launch(last, dones);
                self.hold(head, Vec::new());
            }
        }
    }

    /// Whether an update of `hard` can begin now.
    pub(super) fn can_begin_manifest(&self, writer: &Writer) -> bool {
        self.flights.len() < WRITES_IN_FLIGHT_MAX && writer.can_detach_manifest()
    }

    /// Begins an update of `hard`. It delays no group, because those that wait for it begin later.
    pub(super) fn begin_manifest(&mut self, writer: &mut Writer) {
        self.launch(writer.detach_manifest(), Vec::new());
    }

    fn launch(&mut self, detached: (Write, Receipt), dones: Vec<Done>) {
        self.hold(detached, dones);
        self.release(self.flights.len() - 1);
    }

    /// Gives a write its place in the order, and a lane.
    fn hold(&mut self, (write, receipt): (Write, Receipt), dones: Vec<Done>) {
        let is_free = |lane: &usize| self.flights.iter().all(|flight| flight.lane != *lane);
        let lane = (0..WRITES_IN_FLIGHT_MAX).find(is_free).expect("the caller has counted them");
        let is_alone = self.is_idle();
        if let Some(previous) = self.flights.back_mut() {
            previous.is_alone = false;
            self.pace.contended();
        }
        self.flights.push_back(Flight {
            lane,
            write: Arc::new(write),
            stage: Stage::Held,
            receipt,
            dones,
            is_alone,
            awaited_lanes: Vec::new(),
        });
    }

    /// Begins the held write at this position.
    fn release(&mut self, at: usize) {
        let flight = &mut self.flights[at];
        flight.stage = Stage::Writing;
        if !self.shared.lanes.begin(flight.lane, &flight.write) {
            self.shared.tell_write_ended();
        }
    }

    /// Acknowledges each group that is durable, with all before it. Returns whether there was one.
    pub(super) fn acknowledge(&mut self, writer: &mut Writer) -> Result<bool, StorageError> {
        self.collect()?;
        if self.flights.iter().all(|flight| flight.stage != Stage::Writing) {
            for flight in self.flights.iter_mut().filter(|it| it.stage == Stage::Refused) {
                writer.rewrite(&flight.write, &flight.receipt)?;
                flight.stage = Stage::Durable;
            }
        }
        let before = self.flights.len();
        let is_safe = |it: &mut Flight| it.stage == Stage::Durable && it.awaited_lanes.is_empty();
        while let Some(flight) = self.flights.pop_front_if(is_safe) {
            writer.confirm(flight.receipt)?;
            flight.dones.into_iter().for_each(|done| done());
        }
        let is_any_acknowledged = self.flights.len() < before;
        if self.flights.front().is_some_and(|flight| flight.stage == Stage::Held) {
            self.release(0);
        }
        // This precedes the next group, which is therefore acknowledged only when `hard` names its segment.
        if writer.have_segments_changed() && self.can_begin_manifest(writer) {
            self.begin_manifest(writer);
        }
        let behind_a_write = self.flights.iter_mut().skip_while(|it| it.stage == Stage::Durable);
        for overtaker in behind_a_write.filter(|it| it.stage == Stage::Durable) {
            reached("log write overtook an earlier one");
            if planted::is(Bug::AckOutOfOrder) {
                overtaker.dones.drain(..).for_each(|done| done());
            }
        }
        Ok(is_any_acknowledged)
    }

    /// Takes the results from the lanes. A failure of any write ends the log at once: a device
    /// whose flush has failed may have dropped the other writes too.
    fn collect(&mut self) -> Result<(), StorageError> {
        for at in 0..self.flights.len() {
            let Some(ending) = self.flights[at].write.ending.lock().take() else { continue };
            self.order_syncs(at);
            let flight = &mut self.flights[at];
            let now = (self.shared.options.now)();
            flight.stage = match ending {
                Ending::Failed(action, error) => {
                    return Err(error).context(Part::Log, action, &flight.write.path);
                }
                Ending::Refused => {
                    self.pace.back_off(now);
                    Stage::Refused
                }
                Ending::Synced(time) => {
                    if matches!(flight.receipt, Receipt::Group(_)) {
                        self.shared.sync_times.add(time);
                    }
                    match flight.is_alone {
                        true => self.pace.wrote_alone(time),
                        false => self.pace.wrote_together(time, now),
                    }
                    Stage::Durable
                }
            };
        }
        Ok(())
    }

    /// Lets the flight at this position, whose write has ended, wait for the syncs in progress. No other one waits for it
    /// any more.
    fn order_syncs(&mut self, at: usize) {
        let lane = self.flights[at].lane;
        self.flights.iter_mut().for_each(|it| it.awaited_lanes.retain(|other| *other != lane));
        let writing =
            self.flights.iter().filter(|it| it.stage == Stage::Writing && it.lane != lane);
        let syncing = writing.filter(|it| it.write.has_begun_sync.load(Ordering::SeqCst));
        self.flights[at].awaited_lanes = syncing.map(|it| it.lane).collect();
    }
}
