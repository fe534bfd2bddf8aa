//! A handle for direct writes. Its sync makes only its own writes durable, so that those of several
//! handles can reach the disk in any order.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::state::{FileChange, State, Syncing};
use beanpole_system::disk::{BLOCK_BYTES, DiskFile};

pub(super) struct DirectFile {
    state: Arc<Mutex<State>>,
    id: usize,
    /// The stamps of its unsynced writes.
    stamps: Mutex<Vec<u64>>,
}

impl DirectFile {
    pub(super) fn new(state: Arc<Mutex<State>>, id: usize) -> Self {
        Self { state, id, stamps: Mutex::default() }
    }
}

impl DiskFile for DirectFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let offset = usize::try_from(offset).map_err(|_| ErrorKind::InvalidInput)?;
        let mut state = self.state.lock();
        let numbers = [offset, bytes.len(), bytes.as_ptr().addr()];
        if state.faults.refuses_direct || !numbers.iter().all(|it| it.is_multiple_of(BLOCK_BYTES)) {
            return Err(ErrorKind::InvalidInput.into());
        }
        if state.faults.copies_on_write && state.room_bytes() < bytes.len() {
            return Err(ErrorKind::StorageFull.into());
        }
        state.change()?;
        let stamp = state.changes;
        let file = &mut state.files[self.id];
        let written_end = file.unwritten_from.unwrap_or(file.durable.len());
        assert!(offset + bytes.len() <= file.current.len(), "only allocated space is simulated");
        let change = FileChange::Write { offset, bytes: bytes.to_vec() };
        change.apply(&mut file.current);
        file.pending.push((stamp, change));
        // A write to unwritten space also changes the journal, so only a sync of the whole file makes it durable.
        if offset + bytes.len() <= written_end {
            self.stamps.lock().push(stamp);
        }
        Ok(bytes.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        let succeeds = state.sync()? == Syncing::Succeeds
            && !state.is_one_of(self.id, &state.faults.unsyncable);
        let stamps = std::mem::take(&mut *self.stamps.lock());
        let file = &mut state.files[self.id];
        for (_, change) in file.pending.extract_if(.., |(stamp, _)| stamps.contains(stamp)) {
            if succeeds {
                change.apply(&mut file.durable);
            }
        }
        if succeeds { Ok(()) } else { Err(io::Error::other("injected sync failure")) }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn read_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
        Err(ErrorKind::Unsupported.into())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.state.lock().files[self.id].current.len() as u64)
    }

    fn set_length(&self, _length: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _length: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn will_read(&self, _range: Range<u64>) {}

    fn forget_cached(&self, _range: Range<u64>) {}
}
