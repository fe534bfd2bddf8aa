//! One line of the table: the workload, the number of connections, their commands in flight, and the size of
//! bodies.

use std::fmt;

use clap::ValueEnum;

use super::batch::Step;

/// What the connections do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Workload {
    /// Only `put`.
    Put,
    /// `reserve` and then `delete` of the jobs that `put` has left.
    Drain,
    /// `put`, `reserve`, `delete`, over and over.
    Cycle,
    /// Clients that connect for each job: as many producers as the shape has connections, and as many workers.
    Visits,
}

impl Workload {
    /// The first kind of command of a round.
    pub(crate) fn first(self) -> Step {
        if self == Self::Drain { Step::Reserve } else { Step::Put }
    }

    /// The kind of command after `step`. `None` at the end of a round.
    pub(crate) fn after(self, step: Step) -> Option<Step> {
        match (self, step) {
            (Self::Put, _) | (_, Step::Delete) => None,
            (_, Step::Put) => Some(Step::Reserve),
            (_, Step::Reserve) => Some(Step::Delete),
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Put => "put",
            Self::Drain => "reserve+delete",
            Self::Cycle => "put+reserve+delete",
            Self::Visits => "visits",
        })
    }
}

/// The size of the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shape {
    /// Bytes of each job's body.
    pub(crate) body_bytes: usize,
    /// The number of connections.
    pub(crate) connections: usize,
    /// The commands in flight on each connection, all of one kind.
    pub(crate) depth: usize,
}

impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} x {} deep, {} B", self.connections, self.depth, self.body_bytes)
    }
}

/// One line of the table: a workload in one shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cell {
    pub(crate) workload: Workload,
    pub(crate) shape: Shape,
}
