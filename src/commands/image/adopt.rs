//! `beanpole adopt`: the step that needs root when the image replaces one of beanstalkd. The server prints the command.

use std::path::PathBuf;

use clap::Args;
use nix::unistd::{Gid, Uid, geteuid};

use super::is_in_image;
use super::volume::Volume;
use crate::commands::exit::{Step, say, usage};
use beanpole_config::path_parser;

/// Give a container's volume to the server's user, and import its binlog
#[derive(Debug, Args)]
pub(in crate::commands) struct Arguments {
    /// The directory of the server's flag -b
    #[arg(value_name = "DIR", value_parser = path_parser())]
    dir: PathBuf,

    /// The server's user id
    uid: u32,

    /// The server's group id
    gid: u32,

    /// Import the rest if records are damaged
    #[arg(long)]
    skip_damaged: bool,

    /// Let an existing queue start, although beanstalkd has changed the binlog since
    #[arg(long)]
    keep_queue: bool,
}

impl Arguments {
    pub(in crate::commands) fn run(self) -> Step {
        if !is_in_image() || !geteuid().is_root() {
            return Err(usage("adopt runs only in the container image, as root: pass --user 0"));
        }
        let volume = Volume::at(self.dir);
        if self.keep_queue && volume.has_queue() {
            volume.mark_binlog()?;
        }
        volume.adopt(Uid::from_raw(self.uid), Gid::from_raw(self.gid), self.skip_damaged)?;
        let dir = volume.data_dir();
        say(&format!("{} belongs to uid {}. Start the container again.", dir.display(), self.uid));
        Ok(())
    }
}
