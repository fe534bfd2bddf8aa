//! The past starts and checkpoints in a data directory, for operators (`beanpole cluster history`).
//!
//! They are in a sled database; nothing else uses sled. The server does not need them: a missing or
//! damaged database is created again, and if that fails too, the server runs without it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use beanpole_system::disk::Disk;
use beanpole_system::worker::check_threads_left;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec;

/// The memory for the cache of the database, bytes.
const CACHE_BYTES: u64 = 4 << 20;

/// The most starts, and the most checkpoints, that are kept.
pub const HISTORY_MAX: usize = 100;

/// The trees of the database. Keys are big-endian numbers, so that the oldest entry comes first.
const STARTS: &str = "starts";
const CHECKPOINTS: &str = "checkpoints";

/// A start of the server in this directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The incarnation that began.
    pub incarnation: u64,
    /// The time of the start, in nanoseconds since 1970 by the machine's clock.
    pub at: u64,
    /// The last entry of the checkpoint from which the state was restored, if there was one.
    pub checkpoint: Option<u64>,
    /// The bytes at the end of the log that a crash had torn.
    pub torn_bytes: u64,
    /// The time of the shutdown, as `at`; `None` while the server runs, and if it was killed or has
    /// crashed.
    pub stopped_at: Option<u64>,
}

/// A checkpoint that was made here, or received from another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointMade {
    /// The last entry in it.
    pub index: u64,
    /// The time when it was durable, in nanoseconds since 1970 by the machine's clock.
    pub at: u64,
    /// The number of jobs in all states.
    pub jobs: u64,
    /// The length of its file, without the run files that it lists.
    pub bytes: u64,
    /// How long it took, in milliseconds; `None` if another member made it.
    pub millis: Option<u64>,
}

/// sled starts up to seven threads, and hangs if it gets none. Name lookups need another.
const THREADS_MIN: usize = 8;

/// The history of a data directory. Empty if its database does not work.
pub struct History {
    dir: PathBuf,
    database: Option<sled::Db>,
}

#[derive(Debug, thiserror::Error)]
enum HistoryError {
    #[error(transparent)]
    Database(#[from] sled::Error),
    #[error(transparent)]
    Decode(#[from] codec::DecodeError),
    #[error("the database panicked")]
    Panicked,
    #[error("cannot remove the existing file")]
    Remove(#[from] std::io::Error),
}

impl History {
    /// Opens the history in `dir`, or creates it again if it is damaged, and adds this start.
    /// Blocks.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path, start: &Start) -> Self {
        let Some(dir) = disk.machine_path(dir) else {
            return Self { dir: dir.to_path_buf(), database: None };
        };
        if let Err(error) = check_threads_left(THREADS_MIN) {
            tracing::warn!(%error, "the limit of threads is too low to keep a history of starts: raise it");
            return Self { dir, database: None };
        }
        let open = || {
            let database = guarded(|| Ok(config(&dir).open()?))?;
            guarded(|| push(&database, STARTS, start.incarnation, start))?;
            Ok(database)
        };
        let database = open().or_else(|error: HistoryError| {
            if matches!(&error, HistoryError::Database(sled::Error::Io(cause)) if beanpole_system::disk::is_full(cause)) {
                return Err(error);
            }
            tracing::warn!(dir = %dir.display(), %error, "the history is damaged: starting a new one");
            disk.remove_dir_all(&dir)?;
            open()
        });
        // sled follows the umask.
        beanpole_wal::privacy::tighten_part(&dir);
        match database {
            Ok(database) => Self { dir, database: Some(database) },
            Err(error) => {
                report(&dir, &error);
                Self { dir, database: None }
            }
        }
    }

    /// Notes that the server that began as `incarnation` is shut down at `now`. Blocks.
    pub(crate) fn stopped(&self, incarnation: u64, now: u64) {
        self.change(|database| {
            let mut starts = all::<Start>(database, STARTS)?.into_iter();
            let Some(start) = starts.rfind(|it| it.incarnation == incarnation) else {
                return Ok(());
            };
            push(database, STARTS, incarnation, &Start { stopped_at: Some(now), ..start })
        });
    }

    /// Adds a checkpoint. Blocks.
    pub(crate) fn checkpoint(&self, made: &CheckpointMade) {
        self.change(|database| push(database, CHECKPOINTS, made.index, made));
    }

    /// All starts and checkpoints, oldest first. Blocks.
    pub fn read(&self) -> (Vec<Start>, Vec<CheckpointMade>) {
        let Some(database) = &self.database else { return Default::default() };
        let read = guarded(|| Ok((all(database, STARTS)?, all(database, CHECKPOINTS)?)));
        read.unwrap_or_else(|error| {
            report(&self.dir, &error);
            Default::default()
        })
    }

    fn change(&self, change: impl FnOnce(&sled::Db) -> Result<(), HistoryError>) {
        if let Some(database) = &self.database
            && let Err(error) = guarded(|| change(database))
        {
            report(&self.dir, &error);
        }
    }
}

fn report(dir: &Path, error: &HistoryError) {
    tracing::warn!(dir = %dir.display(), %error, "cannot record an event for `cluster history`; jobs are not affected");
}

fn config(dir: &Path) -> sled::Config {
    sled::Config::new().path(dir).cache_capacity(CACHE_BYTES).flush_every_ms(None)
}

/// Adds a value, and removes the oldest beyond [`HISTORY_MAX`].
fn push<T: Serialize>(
    database: &sled::Db,
    tree: &str,
    number: u64,
    value: &T,
) -> Result<(), HistoryError> {
    let tree = database.open_tree(tree)?;
    tree.insert(number.to_be_bytes(), codec::bytes(value))?;
    while tree.len() > HISTORY_MAX {
        tree.pop_min()?;
    }
    database.flush()?;
    Ok(())
}

fn all<T: DeserializeOwned>(database: &sled::Db, tree: &str) -> Result<Vec<T>, HistoryError> {
    let values = database.open_tree(tree)?.iter().values();
    values.map(|value| Ok(codec::decode("history", &value?)?)).collect()
}

/// Calls the database and catches its panics: sled panics on some damaged files.
fn guarded<T>(call: impl FnOnce() -> Result<T, HistoryError>) -> Result<T, HistoryError> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or(Err(HistoryError::Panicked))
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_system::disk::RealDisk;

    fn start(incarnation: u64) -> Start {
        Start { incarnation, at: 70, checkpoint: None, torn_bytes: 0, stopped_at: None }
    }

    fn made(index: u64) -> CheckpointMade {
        CheckpointMade { index, at: 80, jobs: 3, bytes: 100, millis: Some(9) }
    }

    fn open(dir: &Path, incarnation: u64) -> History {
        History::open(&RealDisk, dir, &start(incarnation))
    }

    #[test]
    fn starts_their_ends_and_checkpoints_are_there_after_a_restart() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("catalog");
        let first = open(&dir, 1);
        first.checkpoint(&made(9));
        first.checkpoint(&made(300));
        first.stopped(1, 75);
        drop(first);
        drop(open(&dir, 2));
        let (starts, checkpoints) = open(&dir, 3).read();
        assert_eq!(starts, [Start { stopped_at: Some(75), ..start(1) }, start(2), start(3)]);
        assert_eq!(checkpoints, [made(9), made(300)]);
    }

    #[test]
    fn a_damaged_history_is_begun_anew() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("catalog");
        drop(open(&dir, 1));
        for name in ["db", "conf"] {
            let file = RealDisk.open(&dir.join(name)).unwrap();
            let length = file.length().unwrap();
            file.write_all_at(&vec![0xA5; length as usize], 0).unwrap();
            assert_eq!(open(&dir, 2).read().0, [start(2)], "{name}");
        }
    }

    #[test]
    fn without_a_directory_the_server_goes_on_without_a_history() {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("file");
        RealDisk.create(&file).unwrap();
        let history = open(&file.join("catalog"), 1);
        history.checkpoint(&made(2));
        assert_eq!(history.read(), Default::default());
    }

    #[test]
    fn only_the_newest_are_kept() {
        let temp = tempfile::tempdir().unwrap();
        let history = open(&temp.path().join("catalog"), 1);
        (0..HISTORY_MAX as u64 + 20).for_each(|index| history.checkpoint(&made(index)));
        let (_, checkpoints) = history.read();
        assert_eq!(checkpoints.len(), HISTORY_MAX);
        assert_eq!(checkpoints.first(), Some(&made(20)));
    }
}
