//! Writes lines of text to stderr or stdout in a thread, so that no caller waits for the reader.
//!
//! The reader may be slow, hang or end, or it may be a full disk. Lines that do not fit into the
//! buffer or cannot be written are dropped and counted.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

/// The size of the buffer. As many bytes again may be in the hands of the thread.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// The pause after a write that would block, if the output is non-blocking.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Writes lines in the order in which it gets them.
pub struct Lines(Arc<Shared>);

#[derive(Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    /// Notified when there are lines to write.
    filled: Condvar,
    /// Notified when all lines are written or lost.
    done: Condvar,
}

#[derive(Default)]
struct Waiting {
    text: Vec<u8>,
    is_writing: bool,
    /// Lines lost since the start.
    lost: u64,
}

impl Lines {
    /// Starts the thread that writes to `output`. Once writing works again after a loss, the thread
    /// calls `report_lost` with the number of lines lost since the start.
    ///
    /// # Panics
    ///
    /// When the system refuses a thread.
    pub fn start(output: impl AsFd + Send + 'static, report_lost: fn(u64)) -> Self {
        let shared = Arc::new(Shared::default());
        let (writer, output) = (Arc::clone(&shared), Output { file: output, is_torn: false });
        let thread = thread::Builder::new().name("lines".to_owned());
        let run = move || writer.write_to(output, report_lost);
        thread.spawn(run).expect("a process has a few threads");
        Self(shared)
    }

    /// Queues whole lines, each with its newline, or drops them all if the buffer is full.
    pub fn push(&self, lines: &[u8]) {
        let mut waiting = self.0.waiting.lock();
        if waiting.text.len() + lines.len() > WAITING_BYTES_MAX {
            waiting.lost += count(lines);
            return;
        }
        waiting.text.extend_from_slice(lines);
        self.0.filled.notify_one();
    }

    /// Waits until all lines are written or lost, at most for `limit`.
    pub fn finish(&self, limit: Duration) {
        let is_busy = |waiting: &mut Waiting| waiting.is_writing || !waiting.text.is_empty();
        self.0.done.wait_while_for(&mut self.0.waiting.lock(), is_busy, limit);
    }
}

/// For `tracing`, which passes each event in one call.
impl io::Write for &Lines {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.push(lines);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    fn write_to(&self, mut output: Output<impl AsFd>, report_lost: fn(u64)) {
        let mut reported = 0;
        loop {
            let lost_now = output.write(&self.next());
            let mut waiting = self.waiting.lock();
            waiting.lost += lost_now;
            let (lost, is_all) = (waiting.lost, waiting.text.is_empty());
            drop(waiting);
            // The report may be a line that is lost itself: then the number changes, and it is
            // repeated.
            if lost_now == 0 && is_all && lost != reported {
                reported = lost;
                report_lost(lost);
            }
        }
    }

    /// Waits for lines and takes them all.
    fn next(&self) -> Vec<u8> {
        let mut waiting = self.waiting.lock();
        waiting.is_writing = false;
        if waiting.text.is_empty() {
            self.done.notify_all();
            self.filled.wait_while(&mut waiting, |waiting| waiting.text.is_empty());
        }
        waiting.is_writing = true;
        std::mem::take(&mut waiting.text)
    }
}

struct Output<F> {
    file: F,
    /// Whether the last line was written only in part.
    is_torn: bool,
}

impl<F: AsFd> Output<F> {
    /// Returns the number of lost lines.
    fn write(&mut self, lines: &[u8]) -> u64 {
        if self.is_torn {
            self.is_torn = self.write_some(b"\n") == 0;
        }
        let written = if self.is_torn { 0 } else { self.write_some(lines) };
        self.is_torn |= lines[..written].last().is_some_and(|last| *last != b'\n');
        count(&lines[written..])
    }

    /// Writes up to the first error. Returns the number of bytes written.
    fn write_some(&self, text: &[u8]) -> usize {
        let mut written = 0;
        while written < text.len() {
            match rustix::io::write(&self.file, &text[written..]) {
                Ok(bytes) => written += bytes,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => thread::sleep(RETRY_AFTER),
                Err(_) => break,
            }
        }
        written
    }
}

fn count(lines: &[u8]) -> u64 {
    lines.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};
    use std::sync::atomic::{AtomicU64, Ordering};

    use rustix::io::{ioctl_fionbio, write};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn all_lines_are_written_in_order_before_the_end() {
        let (mut reader, writer) = io::pipe().unwrap();
        let lines = Lines::start(writer, |_| ());
        let expected: String = (0..100).map(|number| format!("line {number}\n")).collect();
        expected.split_inclusive('\n').for_each(|line| lines.push(line.as_bytes()));
        lines.finish(PATIENCE);
        let mut read = vec![0; expected.len()];
        reader.read_exact(&mut read).unwrap();
        assert_eq!(String::from_utf8(read).unwrap(), expected);
    }

    #[test]
    fn a_reader_that_hangs_holds_nobody_up_and_what_it_missed_is_told_when_it_reads() {
        static TOLD: AtomicU64 = AtomicU64::new(0);
        let (reader, writer) = io::pipe().unwrap();
        let line = format!("{}\n", "x".repeat(1023));
        // A pipe with room would hold lines in addition to the two buffers.
        ioctl_fionbio(&writer, true).unwrap();
        let in_pipe = (0..).take_while(|_| write(&writer, line.as_bytes()).is_ok()).count();
        ioctl_fionbio(&writer, false).unwrap();
        let lines = Lines::start(writer, |lost| TOLD.store(lost, Ordering::SeqCst));
        let pushed = 4 * WAITING_BYTES_MAX as u64 / 1024;
        for _ in 0..pushed {
            lines.push(line.as_bytes());
        }
        lines.finish(Duration::ZERO);
        let lost = lines.0.waiting.lock().lost;
        assert!(lost >= pushed / 2, "{lost} of {pushed}");
        let read = BufReader::new(reader).lines().skip(in_pipe).take((pushed - lost) as usize);
        assert_eq!(read.map(|line| line.unwrap().len()).max(), Some(1023));
        lines.finish(PATIENCE);
        assert_eq!(TOLD.load(Ordering::SeqCst), lost);
    }

    #[test]
    fn lines_for_a_reader_that_has_ended_are_counted() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let lines = Lines::start(writer, |_| panic!("nobody can be told"));
        lines.push(b"one\ntwo\n");
        lines.finish(PATIENCE);
        assert_eq!(lines.0.waiting.lock().lost, 2);
    }
}
