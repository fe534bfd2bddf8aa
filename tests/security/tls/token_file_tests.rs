//! `beanpole token new --tokens FILE`.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::thread;

use crate::support::{Server, Target, run_to_end};

fn token_new(file: &Path, name: &str, permission: &str) -> Command {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.args(["token", "new", name, "--allow", permission, "--tokens"]).arg(file);
    command
}

fn add(file: &Path, name: &str) -> String {
    let ended = run_to_end(&mut token_new(file, name, "put=*")).expect("it ends");
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    ended.stdout
}

fn mode(file: &Path) -> u32 {
    file.metadata().expect("it exists").permissions().mode() & 0o777
}

#[test]
fn concurrently_added_tokens_all_authenticate() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = &dir.path().join("tokens");
    let tokens = thread::scope(|scope| {
        let threads = ["a", "b", "c", "d"].map(|name| scope.spawn(move || add(file, name)));
        threads.map(|thread| thread.join().expect("the command succeeds"))
    });
    assert_eq!(mode(file), 0o600);
    let mut server = Server::with_flags(Target::Beanpole, &["--tokens", &file.to_string_lossy()]);
    for token in tokens {
        let reply = server.connect().ask(&format!("auth {}", token.trim()));
        assert_eq!(reply.expect("a reply"), "AUTHORIZED");
    }
}

#[test]
fn adding_a_token_keeps_contents_mode_and_symbolic_link() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [file, link] = ["tokens", "link"].map(|name| dir.path().join(name));
    fs::write(&file, "anonymous: look=* # no line break").expect("the directory is writable");
    fs::set_permissions(&file, Permissions::from_mode(0o640)).expect("it is ours");
    symlink(&file, &link).expect("the directory is writable");
    add(&link, "a");
    let text = fs::read_to_string(&file).expect("it exists");
    assert!(text.starts_with("anonymous: look=* # no line break\na: sha256:"), "{text}");
    assert_eq!((mode(&file), link.is_symlink()), (0o640, true));
}

#[test]
fn a_failed_command_leaves_the_tokens_file_unchanged() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("tokens");
    let assert_unchanged = |contents: &str| {
        assert_eq!(fs::read_to_string(&file).expect("it exists"), contents);
        assert_eq!(fs::read_dir(dir.path()).expect("it exists").count(), 1);
    };
    for (contents, name, permission, code) in [
        ("invalid\n", "b", "put=*", 1),
        ("a: unix\n", "b", "putt=*", 5),
        ("a: unix\n", "anonymous", "put=*", 5),
        ("a: unix\n", "a", "put=*", 1),
    ] {
        fs::write(&file, contents).expect("the directory is writable");
        let ended = run_to_end(&mut token_new(&file, name, permission)).expect("it ends");
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(code), ""), "{}", ended.stderr);
        assert_unchanged(contents);
    }
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let lost = token_new(&file, "b", "put=*").stdout(full).output().expect("it starts");
    assert_eq!(lost.status.code(), Some(1));
    assert_unchanged("a: unix\n");
}
