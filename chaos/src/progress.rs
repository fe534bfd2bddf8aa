//! Shows the progress of a run: one line each second, on stderr.
//!
//! On a terminal, each line replaces the last one, and only changes stay: a new phase, the beginning and end of
//! a fault. Elsewhere every line stays.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use crate::history::PhaseName;
use crate::workload::Progress;
use beanpole_testbed::clock::Moment;

/// The width of a terminal that does not report it.
const COLUMNS_DEFAULT: usize = 100;
/// Moves the cursor to the beginning of the line, and clears the line.
const CLEAR_LINE: &str = "\r\x1b[2K";

/// The state of a run at one moment.
#[derive(Clone, Debug)]
pub struct Status<'a> {
    /// When.
    pub at: Moment,
    /// The part of the run.
    pub phase: PhaseName,
    /// What clients have done since the last line.
    pub progress: &'a Progress,
    /// The leader, as text. `None` if none is known.
    pub leader: Option<String>,
    /// The names of the faults in effect.
    pub faults: &'a [String],
    /// How many commands have an unknown outcome since the run began.
    pub unknown: u64,
}

/// Writes the lines.
#[derive(Debug)]
pub struct ProgressLines<W> {
    out: W,
    /// The width of the terminal. `None` if the output is none.
    columns: Option<usize>,
    /// The last line is to be replaced by the next.
    has_open_line: bool,
}

impl ProgressLines<io::Stderr> {
    /// To stderr.
    pub fn stderr() -> Self {
        let out = io::stderr();
        let columns = out.is_terminal().then(|| {
            let size = rustix::termios::tcgetwinsize(&out);
            size.map_or(COLUMNS_DEFAULT, |size| usize::from(size.ws_col).max(20))
        });
        Self { out, columns, has_open_line: false }
    }
}

impl<W: Write> ProgressLines<W> {
    /// Shows the state. To be called once a second. Ignores errors.
    pub fn show(&mut self, status: &Status<'_>) {
        let line = line(status);
        match self.columns {
            None => drop(writeln!(self.out, "{line}")),
            Some(columns) => {
                // One column stays free: some terminals begin a new line after the last.
                let cut: String = line.chars().take(columns - 1).collect();
                drop(write!(self.out, "{CLEAR_LINE}{cut}").and_then(|()| self.out.flush()));
                self.has_open_line = true;
            }
        }
    }

    /// Writes a line that stays.
    pub fn note(&mut self, at: Moment, text: &str) {
        self.clear();
        drop(writeln!(self.out, "{:>7} {text}", clock_face(at)));
    }

    /// Removes the line that would be replaced.
    pub fn clear(&mut self) {
        if self.has_open_line {
            drop(write!(self.out, "{CLEAR_LINE}").and_then(|()| self.out.flush()));
            self.has_open_line = false;
        }
    }
}

fn line(status: &Status<'_>) -> String {
    let Progress { duration, completed, latency, .. } = status.progress;
    let seconds = duration.as_secs_f64().max(1e-3);
    let per_second = *completed as f64 / seconds;
    let leader = status.leader.as_deref().unwrap_or("none");
    let faults =
        if status.faults.is_empty() { "no fault".to_owned() } else { status.faults.join(" + ") };
    format!(
        "{:>7} {:<6} {per_second:>6.0}/s  p99 {:>8}  leader {leader}  unknown {}  {faults}",
        clock_face(status.at),
        format!("{:?}", status.phase).to_lowercase(),
        milliseconds(latency.p99),
        status.unknown,
    )
}

/// Minutes and seconds.
fn clock_face(at: Moment) -> String {
    let seconds = at.since(Moment::default()).as_secs();
    format!("{}:{:02}", seconds / 60, seconds % 60)
}

fn milliseconds(duration: Duration) -> String {
    let milliseconds = duration.as_secs_f64() * 1e3;
    if milliseconds < 100.0 {
        format!("{milliseconds:.1} ms")
    } else {
        format!("{milliseconds:.0} ms")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Latency;

    fn lines(columns: Option<usize>) -> ProgressLines<Vec<u8>> {
        ProgressLines { out: Vec::new(), columns, has_open_line: false }
    }

    fn show(lines: &mut ProgressLines<Vec<u8>>, faults: &[String]) -> String {
        let p99 = Duration::from_micros(12_340);
        let progress = Progress {
            duration: Duration::from_secs(2),
            completed: 3_000,
            latency: Latency { p99, ..Latency::default() },
            ..Progress::default()
        };
        let status = Status {
            at: Moment(83_000_000_000),
            phase: PhaseName::Faults,
            progress: &progress,
            leader: Some("member 1".to_owned()),
            faults,
            unknown: 7,
        };
        lines.show(&status);
        String::from_utf8(std::mem::take(&mut lines.out)).unwrap()
    }

    #[test]
    fn line_says_how_it_is() {
        let mut lines = lines(None);
        assert_eq!(
            show(&mut lines, &["kill-leader".to_owned(), "full-disk".to_owned()]),
            "   1:23 faults   1500/s  p99  12.3 ms  leader member 1  unknown 7  kill-leader + full-disk\n"
        );
        assert!(show(&mut lines, &[]).ends_with("no fault\n"));
    }

    #[test]
    fn line_on_a_terminal_is_written_over_and_never_too_long() {
        let mut lines = lines(Some(40));
        let shown = show(&mut lines, &["a-fault".repeat(20)]);
        assert_eq!(shown.strip_prefix(CLEAR_LINE).map(str::len), Some(39));
        lines.note(Moment(0), "the leader is killed");
        let noted = String::from_utf8(std::mem::take(&mut lines.out)).unwrap();
        assert_eq!(noted, format!("{CLEAR_LINE}   0:00 the leader is killed\n"));
        lines.clear();
        assert!(lines.out.is_empty(), "there is nothing to clear");
    }
}
