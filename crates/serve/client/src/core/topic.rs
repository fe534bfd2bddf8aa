//! How a command relates to its session's tubes and to other sessions, which decides whether a proxy can answer it.

use beanpole_protocol::{Command, TubeName};

/// What a command changes or depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    Use(TubeName),
    Watch(TubeName),
    Ignore(TubeName),
    ListUsed,
    ListWatched,
    /// It acts on the used tube.
    UsedTube,
    /// It reserves from the watched tubes.
    WatchedTubes,
    StatsJob(u64),
    /// Its result depends on which tubes other sessions use and watch.
    OtherSessions,
    Other,
}

impl Topic {
    pub(super) fn of(command: &Command) -> Self {
        match command {
            Command::Use(tube) => Self::Use(tube.clone()),
            Command::Watch(tube) => Self::Watch(tube.clone()),
            Command::Ignore(tube) => Self::Ignore(tube.clone()),
            Command::ListTubeUsed => Self::ListUsed,
            Command::ListTubesWatched => Self::ListWatched,
            Command::Put { .. }
            | Command::Kick(_)
            | Command::PeekReady
            | Command::PeekDelayed
            | Command::PeekBuried => Self::UsedTube,
            Command::Reserve | Command::ReserveWithTimeout(_) => Self::WatchedTubes,
            Command::StatsJob(job) => Self::StatsJob(*job),
            Command::Stats
            | Command::StatsTube(_)
            | Command::ListTubes
            | Command::PauseTube { .. } => Self::OtherSessions,
            _ => Self::Other,
        }
    }

    /// Whether the command certainly leaves the session's reservations as they are.
    pub(crate) fn keeps_reservations(&self) -> bool {
        !matches!(self, Self::WatchedTubes | Self::Other)
    }
}
