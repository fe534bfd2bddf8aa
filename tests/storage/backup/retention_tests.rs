//! Where a backup is saved, what the command says of it, and `--keep`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::{run, run_well};
use crate::migration::import::scene::server;
use crate::support::{Machine, Target, left_out, run_to_end};

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("it exists");
    let mut names: Vec<_> =
        entries.map(|it| it.expect("an entry").file_name().display().to_string()).collect();
    names.sort();
    names
}

#[test]
fn keep_removes_only_older_backups_of_the_same_cluster() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, other, all] = ["data", "other", "backups"].map(|name| scratch.path().join(name));
    fs::create_dir(&all).unwrap();
    let mut servers = [&data, &other].map(|dir| server(Target::Beanpole, dir, &[]));
    run_well(&["backup"], &[("-b", &other), ("--to", &all.join("n1"))]);
    for name in ["n9", "n8.tar", "n7", "n6"] {
        servers[0].connect().put("0 0 60", b"job").unwrap();
        run_well(&["backup"], &[("-b", &data), ("--to", &all.join(name))]);
    }
    fs::write(all.join("notes.tar"), "not a backup").unwrap();
    fs::write(all.join("n7/README"), "an operator's note").unwrap();
    symlink("n9", all.join("first")).unwrap();

    let said = run_well(&["backup", "--keep", "2"], &[("-b", &data), ("--to", &all.join("n5"))]);
    assert!(said.contains("Jobs: 4,") && said.contains("n9"), "{said}");
    assert_eq!(names(&all), ["first", "n1", "n5", "n6", "n7", "n8.tar", "notes.tar"]);
    assert_eq!(names(&all.join("n7")), ["README"]);

    servers[0].kill();
    let failed = run(&["backup", "--keep", "1"], &[("-b", &data), ("--to", &all.join("n4"))]);
    assert_eq!(failed.code, Some(69));
    run_well(&["backup"], &[("check", &all.join("n6"))]);
}

#[test]
fn keep_names_the_backups_in_an_existing_directory() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, all] = ["data", "backups"].map(|name| scratch.path().join(name));
    let _server = server(Target::Beanpole, &data, &[]);
    // With a trailing slash, it need not exist.
    for (to, expected) in [(&all.join(""), 1), (&all, 2), (&all, 2)] {
        run_well(&["backup", "--keep", "2"], &[("-b", &data), ("--to", to)]);
        assert_eq!(names(&all).len(), expected);
    }
    let last = &names(&all)[1];
    assert!(run(&["backup"], &[("check", &all)]).stderr.contains(last));
    let nested = run(&["backup", "--keep", "2"], &[("-b", &data), ("--to", &all.join(last))]);
    assert!(nested.stderr.contains("is itself a backup"), "{nested:?}");
    let refused = run(&["backup", "--keep", "2", "--to", "-"], &[("-b", &data)]);
    assert_eq!((refused.code, refused.stdout.as_str()), (Some(5), ""));
}

#[test]
fn a_name_that_ends_in_tar_gets_an_archive() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, archive] = ["data", "jobs.tar"].map(|name| scratch.path().join(name));
    let mut server = server(Target::Beanpole, &data, &[]);
    server.connect().put("0 0 60", b"job").unwrap();
    let made = run(&["backup", "--json"], &[("-b", &data), ("--to", &archive)]);
    let json: serde_json::Value = serde_json::from_str(&made.stdout).unwrap();
    assert!(archive.is_file());
    assert_eq!(json["bytes"], fs::metadata(&archive).unwrap().len());
    assert_eq!(json["jobs"], 1);
    let packed = run(&["backup"], &[("-b", &data), ("--to", &archive.with_extension("tar.gz"))]);
    assert!(packed.code == Some(5) && packed.stderr.contains("does not compress"), "{packed:?}");
    assert_eq!(names(scratch.path()), ["data", "jobs.tar"]);
    assert_eq!(run(&["backup"], &[("-b", &data), ("--to", &archive)]).code, Some(1));

    let mut check = Command::new(Target::Beanpole.program().unwrap());
    check.args(["backup", "check"]).arg(&archive).env("TMPDIR", &archive);
    let refused = run_to_end(&mut check).unwrap();
    assert!(refused.code == Some(1) && refused.stderr.contains("TMPDIR"), "{refused:?}");
}

#[test]
fn a_backup_reads_through_a_read_only_mount() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| scratch.path().join(name));
    let mut server = server(Target::Beanpole, &data, &[]);
    server.connect().put("0 0 60", b"job").unwrap();
    let script =
        r#"mount -n --bind -o ro "$1" "$1" || exit 77; exec "$0" backup -b "$1" --to "$2""#;
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "private", "sh", "-c", script]);
    match command.args([&Target::Beanpole.program().unwrap(), &data, &backup]).output() {
        Ok(ended) if ended.status.code() != Some(77) && !ended.stderr.starts_with(b"unshare") => {
            assert!(ended.status.success(), "{ended:?}");
        }
        _ => return left_out("the file system going down, or read-only: nothing can be mounted"),
    }
    assert!(run_well(&["backup"], &[("check", &backup)]).contains("Jobs: 1,"));
}

#[test]
fn keep_spares_a_later_backup_of_the_same_entry_and_sweeps_old_leftovers() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, all] = ["data", "backups"].map(|name| scratch.path().join(name));
    let _server = server(Target::Beanpole, &data, &[]);
    fs::create_dir(&all).unwrap();
    for name in ["new2", "killed", "running", "beanpole-unpacked-1"] {
        run_well(&["backup"], &[("-b", &data), ("--to", &all.join(name))]);
    }
    let note = |name: &str| all.join(name).join("backup.json");
    let text = fs::read_to_string(note("beanpole-unpacked-1")).unwrap();
    fs::write(note("new2"), text.replace("now_at_ms\": ", "now_at_ms\": 1")).unwrap();
    for name in ["killed", "running"] {
        fs::rename(note(name), note(name).with_extension("new")).unwrap();
    }
    fs::File::open(all.join("killed")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    run_well(&["backup", "--keep", "1"], &[("-b", &data), ("--to", &all.join("new"))]);
    assert_eq!(names(&all), ["beanpole-unpacked-1", "new", "new2", "running"]);

    fs::write(all.join("truncated.tar"), "").unwrap();
    let refused = run(&["restore", "--newest"], &[("--from", &all), ("-b", &all.join("data"))]);
    assert!(refused.stderr.contains("truncated.tar may be newer"), "{refused:?}");
}

#[test]
fn of_concurrent_backups_to_one_archive_a_valid_one_remains() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, all] = ["data", "backups"].map(|name| scratch.path().join(name));
    fs::create_dir(&all).unwrap();
    let (_server, to) = (server(Target::Beanpole, &data, &[]), all.join("new.tar"));
    for _ in 0..5 {
        let back_up = || run(&["backup"], &[("-b", &data), ("--to", &to)]);
        let ended = std::thread::scope(|scope| {
            [(); 3].map(|()| scope.spawn(back_up)).map(|it| it.join().unwrap())
        });
        assert!(ended.iter().any(|it| it.code == Some(0)), "{ended:?}");
        assert!(
            ended.iter().all(|it| it.code == Some(0) || it.stderr.contains("exists")),
            "{ended:?}"
        );
        run_well(&["backup"], &[("check", &to)]);
        assert_eq!(names(&all), ["new.tar"]);
        fs::remove_file(&to).unwrap();
    }
}

#[test]
fn a_failed_backup_leaves_no_directory_among_the_others() {
    let [data, all] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let ended = run(&["backup", "--keep", "1"], &[("-b", data.path()), ("--to", all.path())]);
    assert!(ended.code != Some(0) && names(all.path()).is_empty(), "{ended:?}");
}

#[test]
fn the_nightly_backup_spares_one_that_an_operator_has_named() {
    let (host, _server) = Machine::created("");
    fs::create_dir(host.path("all")).unwrap();
    for to in [
        "before-upgrade",
        "2026-01-31",
        " --keep 1",
        " --keep 1",
        "by-hand --keep 1",
        "1.tar",
        "2.tar --keep 1",
    ] {
        host.output(&format!("backup --to all/{to}"));
    }
    let mut left = names(&host.path("all"));
    assert_eq!(left.len(), 5, "{left:?}");
    left.retain(|it| it.len() < "2026-01-31-120000".len());
    assert_eq!(left, ["2.tar", "2026-01-31", "before-upgrade", "by-hand"]);
}
