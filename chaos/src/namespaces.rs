//! Runs the program in namespaces of its own, so that the kernel cleans up after a run that was killed.
//!
//! The program starts itself again, as the first process of a pid namespace with its own mounts. When one of
//! the two processes ends, for whatever reason, the kernel ends all processes of the run, and removes their
//! mounts, loop devices and network namespaces. Only files and control groups are left. The files are in one
//! folder, whose name has the id of the first process; the next run removes both.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{self, Command, ExitCode, Stdio};

use anyhow::{Context, Result};

use beanpole_testbed::{MemoryGroup, enter_network, owner, run};

/// The beginning of the name of each such folder.
const FOLDER_PREFIX: &str = "beanpole-chaos-";
/// Starts a process in its own namespaces. It is killed when its parent ends, and its child with it.
const APART: [&str; 9] = [
    "setpriv",
    "--pdeathsig",
    "KILL",
    "unshare",
    "--mount",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];
/// Hides the names of network namespaces, and the files that libfaketime names after process ids, because both
/// belong to processes outside. Unmounts the disks of other runs: otherwise their file systems would stay
/// mounted here after those runs have unmounted them.
const HIDE_AND_RUN: &str = "mkdir -p /run/netns && mount -t tmpfs none /run/netns && \
     mount -t tmpfs none /dev/shm && \
     { grep '^/dev/loop.*/mounted ' /proc/mounts | cut -d ' ' -f 2 | xargs -r umount -l; } && \
     exec \"$@\"";

/// Runs the same command line in namespaces of its own, and returns its exit status. Returns `None` if the
/// caller has to do the work itself: this process is in such namespaces already, or, after a note on stderr,
/// this machine does not allow them.
///
/// # Errors
///
/// The process could not be started in its namespaces, or was killed.
pub fn run_apart() -> Result<Option<ExitCode>> {
    if owner::is_elsewhere() {
        return Ok(None);
    }
    sweep(&std::env::temp_dir());
    MemoryGroup::sweep();
    if let Err(why) = probe() {
        note(&format!("what a run leaves that is killed stays: no namespaces: {why}"));
        return Ok(None);
    }
    let folder = Folder::make()?;
    let program = std::env::current_exe().context("this program cannot be found")?;
    let mut command = apart(&program);
    command.args(std::env::args_os().skip(1));
    command.env(owner::VARIABLE, owner::id().to_string()).env("TMPDIR", &folder.0);
    let status = command.status().context("setpriv cannot be started")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    let code = code.with_context(|| format!("the run did not come to its end: {status}"))?;
    Ok(Some(ExitCode::from(code)))
}

/// Moves this thread, and the threads and processes that it starts later, into a new network namespace. Then the host
/// gets no devices or routes, and runs cannot collide. Only for a process that [`run_apart`] has started, in which
/// the names of namespaces are private.
pub(crate) fn leave_host_network() -> Result<(), String> {
    const NAME: &str = "run";
    run(Command::new("ip").args(["netns", "add", NAME]))?;
    enter_network(NAME).map_err(|error| format!("cannot enter a network namespace: {error}"))?;
    run(Command::new("ip").args(["link", "set", "lo", "up"]))
}

/// A command that runs a program in its own namespaces.
fn apart(program: &Path) -> Command {
    let mut command = Command::new(APART[0]);
    command.args(&APART[1..]).args(["sh", "-c", HIDE_AND_RUN, "sh"]).arg(program);
    command
}

/// Tests whether this machine allows such namespaces. Returns the reason if not.
fn probe() -> Result<(), String> {
    let output = apart(Path::new("true")).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("setpriv: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(said.trim().to_owned()) }
}

/// The folder for the files of a run. Removed when dropped.
struct Folder(PathBuf);

impl Folder {
    fn make() -> Result<Self> {
        let path = std::env::temp_dir().join(format!("{FOLDER_PREFIX}{}", process::id()));
        fs::create_dir_all(&path).with_context(|| format!("cannot make {}", path.display()))?;
        Ok(Self(path))
    }
}

/// Prints a note to stderr. `eprintln!` would panic if that is closed.
fn note(text: &str) {
    drop(writeln!(io::stderr(), "beanpole-chaos: {text}"));
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.0) {
            note(&format!("{} stays: {error}", self.0.display()));
        }
    }
}

/// Removes the folders of runs that have ended.
fn sweep(place: &Path) {
    for entry in fs::read_dir(place).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.strip_prefix(FOLDER_PREFIX).is_some_and(owner::has_gone) {
            // This fails for the folders of other users.
            drop(remove(&entry.path()));
        }
    }
}

fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::thread;
    use std::time::Duration;

    use super::*;
    use beanpole_testbed::clock::now;

    #[test]
    fn processes_in_the_namespaces_end_with_the_first_and_leave_no_mount() {
        if let Err(why) = probe() {
            eprintln!("left out: namespaces of a run: {why}");
            return;
        }
        let folder = tempfile::tempdir().expect("a directory");
        let script = folder.path().join("script");
        // The shell must not become `sleep`: its command line is empty during an exec.
        let text = "#!/bin/sh\nmount -t tmpfs none \"$1\" && echo \"$$\" && sleep 1000\nexit\n";
        fs::write(&script, text).expect("it is writable");
        let mut child = apart(Path::new("sh"))
            .arg(&script)
            .arg(folder.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it was tried");
        let mut line = String::new();
        let output = child.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut line).expect("it says something");
        assert_eq!(line, "1\n", "it is the first process there");
        let id = child.id();
        let below = fs::read_to_string(format!("/proc/{id}/task/{id}/children"));
        let below = below.expect("the kernel tells").trim().to_owned();
        // The file is empty for a process that has ended, but was not waited for.
        let is_there =
            || fs::read(format!("/proc/{below}/cmdline")).is_ok_and(|line| !line.is_empty());
        assert!(is_there(), "{below}");
        assert!(script.exists(), "the mount is not seen here");
        child.kill().expect("it is ours");
        child.wait().expect("it is ours");
        let deadline = now() + Duration::from_secs(10);
        while is_there() {
            assert!(now() < deadline, "it goes on");
            thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn folders_of_runs_that_have_ended_are_removed() {
        let place = tempfile::tempdir().expect("a directory");
        // The first number is larger than any process id.
        let [gone, here] = ["4194305".to_owned(), process::id().to_string()]
            .map(|id| place.path().join(format!("{FOLDER_PREFIX}{id}")));
        for folder in [&gone, &here] {
            fs::create_dir_all(folder.join("deep")).expect("it is writable");
        }
        sweep(place.path());
        assert!(!gone.exists() && here.exists());
    }
}
