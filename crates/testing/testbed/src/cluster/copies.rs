//! Copies of a member's data directory, used as a VM snapshot is: to roll the member back, or to clone it.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::cloned::ClonedMember;
use super::{Cluster, number};
use crate::{Process, run};

impl Cluster {
    /// Copies a member's data directory while its process is paused. Its disk must not hang, or it never pauses.
    ///
    /// # Errors
    ///
    /// The files cannot be copied.
    pub fn snapshot(&mut self, member: usize) -> Result<TempDir, String> {
        let snapshot = tempfile::tempdir().map_err(|error| error.to_string())?;
        let (from, to) = (self.data(member), snapshot.path().join("data"));
        self.members[member].process().while_frozen(|| copy(&from, &to))?;
        Ok(snapshot)
    }

    /// Kills a member, and starts it from a snapshot.
    ///
    /// # Errors
    ///
    /// The files cannot be replaced.
    pub fn roll_back(&mut self, member: usize, snapshot: &TempDir) -> Result<(), String> {
        self.kill(member);
        self.try_lose_disk(member)?;
        copy(&snapshot.path().join("data"), &self.data(member))?;
        self.spawn(member);
        Ok(())
    }

    /// Starts a member's snapshot at an unused IP address, with the member's name and certificate.
    ///
    /// # Errors
    ///
    /// The address or the process cannot be set up.
    pub fn start_clone(
        &mut self,
        member: usize,
        snapshot: TempDir,
    ) -> Result<ClonedMember, String> {
        let spare = number(self.members.len());
        self.network.connect(spare)?;
        let (original, home) = (&self.members[member], snapshot.path());
        let start = || {
            let config = fs::read_to_string(original.config())?
                .replace(&self.ip(member).to_string(), &self.network.address(spare).to_string())
                .replace(&*original.data().to_string_lossy(), &home.join("data").to_string_lossy());
            fs::write(home.join("config.toml"), config)?;
            let mut command = self.network.command(spare, &original.program);
            command.arg("--config").arg(home.join("config.toml")).args(&self.options.flags);
            Process::logging(&mut command, File::create(home.join("log"))?)
        };
        let process = start().map_err(|error| format!("cannot start a clone: {error}"))?;
        Ok(ClonedMember { process, snapshot })
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    run(Command::new("cp").arg("-a").arg(from.join(".")).arg(to))
}
