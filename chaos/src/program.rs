//! Finds the servers under test. They are built from this clone, unless the command line names others.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

/// The commit of release 0.7.0. Its members have to work in one cluster with those of this checkout.
const RELEASED: &str = "038ac2e7d02e93daca4aa448e8415fc4d4fb9031";

/// Tells cargo where its intermediate files go, if not to the target directory. The CI gate sets it.
const BUILD_DIR: &str = "CARGO_BUILD_BUILD_DIR";

/// The features and the profile of a build.
#[derive(Clone, Copy, Debug, Default)]
pub struct Build {
    /// With planted bugs, one of which an environment variable chooses.
    pub is_planted: bool,
}

/// How a server is compiled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Enough to test that two releases work together, and several times as quick to build.
    Debug,
    /// For measurements.
    Release,
}

impl Profile {
    /// The profile of this program.
    pub const OWN: Self = if cfg!(debug_assertions) { Self::Debug } else { Self::Release };
}

/// Builds the server, and returns its path. With `named`, returns that path and builds nothing.
///
/// # Errors
///
/// The server cannot be built, or there is no such file.
pub fn program(named: Option<&Path>, build: Build) -> Result<PathBuf> {
    if let Some(named) = named {
        ensure!(named.is_file(), "{} is no file", named.display());
        return Ok(named.canonicalize()?);
    }
    let checkout = checkout()?;
    if build.is_planted {
        // A directory of its own, so that nobody uses it as the normal server.
        let target = checkout.join("target").join("planted");
        return built(
            cargo_build(checkout, Profile::OWN)
                .args(["--features", "planted", "--target-dir"])
                .arg(target),
        );
    }
    built(&mut cargo_build(checkout, Profile::OWN))
}

/// Builds the server of the released commit, keeps it below `target`, and returns its path. With `named`,
/// returns that path and builds nothing. The inner error says that this clone does not have the commit.
///
/// # Errors
///
/// The server cannot be built, or there is no such file.
pub fn released(named: Option<&Path>, profile: Profile) -> Result<Result<PathBuf, String>> {
    if named.is_some() {
        return program(named, Build::default()).map(Ok);
    }
    let checkout = checkout()?;
    if let Err(why) = has_commit(checkout, RELEASED) {
        return Ok(Err(why));
    }
    let folder = checkout.join("target").join("released");
    let suffix = if profile == Profile::Debug { "debug" } else { "release" };
    let kept = folder.join(format!("beanpole-{RELEASED}-{suffix}"));
    if !kept.is_file() {
        fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let source = tempfile::tempdir_in(&folder).context("no room for the released source")?;
        unpack(checkout, RELEASED, source.path())?;
        let program = built_with_shared_dependencies(source.path(), profile)?;
        // The file is renamed, so that another run never finds a part of it.
        let copy = source.path().join("beanpole");
        fs::copy(program, &copy).and_then(|_| fs::rename(&copy, &kept)).context("no copy")?;
    }
    Ok(Ok(kept))
}

/// The clone that this program was built from.
fn checkout() -> Result<&'static Path> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("a crate in a folder")?;
    if !checkout.join("Cargo.toml").is_file() {
        bail!("{} is gone: name the server with --server", checkout.display());
    }
    Ok(checkout)
}

/// Checks that a clone has a commit. A shallow clone has only a few.
///
/// # Errors
///
/// The message of git, if it has not.
fn has_commit(clone: &Path, commit: &str) -> Result<(), String> {
    let object = format!("{commit}^{{commit}}");
    let output = git(clone).args(["cat-file", "-e", &object]).output();
    let output = output.map_err(|error| format!("git: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let said = said.lines().next().unwrap_or("git does not say why");
    Err(format!("this clone does not have the released commit {commit}: {said}"))
}

/// A git command for `clone`. If a git hook runs this program, the environment names another repository.
fn git(clone: &Path) -> Command {
    let mut git = Command::new("git");
    git.arg("-C").arg(clone);
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(name);
    }
    git
}

/// Writes the files of a commit to a folder.
fn unpack(clone: &Path, commit: &str, folder: &Path) -> Result<()> {
    let mut archive = git(clone)
        .args(["archive", "--format=tar", commit])
        .stdout(Stdio::piped())
        .spawn()
        .context("git cannot be started")?;
    let files = archive.stdout.take().expect("it is piped");
    let unpacked = Command::new("tar").arg("-x").arg("-C").arg(folder).stdin(files).status();
    let archived = archive.wait().context("git cannot be waited for")?;
    let unpacked = unpacked.context("tar cannot be started")?;
    ensure!(archived.success() && unpacked.success(), "the files of {commit} cannot be unpacked");
    Ok(())
}

/// Builds another version of the server, with its own profiles. Intermediate files go where those of this
/// program are, so cargo reuses the dependencies whose settings are equal, and the version in their hashes keeps the
/// others apart. The program goes below `source`, and replaces no other.
fn built_with_shared_dependencies(source: &Path, profile: Profile) -> Result<PathBuf> {
    let this = std::env::current_exe().context("cannot find this program")?;
    let mut command = cargo_build(source, profile);
    command.arg("--target-dir").arg(source.join("target"));
    let target = this.ancestors().nth(2).filter(|dir| dir.join(".rustc_info.json").exists());
    if let Some(target) = target.filter(|_| std::env::var_os(BUILD_DIR).is_none()) {
        command.env(BUILD_DIR, target);
    }
    built(&mut command)
}

/// The command that builds the server in `source`.
fn cargo_build(source: &Path, profile: Profile) -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(source).args(["build", "--locked", "--bin", "beanpole"]);
    command.args(["--message-format", "json-render-diagnostics"]);
    if profile == Profile::Release {
        command.arg("--release");
    }
    command
}

/// Runs a build, and returns the path of the server.
fn built(command: &mut Command) -> Result<PathBuf> {
    let output = command.stderr(Stdio::inherit()).output().context("cargo cannot be started")?;
    ensure!(output.status.success(), "the server cannot be built");
    let messages = String::from_utf8_lossy(&output.stdout);
    let executable = messages.lines().rev().find_map(executable_in);
    executable.context("cargo does not say where the server is")
}

/// The path in cargo's message about a program that is ready.
fn executable_in(message: &str) -> Option<PathBuf> {
    let message: serde_json::Value = serde_json::from_str(message).ok()?;
    message["executable"].as_str().map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_about_the_program_is_found_among_others() {
        let found =
            executable_in(r#"{"reason":"compiler-artifact","executable":"/there/beanpole"}"#);
        assert_eq!(found, Some(PathBuf::from("/there/beanpole")));
        assert_eq!(executable_in(r#"{"reason":"build-finished","success":true}"#), None);
        assert_eq!(executable_in("no JSON"), None);
    }

    #[test]
    fn a_program_that_is_not_there_is_refused() {
        let named = Path::new("/nowhere/beanpole");
        assert!(program(Some(named), Build::default()).is_err());
        assert!(released(Some(named), Profile::OWN).is_err());
    }

    #[test]
    fn a_missing_commit_is_noticed() {
        if Command::new("git").arg("--version").output().is_err() {
            eprintln!("left out: a clone without the released commit: git is not installed");
            return;
        }
        let clone = tempfile::tempdir().expect("a directory");
        let ask = |arguments: &[&str]| {
            let name = ["-c", "user.name=a", "-c", "user.email=a@b"];
            let output = git(clone.path()).args(name).args(arguments).output();
            let output = output.expect("it is installed");
            assert!(output.status.success(), "{output:?}");
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        };
        ask(&["init", "--quiet"]);
        fs::write(clone.path().join("file"), "text").expect("it is writable");
        ask(&["add", "file"]);
        // `git commit` would run hooks of the user who runs the tests.
        let commit = ask(&["commit-tree", &ask(&["write-tree"]), "-m", "one"]);
        assert_eq!(has_commit(clone.path(), &commit), Ok(()));
        let why = has_commit(clone.path(), RELEASED).expect_err("it has one commit");
        assert!(why.contains(RELEASED) && why.lines().count() == 1, "{why}");
        let folder = tempfile::tempdir().expect("a directory");
        unpack(clone.path(), &commit, folder.path()).expect("it is there");
        let unpacked = fs::read_to_string(folder.path().join("file"));
        assert_eq!(unpacked.expect("it was unpacked"), "text");
        assert!(unpack(clone.path(), RELEASED, folder.path()).is_err());
    }
}
