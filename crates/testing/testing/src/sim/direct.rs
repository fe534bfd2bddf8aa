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
        let own: Vec<_> =
            file.pending.extract_if(.., |(stamp, _)| stamps.contains(stamp)).collect();
        for (stamp, change) in own.iter().filter(|_| succeeds) {
            change.apply(&mut file.durable);
            // No disk lets an earlier write, such as the last one of a killed process, replace a later one that is synced.
            let earlier = file.pending.iter_mut().filter(|(other, _)| other < stamp);
            earlier.for_each(|(_, earlier)| earlier.overwrite_with(change));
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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::sim::{Crash, SimDisk};
    use beanpole_system::disk::Disk;

    #[test]
    fn an_unsynced_write_does_not_replace_a_later_one_that_is_synced() {
        #[repr(align(4096))]
        struct Block([u8; BLOCK_BYTES]);
        let (disk, dir, path) = (SimDisk::new(), Path::new("/d"), Path::new("/d/f"));
        disk.create_dir(dir).unwrap();
        let file = disk.create(path).unwrap();
        file.write_all_at(&[0; 3 * BLOCK_BYTES], 0).and_then(|()| file.sync_all()).unwrap();
        file.write_all_at(&[1; 3 * BLOCK_BYTES], 0).unwrap();
        let direct = file.open_direct(path).unwrap();
        direct.write_all_at(&Box::new(Block([2; BLOCK_BYTES])).0, BLOCK_BYTES as u64).unwrap();
        direct.sync_data().unwrap();
        let expected = [1, 2, 1].map(|byte| [byte; BLOCK_BYTES]).concat();
        assert!(disk.crash(Crash::KeepAll).bytes(path) == Some(expected));
    }
}
