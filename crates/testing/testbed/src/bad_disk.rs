//! A fault of every fsync in one directory. Unlike a [`SyncFault`](super::SyncFault), it also affects run files and
//! checkpoints, and outlives the process.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::run;

/// What happens to each fsync.
#[derive(Clone, Copy, Debug)]
pub enum Defect {
    /// It fails with EIO.
    Fails,
    /// It waits until the fault ends.
    Hangs,
    /// It takes this much longer.
    Slow(Duration),
}

/// A library for `LD_PRELOAD`, and its switches.
#[derive(Debug)]
pub struct BadDisk(TempDir);

impl BadDisk {
    /// Builds the library, which needs a C compiler.
    pub fn build() -> Result<Self, String> {
        let disk = Self(tempfile::tempdir().map_err(|error| error.to_string())?);
        let source = disk.0.path().join("bad_disk.c");
        fs::write(&source, include_str!("bad_disk.c")).map_err(|error| error.to_string())?;
        let define = format!("-DSWITCHES={:?}", disk.0.path());
        run(Command::new("cc")
            .args(["-shared", "-fPIC", &define, "-o"])
            .arg(disk.library())
            .arg(source))?;
        Ok(disk)
    }

    /// The path of the library.
    pub fn library(&self) -> PathBuf {
        self.0.path().join("bad_disk.so")
    }

    /// Gives `dir` the fault, in all processes that have the library.
    pub fn begin(&self, defect: Defect, dir: &Path) -> io::Result<()> {
        if let Defect::Slow(delay) = defect {
            let link = self.0.path().join("delay");
            // It is missing unless the disk was slow before.
            drop(fs::remove_file(&link));
            symlink(delay.as_micros().to_string(), link)?;
        }
        symlink(dir.canonicalize()?, self.switch(defect))
    }

    /// Makes the disk work again.
    pub fn end(&self, defect: Defect) -> io::Result<()> {
        fs::remove_file(self.switch(defect))
    }

    fn switch(&self, defect: Defect) -> PathBuf {
        self.0.path().join(match defect {
            Defect::Fails => "fails",
            Defect::Hangs => "hangs",
            Defect::Slow(_) => "slow",
        })
    }
}
