//! Space that is reserved for the time when the disk is full.
//!
//! A reserve is a file full of zeros. When the disk is full, the log renames its reserve and uses
//! it as the next segment, and a checkpoint removes its own. It is written again when there is
//! space. The log and the checkpoints have a file each: if the log could use up both, no checkpoint
//! could be written, and without a checkpoint the log is never purged.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::background::{BackgroundHandle, Lane, ZeroFill};
use beanpole_system::disk::{Disk, DiskFile, is_full, remove_if_there};
use beanpole_system::draft::DraftFile;

/// One reserve file.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    held_bytes: u64,
    wanted_bytes: u64,
    is_filling: bool,
}

impl Reserve {
    /// An empty reserve in the file `path`. [`load`](Self::load) and [`refill`](Self::refill) fill
    /// it.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { disk, path, state: Mutex::default() }
    }

    /// Takes over the file of the previous process, and removes an unfinished one.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn load(&self) -> io::Result<()> {
        remove_if_there(&*self.disk, &self.draft())?;
        match self.disk.open(&self.path) {
            Ok(file) => {
                self.state.lock().held_bytes = file.length()?;
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sets the size for the next [`refill`](Self::refill).
    pub fn set_wanted(&self, bytes: u64) {
        self.state.lock().wanted_bytes = bytes;
    }

    pub(crate) fn wanted_bytes(&self) -> u64 {
        self.state.lock().wanted_bytes
    }

    /// The size of the file; 0 if there is none.
    pub fn held_bytes(&self) -> u64 {
        self.state.lock().held_bytes
    }

    /// Removes the file. Returns the number of bytes that it has freed.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn release(&self) -> io::Result<u64> {
        let mut state = self.state.lock();
        if state.held_bytes > 0 {
            self.disk.remove(&self.path)?;
        }
        Ok(std::mem::take(&mut state.held_bytes))
    }

    /// Renames the file to `path`, if it has at least `needed` bytes. Returns the file and its
    /// length. The new name is not durable yet.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn take_as(
        &self,
        needed: u64,
        path: &Path,
    ) -> io::Result<Option<(Arc<dyn DiskFile>, u64)>> {
        let mut state = self.state.lock();
        if state.held_bytes == 0 || state.held_bytes < needed {
            return Ok(None);
        }
        self.disk.rename(&self.path, path)?;
        let bytes = std::mem::take(&mut state.held_bytes);
        Ok(Some((self.disk.open(path)?, bytes)))
    }

    /// Has the background writer write the file, unless it is large enough or being written.
    /// Truncates a file that is more than twice as large as wanted. If the disk is full, the caller
    /// has to try again.
    pub fn refill(self: &Arc<Self>, background: &BackgroundHandle) {
        let wanted = {
            let mut state = self.state.lock();
            if state.is_filling {
                return;
            }
            if state.held_bytes >= state.wanted_bytes {
                if state.held_bytes / 2 > state.wanted_bytes {
                    self.cut(&mut state);
                }
                return;
            }
            state.is_filling = true;
            state.wanted_bytes
        };
        let reserve = self.clone();
        let filled = Box::new(move |draft: io::Result<DraftFile>| {
            let mut state = reserve.state.lock();
            state.is_filling = false;
            match draft.and_then(|mut draft| draft.rename(&reserve.path)) {
                Ok(_) => state.held_bytes = wanted,
                Err(error) if is_full(&error) => {}
                Err(error) => {
                    let path = reserve.path.display();
                    tracing::warn!(%path, %error, "cannot allocate the disk space reserve");
                }
            }
        });
        let job = ZeroFill::new(self.disk.clone(), self.draft(), wanted, filled);
        if background.try_submit(Lane::Bulk, Box::new(job)).is_err() {
            self.state.lock().is_filling = false;
        }
    }

    fn cut(&self, state: &mut State) {
        let cut = self.disk.open(&self.path).and_then(|file| file.set_length(state.wanted_bytes));
        match cut {
            Ok(()) => state.held_bytes = state.wanted_bytes,
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "cannot shrink the disk space reserve");
            }
        }
    }

    fn draft(&self) -> PathBuf {
        self.path.with_extension("new")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::background::{Background, BackgroundOptions};
    use beanpole_testing::sim::SimDisk;
    use beanpole_testing::test_now;

    const LARGE: u64 = 3 << 20;
    const SMALL: u64 = 1 << 20;

    #[test]
    fn a_reserve_that_is_much_too_large_gives_room_back() {
        let disk = SimDisk::new();
        let background = Background::start(BackgroundOptions::new(test_now())).unwrap();
        let reserve = Arc::new(Reserve::new(Arc::new(disk.clone()), "/reserve".into()));
        let expect_held = |bytes| {
            while reserve.state.lock().is_filling {
                std::thread::yield_now();
            }
            assert_eq!((reserve.held_bytes(), disk.used_bytes()), (bytes, bytes));
        };
        reserve.set_wanted(LARGE);
        reserve.refill(&background.handle());
        expect_held(LARGE);
        reserve.set_wanted(LARGE / 2);
        reserve.refill(&background.handle());
        expect_held(LARGE);
        reserve.set_wanted(SMALL);
        reserve.refill(&background.handle());
        expect_held(SMALL);
    }
}
