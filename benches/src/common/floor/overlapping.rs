//! The floor's log on a slow disk. Each free thread writes what has arrived into blocks of its own, with
//! `O_DIRECT`, and syncs them. Unlike the server, it does not limit its IOPS.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::Path,
    process,
    sync::{Arc, Condvar, Mutex},
    thread,
};

use rustix::fs::{Mode, OFlags, open};

const BLOCK_BYTES: usize = 4096;
const WRITES_MAX: usize = 32;
const UNPOISONED: &str = "no writer panics";

/// A file that is overwritten in a circle.
pub(super) struct Overlapping {
    arrived: Arc<(Mutex<Arrived>, Condvar)>,
    total_bytes: u64,
}

/// What no thread has taken yet.
#[derive(Default)]
struct Arrived {
    bytes: Vec<u8>,
    /// The number of bytes before them, without and with padding.
    taken_bytes: u64,
    offset: u64,
}

/// Reports the number of bytes that are synced without a gap, as 8 bytes.
struct Reporter<W> {
    out: W,
    synced_bytes: u64,
    /// The start and the end of each write that has overtaken an earlier one.
    ahead: BTreeMap<u64, u64>,
}

impl Overlapping {
    /// Starts the threads, which run until the process ends. The file must be filled up to `file_bytes`.
    pub(super) fn start(
        path: &Path,
        file_bytes: u64,
        out: impl Write + Send + 'static,
    ) -> io::Result<Self> {
        let flags = OFlags::WRONLY | OFlags::DIRECT;
        let file = Arc::new(File::from(open(path, flags, Mode::empty())?));
        let arrived = Arc::<(Mutex<Arrived>, Condvar)>::default();
        let reporter =
            Arc::new(Mutex::new(Reporter { out, synced_bytes: 0, ahead: BTreeMap::new() }));
        for _ in 0..WRITES_MAX {
            let (file, arrived, reporter) = (file.clone(), arrived.clone(), reporter.clone());
            thread::spawn(move || {
                let Err(error) = write_for_ever(&file, file_bytes, &arrived, &reporter);
                eprintln!("floor: {error}");
                process::exit(1);
            });
        }
        Ok(Self { arrived, total_bytes: 0 })
    }

    /// Returns the number of bytes that is reported when these are synced.
    pub(super) fn append(&mut self, bytes: &[u8]) -> u64 {
        self.arrived.0.lock().expect(UNPOISONED).bytes.extend_from_slice(bytes);
        self.arrived.1.notify_one();
        self.total_bytes += bytes.len() as u64;
        self.total_bytes
    }
}

fn write_for_ever(
    file: &File,
    file_bytes: u64,
    (arrived, changed): &(Mutex<Arrived>, Condvar),
    reporter: &Mutex<Reporter<impl Write>>,
) -> io::Result<!> {
    let mut memory = Vec::new();
    loop {
        let arrived = arrived.lock().expect(UNPOISONED);
        let mut arrived = changed.wait_while(arrived, |it| it.bytes.is_empty()).expect(UNPOISONED);
        let (count, start, offset) = (arrived.bytes.len(), arrived.taken_bytes, arrived.offset);
        let padded = count.next_multiple_of(BLOCK_BYTES);
        memory.resize(padded + BLOCK_BYTES, 0);
        let aligned = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        memory[aligned..][..count].copy_from_slice(&arrived.bytes);
        arrived.bytes.clear();
        arrived.taken_bytes += count as u64;
        arrived.offset += padded as u64;
        drop(arrived);
        file.write_all_at(&memory[aligned..][..padded], offset % file_bytes)?;
        file.sync_data()?;
        reporter.lock().expect(UNPOISONED).synced(start, start + count as u64)?;
    }
}

impl<W: Write> Reporter<W> {
    fn synced(&mut self, start: u64, end: u64) -> io::Result<()> {
        self.ahead.insert(start, end);
        if start != self.synced_bytes {
            return Ok(());
        }
        while let Some(end) = self.ahead.remove(&self.synced_bytes) {
            self.synced_bytes = end;
        }
        self.out.write_all(&self.synced_bytes.to_le_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_overtakes_is_reported_only_with_the_earlier_one() {
        let mut reporter = Reporter { out: Vec::new(), synced_bytes: 0, ahead: BTreeMap::new() };
        reporter.synced(5, 9).unwrap();
        assert!(reporter.out.is_empty());
        reporter.synced(0, 5).unwrap();
        assert_eq!(reporter.out, 9_u64.to_le_bytes());
    }
}
