//! The groups that are being written at the same time, oldest first.
//!
//! They reach the disk in any order, and are acknowledged in order. The log thread calls all of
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
    /// When the last write began.
    begun_at: Duration,
}

/// A group that is not acknowledged yet.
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

    /// Begins to write the buffer of `writer`, and takes its callbacks. Returns false, and takes
    /// nothing, if the segment cannot be opened for direct writes.
    pub(super) fn begin(
        &mut self,
        writer: &mut Writer,
        ticket: u64,
        dones: &mut Vec<Done>,
    ) -> bool {
        self.begun_at = (self.shared.options.now)();
        let segment = writer.segment();
        let file = match segment.file.open_direct(&segment.path) {
            Ok(file) => file,
            Err(error) => {
                tracing::debug!(%error, "log writes cannot overlap");
                self.pace.back_off(self.begun_at);
                return false;
            }
        };
        let is_free = |lane: &usize| self.flights.iter().all(|flight| flight.lane != *lane);
        let lane = (0..WRITES_IN_FLIGHT_MAX).find(is_free).expect("the caller asks `next_at`");
        let (blocks, receipt) = writer.detach(ticket);
        let write = self.shared.lanes.begin(lane, file, blocks);
        if write.ending.lock().is_some() {
            // A stopped lane wakes nobody.
            self.shared.queue.nudge();
        }
        let is_alone = self.is_idle();
        if let Some(previous) = self.flights.back_mut() {
            previous.is_alone = false;
            self.pace.contended();
        }
        let dones = std::mem::take(dones);
        self.flights.push_back(Flight {
            lane,
            write,
            stage: Stage::Writing,
            receipt,
            dones,
            is_alone,
            awaited_lanes: Vec::new(),
        });
        true
    }

    /// Acknowledges each group that is durable, with all before it. Returns whether there was one.
    pub(super) fn acknowledge(&mut self, writer: &mut Writer) -> Result<bool, StorageError> {
        self.collect(writer)?;
        if self.flights.iter().all(|flight| flight.stage != Stage::Writing) {
            for flight in self.flights.iter_mut().filter(|it| it.stage == Stage::Refused) {
                writer.rewrite(&flight.write.blocks)?;
                flight.stage = Stage::Durable;
            }
        }
        let before = self.flights.len();
        let is_safe = |it: &mut Flight| it.stage == Stage::Durable && it.awaited_lanes.is_empty();
        while let Some(flight) = self.flights.pop_front_if(is_safe) {
            writer.confirm(flight.receipt);
            flight.dones.into_iter().for_each(|done| done());
        }
        let behind_a_write = self.flights.iter_mut().skip_while(|it| it.stage == Stage::Durable);
        for overtaker in behind_a_write.filter(|it| it.stage == Stage::Durable) {
            reached("log write overtook an earlier one");
            if planted::is(Bug::AckOutOfOrder) {
                overtaker.dones.drain(..).for_each(|done| done());
            }
        }
        Ok(self.flights.len() < before)
    }

    /// Takes the results from the lanes. A failure of any write ends the log at once: a device
    /// whose flush has failed may have dropped the other writes too.
    fn collect(&mut self, writer: &Writer) -> Result<(), StorageError> {
        for at in 0..self.flights.len() {
            let Some(ending) = self.flights[at].write.ending.lock().take() else { continue };
            self.order_syncs(at);
            let flight = &mut self.flights[at];
            let now = (self.shared.options.now)();
            flight.stage = match ending {
                Ending::Failed(action, error) => {
                    return Err(error).context(Part::Log, action, &writer.segment().path);
                }
                Ending::Refused => {
                    self.pace.back_off(now);
                    Stage::Refused
                }
                Ending::Synced(time) => {
                    self.shared.sync_times.add(time);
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
