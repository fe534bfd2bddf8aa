//! What the server does only in the container image, so that it can replace an image of beanstalkd.
//!
//! Such a container brings a command and a volume. The volume usually belongs to root, and its binlog has mode 0400. The
//! image has neither root's privileges nor a shell, so a refusal names a command of the container engine that runs
//! [`adopt`] once as root. A server never begins an empty queue without a word while a volume has a binlog.

pub(super) mod adopt;
mod volume;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use nix::unistd::{User, geteuid};

pub(super) use self::volume::adoption_advice;
use self::volume::{Volume, mount_points};
use super::exit::{EXIT_DATA_DIR, Step, end, usage};
use beanpole_config::Config;
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_system::shell::word;

/// `packaging/image` sets it. The prefix `BEANPOLE_` is for settings.
const VARIABLE: &str = "IN_BEANPOLE_IMAGE";

/// Where images of beanstalkd usually have their binlog.
const USUAL_DIRS: [&str; 2] = ["/data", "/var/lib/beanstalkd"];

pub(super) fn is_in_image() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Removes the program's name from a container's command. Images without an entry point need it there.
pub(super) fn without_program(mut words: Vec<OsString>) -> Step<Vec<OsString>> {
    let first =
        words.first().filter(|it| is_in_image() && !it.as_encoded_bytes().starts_with(b"-"));
    match first.and_then(|it| Path::new(it).file_name()?.to_str()) {
        Some("beanstalkd" | "beanpole") => Ok(words.split_off(1)),
        Some("sh" | "ash" | "bash") => Err(usage(
            "this image has no shell: pass beanstalkd's flags directly, as in `command: beanstalkd -p 11300 -b /data`",
        )),
        _ => Ok(words),
    }
}

/// Points `config` at the directory that has the jobs, and changes nothing on disk.
pub(super) fn locate(config: &mut Config) {
    if let Some(volume) = volume_of(config) {
        config.server.data_dir = Some(volume.data_dir());
    }
}

/// Like [`locate`], but imports a binlog at the first start. `is_named` says that a flag or a file has chosen the directory.
pub(super) fn prepare(config: &mut Config, is_named: bool) -> Step {
    let Some(volume) = volume_of(config) else { return Ok(()) };
    if !is_named && !volume.has_queue() && !volume.has_binlog() {
        refuse_unnamed_binlog(&volume)?;
        refuse_unused_volume(&volume)?;
    }
    // An unknown user is reported by the server.
    let user = config.user.as_ref().and_then(|name| User::from_name(name).ok()?);
    match user {
        Some(user) if geteuid().is_root() => volume.adopt(user.uid, user.gid, false)?,
        // The purpose of -u is to give up root, which this process never had.
        Some(_) => config.user = None,
        None => {}
    }
    if !volume.is_usable() {
        return Err(end(EXIT_DATA_DIR, why_unusable(&volume)));
    }
    volume.import(false)?;
    if volume.has_later_binlog() {
        return Err(end(EXIT_DATA_DIR, about_two_queues(&volume)));
    }
    locate(config);
    Ok(())
}

/// `None` outside of the image, and for a member or a server without a data directory.
fn volume_of(config: &Config) -> Option<Volume> {
    let applies = is_in_image() && config.server.cluster.is_none();
    config.server.data_dir.clone().filter(|_| applies).map(Volume::at)
}

/// The old image may have had `-b` in its own command. Its binlog may also be stale, so it is not imported on a guess.
fn refuse_unnamed_binlog(own: &Volume) -> Step {
    let mut others = mount_points().into_iter().filter(|it| it != own.path());
    let Some(found) = others.find_map(Volume::with_possible_binlog) else { return Ok(()) };
    let verb = if found.has_binlog() { "has" } else { "cannot be read, and may have" };
    let (old, new) = (word(found.path().display()), word(own.path().display()));
    let text = format!(
        "{old} {verb} a binlog of beanstalkd, but the command does not name it, so the queue would be empty. To keep \
         its jobs, add `-b {old}` to the container's command. To leave them behind, add `-b {new}`"
    );
    Err(end(EXIT_DATA_DIR, text))
}

/// An empty volume at such a path is meant for the jobs. In an anonymous volume, they would end with the container.
fn refuse_unused_volume(own: &Volume) -> Step {
    let is_meant_for_jobs = |path: &PathBuf| {
        USUAL_DIRS.iter().any(|it| path == Path::new(it)) && path != own.path() && is_empty(path)
    };
    let Some(unused) = mount_points().into_iter().find(is_meant_for_jobs) else { return Ok(()) };
    let (unused, own) = (word(unused.display()), word(own.path().display()));
    let text = format!(
        "a volume is mounted at {unused}, but the jobs would be stored in {own}. To store them on that volume, add \
         `-b {unused}` to the container's command. Otherwise add `-b {own}`"
    );
    Err(end(EXIT_DATA_DIR, text))
}

fn is_empty(dir: &Path) -> bool {
    RealDisk.list(dir).is_ok_and(|names| names.iter().all(|it| it == "lost+found"))
}

fn why_unusable(volume: &Volume) -> String {
    let dir = volume.path();
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| PathBuf::from(dir));
    if dir.try_exists().is_ok_and(|exists| !exists)
        && !mount_points().iter().any(|it| absolute.starts_with(it))
    {
        return format!(
            "cannot store jobs in {0}, because no volume is mounted there. Mount one at {0}. If the old image had an \
             anonymous volume there, mount that one, because it has the jobs",
            dir.display()
        );
    }
    format!(
        "cannot use {}, because it belongs to another user than uid {}. {}",
        dir.display(),
        geteuid(),
        adoption_advice(dir, "")
    )
}

fn about_two_queues(volume: &Volume) -> String {
    let (old, new) = (word(volume.path().display()), word(volume.data_dir().display()));
    format!(
        "{new} has a queue, but beanstalkd has since used {old}, and those jobs were not imported. {}. To add \
         beanstalkd's jobs to the running server, then run \
         `docker compose exec --user 0 --env BEANPOLE_DATA_DIR={new} SERVICE beanpole import --from {old} --to`",
        adoption_advice(volume.path(), " --keep-queue")
    )
}
