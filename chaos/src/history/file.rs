//! Writes and reads histories. A file has one JSON object on each line, the head first.
//!
//! The other lines have the order in which they were written, and are sorted when they are read. Every line
//! ends with a line feed: if the last one does not, the writer was killed. `example.jsonl` has a line of each of the
//! usual kinds. Times are nanoseconds since the start of the run. Each body begins with a unique `key`, which identifies the
//! job if the reply is lost, and `under` is the idempotency key. Members count from 0, and agents follow the last one.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

use thiserror::Error;

use super::{History, Line};

/// The version of the format.
pub const FORMAT: u32 = 2;

/// The size of the write buffer.
const BUFFER_BYTES: usize = 1 << 20;

/// Why a history cannot be written or read.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// The file cannot be made, opened, read or written.
    #[error("history {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A line cannot be written as JSON.
    #[error("line {line} of the history cannot be written")]
    Encode {
        /// Counted from 1.
        line: u64,
        /// Why.
        source: serde_json::Error,
    },
    /// The first line is not a head, or there is none.
    #[error("the first line of the history is not its head")]
    NoHead,
    /// There is a second head.
    #[error("line {line} of the history is a second head")]
    SecondHead {
        /// Counted from 1.
        line: u64,
    },
    /// Another version of the format.
    #[error("the history has format {found}, this program reads {FORMAT}")]
    Format {
        /// Its version.
        found: u32,
    },
    /// A line is not one of a history.
    #[error("line {line} of the history cannot be read")]
    Line {
        /// Counted from 1.
        line: u64,
        /// Why.
        source: serde_json::Error,
    },
    /// The last line has no line feed: its writer was killed.
    #[error("the history is cut off in line {line}: its writer did not finish")]
    CutOff {
        /// Counted from 1.
        line: u64,
    },
}

/// Writes lines as they come, until all senders are dropped. Returns the number of lines. The file is
/// complete when this returns, but not synced: if the machine loses power, the test is run again.
///
/// # Errors
///
/// [`HistoryError::File`] and [`HistoryError::Encode`]. Senders notice it, because the receiver is dropped.
pub fn write(path: &Path, lines: Receiver<Line>) -> Result<u64, HistoryError> {
    let failed = |source| HistoryError::File { path: path.to_owned(), source };
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, File::create(path).map_err(failed)?);
    let mut count = 0;
    for line in lines {
        count += 1;
        match serde_json::to_writer(&mut out, &line) {
            Ok(()) => {}
            Err(source) if source.is_io() => return Err(failed(source.into())),
            Err(source) => return Err(HistoryError::Encode { line: count, source }),
        }
        out.write_all(b"\n").map_err(failed)?;
    }
    out.flush().map_err(failed)?;
    Ok(count)
}

impl History {
    /// Reads a file, and sorts its lines by time.
    ///
    /// # Errors
    ///
    /// [`HistoryError`], also if only a part of the file is damaged: the checks would draw wrong conclusions from
    /// the rest.
    pub fn read(path: &Path) -> Result<Self, HistoryError> {
        let failed = |source| HistoryError::File { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        let mut input = BufReader::with_capacity(BUFFER_BYTES, file);
        let mut history = Self::default();
        let mut text = Vec::new();
        for number in 1.. {
            text.clear();
            if input.read_until(b'\n', &mut text).map_err(failed)? == 0 {
                if number == 1 {
                    return Err(HistoryError::NoHead);
                }
                break;
            }
            if text.last() != Some(&b'\n') {
                return Err(HistoryError::CutOff { line: number });
            }
            let line = serde_json::from_slice(&text)
                .map_err(|source| HistoryError::Line { line: number, source })?;
            history.take(number, line)?;
        }
        history.sort();
        Ok(history)
    }

    /// The history of lines that are in memory.
    ///
    /// # Errors
    ///
    /// The first line is no head of this format, or a later one is a head.
    pub fn of(lines: Vec<Line>) -> Result<Self, HistoryError> {
        let mut history = Self::default();
        (1..).zip(lines).try_for_each(|(number, line)| history.take(number, line))?;
        history.sort();
        Ok(history)
    }

    /// Sorts everything by time, as [`crate::invariants`] expect it.
    pub fn sort(&mut self) {
        self.records.sort_by_key(|record| (record.invoked, record.returned));
        self.faults.sort_by_key(|fault| fault.began);
        self.phases.sort_by_key(|phase| phase.at);
        self.samples.sort_by_key(|sample| sample.at);
    }

    fn take(&mut self, number: u64, line: Line) -> Result<(), HistoryError> {
        match line {
            Line::Head(_) if number > 1 => return Err(HistoryError::SecondHead { line: number }),
            Line::Head(head) if head.format != FORMAT => {
                return Err(HistoryError::Format { found: head.format });
            }
            Line::Head(head) => self.head = head,
            _ if number == 1 => return Err(HistoryError::NoHead),
            Line::Record(record) => self.records.push(record),
            Line::Fault(fault) => self.faults.push(fault),
            Line::Phase(phase) => self.phases.push(phase),
            Line::Sample(sample) => self.samples.push(sample),
            Line::Audit(audit) => self.audits.push(audit),
            Line::Backup(backup) => self.backups.push(backup),
            Line::Failover(failover) => self.failovers.push(failover),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::mpsc::sync_channel;
    use std::{fs, mem};

    use super::*;
    use crate::history::{
        Body, Command, Fault, FaultState, Head, Outcome, Phase, PhaseName, Record, Reply,
    };
    use beanpole_testbed::MemberSample;
    use beanpole_testbed::clock::Moment;

    fn head() -> Line {
        Line::Head(Head { format: FORMAT, seed: 7, members: 3, ..Head::default() })
    }

    fn record(invoked: u64) -> Line {
        Line::Record(Record {
            client: 1,
            connection: 1,
            member: 0,
            invoked: Moment(invoked),
            returned: Moment(invoked + 5),
            command: Command::Reserve { tubes: vec!["a".into()], timeout: Some(1) },
            outcome: Outcome::Replied(Reply::Reserved {
                id: 9,
                body: Body { key: u64::MAX, bytes: 64, is_intact: true },
            }),
        })
    }

    fn others() -> Vec<Line> {
        vec![
            Line::Phase(Phase { name: PhaseName::Warm, at: Moment(0) }),
            Line::Sample(MemberSample { member: 2, at: Moment(4), ..MemberSample::default() }),
            Line::Fault(Fault {
                name: "kill".into(),
                target: "the leader, 1".into(),
                members: vec![1],
                began: Moment(3),
                healed: None,
                state: FaultState::Installed,
                note: String::new(),
            }),
        ]
    }

    fn written(lines: Vec<Line>) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("history");
        let (sender, receiver) = sync_channel(lines.len().max(1));
        let count = lines.len() as u64;
        for line in lines {
            sender.send(line).expect("the channel has room");
        }
        drop(sender);
        assert_eq!(write(&path, receiver).expect("it is written"), count);
        (directory, path)
    }

    #[test]
    fn a_written_history_is_read_in_order_of_time() {
        let mut lines = vec![head(), record(20), record(10)];
        lines.extend(others());
        let (_directory, path) = written(lines);
        let history = History::read(&path).expect("it is read");
        assert_eq!((history.head.seed, history.head.members), (7, 3));
        let invoked: Vec<u64> = history.records.iter().map(|record| record.invoked.0).collect();
        assert_eq!(invoked, [10, 20]);
        assert_eq!(Line::Record(history.records[0].clone()), record(10));
        assert_eq!((history.faults.len(), history.phases.len(), history.samples.len()), (1, 1, 1));
    }

    #[test]
    fn errors_for_truncated_and_invalid_lines_differ() {
        let (_directory, path) = written(vec![head(), record(1), record(2)]);
        let whole = fs::read(&path).expect("it is there");
        fs::write(&path, &whole[..whole.len() - 9]).expect("it is written");
        assert!(matches!(History::read(&path), Err(HistoryError::CutOff { line: 3 })));
        fs::write(&path, &whole[..whole.len() - 1]).expect("it is written");
        assert!(matches!(History::read(&path), Err(HistoryError::CutOff { line: 3 })));
        let text = String::from_utf8(whole).expect("text").replace("\"client\"", "\"klient\"");
        fs::write(&path, text).expect("it is written");
        assert!(matches!(History::read(&path), Err(HistoryError::Line { line: 2, .. })));
    }

    #[test]
    fn unknown_names_are_refused() {
        let mut lines = vec![head(), record(1)];
        lines.extend(others());
        let (_directory, path) = written(lines);
        let whole = fs::read_to_string(&path).expect("text");
        // Without this check, an optional value with a misspelt name would count as missing.
        for name in ["seed", "timeout", "key", "healed", "digest"] {
            fs::write(&path, whole.replace(name, "other")).expect("it is written");
            assert!(matches!(History::read(&path), Err(HistoryError::Line { .. })), "{name}");
        }
    }

    #[test]
    fn a_head_must_be_first_and_known_and_alone() {
        let (_directory, path) = written(vec![record(1)]);
        assert!(matches!(History::read(&path), Err(HistoryError::NoHead)));
        let (_directory, path) = written(vec![]);
        assert!(matches!(History::read(&path), Err(HistoryError::NoHead)));
        let (_directory, path) = written(vec![head(), head()]);
        assert!(matches!(History::read(&path), Err(HistoryError::SecondHead { line: 2 })));
        let later = Line::Head(Head { format: FORMAT + 1, ..Head::default() });
        let (_directory, path) = written(vec![later]);
        assert!(matches!(History::read(&path), Err(HistoryError::Format { found: 3 })));
    }

    #[test]
    fn the_lines_of_the_example_are_read() {
        let examples = include_str!("example.jsonl").lines();
        let lines: Vec<Line> = examples
            .map(|line| serde_json::from_str(line).expect("it is a line of a history"))
            .collect();
        let kinds: BTreeSet<_> =
            lines.iter().map(mem::discriminant).map(|kind| format!("{kind:?}")).collect();
        assert_eq!((lines.len(), kinds.len()), (6, 5));
    }

    #[test]
    fn a_file_that_is_not_there_is_named() {
        let error = History::read(Path::new("nowhere/at/all")).expect_err("there is none");
        assert!(error.to_string().contains("nowhere/at/all"));
    }
}
