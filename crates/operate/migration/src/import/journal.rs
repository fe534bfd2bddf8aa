//! Remembers in a file how many jobs a running server has got.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::binlog::{Log, Survey};
use beanpole_queue::KEY_WINDOW;
use beanpole_system::clock::Clock;
use beanpole_system::disk::{RealDisk, read_small_file, replace_file};
use beanpole_system::stderr;

use super::error::{ImportError, JOURNAL};
use crate::transfer::warn;

const BYTES_MAX: u64 = 4096;

/// A single server has a shorter id, which changes at each start.
const CLUSTER_ID_BYTES: usize = 32;

/// The file.
pub(super) struct Journal {
    /// The server and the log that it is about.
    subject: String,
    /// The ids of its jobs and of its queue, because a new server can have the old address. 0.4.0 has not written them.
    ids: [String; 2],
    done: u64,
    clock: Arc<dyn Clock>,
}

fn subject(address: &str, log: &Log, survey: &Survey) -> String {
    let (bytes, records, id) = (log.bytes(), survey.records, survey.greatest_id);
    format!("to {address} from {bytes} bytes, {records} records, last id {id}")
}

fn is_other_cluster(old_queue: &str, queue: &str) -> bool {
    old_queue.len() == CLUSTER_ID_BYTES && old_queue != queue
}

impl Journal {
    /// Whether the working directory has the journal of this import.
    pub(super) fn exists(address: &str, log: &Log, survey: &Survey) -> bool {
        let line = subject(address, log, survey) + "\n";
        read_small_file(Path::new(JOURNAL), BYTES_MAX)
            .is_ok_and(|file| file.bytes.starts_with(line.as_bytes()))
    }

    /// The address to which the journal in the working directory has imported the jobs with this name, unless that was
    /// certainly another cluster.
    pub(super) fn address_of(jobs: &str, cluster: &str) -> Option<String> {
        let file = read_small_file(Path::new(JOURNAL), BYTES_MAX).ok()?;
        let lines = Vec::from_iter(str::from_utf8(&file.bytes).ok()?.lines());
        let [subject, _done, _time, old_jobs, old_queue] = lines[..] else { return None };
        let (address, _) = subject.strip_prefix("to ")?.split_once(" from ")?;
        (old_jobs == jobs && !is_other_cluster(old_queue, cluster)).then(|| address.to_owned())
    }

    /// Tells the operator that only this file makes a repetition safe.
    pub(super) fn how_to_repeat(exists: bool) -> String {
        let path = std::path::absolute(JOURNAL).unwrap_or_else(|_| JOURNAL.into());
        let mut text = format!(
            "If it fails, repeat it unchanged, within ten minutes and in this directory: only {} has its progress.",
            path.display()
        );
        if !exists {
            text += " It starts with the first job, so any that an import has brought from elsewhere arrive twice.";
        }
        text
    }

    /// Reads the file, or begins anew if there is none.
    pub(super) fn open(
        (address, ids): (&str, [String; 2]),
        log: &Log,
        survey: &Survey,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ImportError> {
        let mut journal = Self { subject: subject(address, log, survey), ids, done: 0, clock };
        let text = match read_small_file(Path::new(JOURNAL), BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                journal.add(0)?;
                return Ok(journal);
            }
            read => read.map_err(ImportError::Journal)?.bytes,
        };
        let text = String::from_utf8_lossy(&text);
        let mut lines = text.lines();
        let is_same = lines.next() == Some(&journal.subject);
        let mut number = || lines.next().and_then(|line| line.parse::<u64>().ok());
        let (true, Some(done), Some(at)) = (is_same, number(), number()) else {
            return Err(ImportError::OtherJournal);
        };
        let ([jobs, queue], old_jobs, old_queue) = (&journal.ids, lines.next(), lines.next());
        let has_other_target = old_queue.is_some_and(|old| is_other_cluster(old, queue));
        if done > 0 && (has_other_target || old_jobs.is_some_and(|it| it != jobs)) {
            return Err(ImportError::OtherJournal);
        }
        if done > 0 && old_queue != Some(queue) {
            warn(&format!(
                "skipping the first {done} jobs, which the file {JOURNAL} counts as imported. If the target has lost its \
                 data or was replaced since, delete that file, and repeat the command"
            ));
        }
        journal.done = done;
        let age = Duration::from_nanos(journal.clock.wall_nanos().saturating_sub(at));
        if age > KEY_WINDOW && done < survey.jobs() {
            stderr::print(
                "warning: the idempotency keys of the last attempt have expired, so its last batch may be duplicated\n",
            );
        }
        Ok(journal)
    }

    /// The number of jobs that the server has.
    pub(super) fn done(&self) -> u64 {
        self.done
    }

    /// The server has got more jobs.
    pub(super) fn add(&mut self, jobs: u64) -> Result<(), ImportError> {
        self.done += jobs;
        let text = format!(
            "{}\n{}\n{}\n{}\n",
            self.subject,
            self.done,
            self.clock.wall_nanos(),
            self.ids.join("\n")
        );
        let written: io::Result<()> =
            replace_file(&RealDisk, Path::new("."), JOURNAL, text.as_bytes());
        written.map_err(ImportError::Journal)
    }
}
