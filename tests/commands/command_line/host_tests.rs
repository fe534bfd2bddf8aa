//! What the server assumes about its host: memory limits and time zone data.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use crate::support::{Process, Target, left_out, run_to_end, tube_command, wait_for_log};

/// The default memory budget in MiB, after the shell command `setup`. It shows in `-z`, which is lowered to 1/32 of it.
fn budget_after(shell: &mut Command, setup: &str) -> u64 {
    shell.arg("-c").arg(format!("{setup} && exec \"$0\" -b /none -z 1G --check-config"));
    let ended =
        run_to_end(shell.arg(Target::Beanpole.program().expect("it was built"))).expect("it ends");
    let line = ended.stdout.lines().find_map(|line| line.strip_prefix("job_size_max = "));
    let bytes = line.and_then(|line| line.split(' ').next()?.parse::<u64>().ok());
    bytes.unwrap_or_else(|| panic!("{ended:?}")) / ((1 << 20) / 32)
}

#[test]
fn a_limit_of_160_mib_is_enough() {
    assert_eq!(budget_after(&mut Command::new("sh"), "ulimit -d 163840"), 96);
}

#[test]
fn a_limit_of_the_address_space_leaves_room_for_code_and_stacks() {
    // 60 percent of 544 less 64 MiB.
    assert_eq!(budget_after(&mut Command::new("sh"), "ulimit -v 557056"), 288);
}

#[test]
fn the_limit_of_an_invisible_parent_group_counts() {
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|it| it.success()) {
        return left_out("the limit of a parent group: no mount namespace can be created");
    }
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let proc = dir.path().display();
    fs::create_dir(dir.path().join("self")).expect("the directory is writable");
    // A host of containers has more than 1 MiB of mounts, and their names need not be UTF-8.
    let others = b"30 29 8:1 / /mnt/caf\xe9 rw - ext4 /dev/sdb rw\n".repeat(30_000);
    let mounts = [&others[..], b"31 29 0:27 /ecs/task/7 /proc rw - cgroup cgroup rw,memory\n"];
    for (name, bytes) in [
        ("meminfo", &b"MemTotal: 16777216 kB\n"[..]),
        ("self/cgroup", b"3:memory:/ecs/task/7\n"),
        ("self/mountinfo", &mounts.concat()),
        ("memory.limit_in_bytes", b"9223372036854771712\n"),
        ("memory.stat", b"cache 0\nhierarchical_memory_limit 536870912\ntotal_cache 0\n"),
    ] {
        fs::write(dir.path().join(name), bytes).expect("the directory is writable");
    }
    let setup = format!("mount -n --bind {proc} /proc");
    assert_eq!(budget_after(Command::new("unshare").args(["-rm", "sh"]), &setup), 307);
}

/// Writes the zone `Test/Zone`, with a fixed offset from UTC, as a TZif file of version 1.
fn install_zone(database: &Path, offset_seconds: i32) {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let bytes = [&b"TZif"[..], &[0; 16], &counts, &offset_seconds.to_be_bytes(), b"\0\0TST\0"];
    fs::create_dir_all(database.join("Test")).expect("the directory is writable");
    fs::write(database.join("Test/Zone"), bytes.concat()).expect("the directory is writable");
}

/// Starts a server with `dir/data` and the time zone database `dir/zones`.
fn start(dir: &Path, command: &mut Command) -> Process {
    command.args(["-l", "127.0.0.1", "-p", "0", "-b"]).arg(dir.join("data"));
    let log = File::create(dir.join("log")).expect("the directory is writable");
    let process =
        Process::logging(command.env("TZDIR", dir.join("zones")), log).expect("it starts");
    wait_for_log(|| fs::read_to_string(dir.join("log")).unwrap_or_default(), "ready, listening");
    process
}

/// Otherwise the wait for `--check-config` fails, and a repair cannot restart the member.
#[test]
fn a_server_does_not_inherit_that_sigchld_is_ignored() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let program = Target::Beanpole.program().expect("it was built");
    let script = "trap '' CHLD; exec \"$0\" \"$@\"";
    let server = start(dir.path(), Command::new("bash").args(["-c", script]).arg(program));
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("it runs");
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).expect("Linux tells");
    let ignored = u64::from_str_radix(mask.trim(), 16).expect("a mask");
    assert_eq!((ignored >> (rustix::process::Signal::CHILD.as_raw() - 1)) & 1, 0, "{mask}");
}

#[test]
fn time_zone_data_can_be_installed_without_a_restart() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let program = Target::Beanpole.program().expect("it was built");
    let _server = start(dir.path(), &mut Command::new(program));
    let rules = ["set", "report", "schedule=0 3 * * *", "schedule_zone=Test/Zone"];
    let set =
        || run_to_end(&mut tube_command(&dir.path().join("data"), &rules)).expect("it ends").stdout;
    assert!(set().contains("unknown time zone"));
    install_zone(&dir.path().join("zones"), 3600);
    let output = set();
    assert!(output.contains("03:00 +01:00"), "{output}");
}

#[test]
fn a_run_is_not_repeated_when_new_time_zone_data_places_it_later() {
    let library =
        format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return left_out("a schedule with other time zone data: libfaketime is not installed");
    }
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let start_at = |time: &str, hours: i32| {
        install_zone(&dir.path().join("zones"), hours * 3600);
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.env("LD_PRELOAD", &library).env("FAKETIME", format!("@2027-02-01 {time}:00"));
        start(dir.path(), command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("TZ", "UTC"))
    };
    let tube = |arguments: &[&str]| {
        run_to_end(&mut tube_command(&dir.path().join("data"), arguments)).expect("it ends").stdout
    };
    let server = start_at("06:00", 2);
    tube(&["set", "report", "schedule=0 9 1 * *", "schedule_zone=Test/Zone"]);
    tube(&["set", "witness", "schedule=10 8 1 * *"]);
    drop(server);
    let server = start_at("07:30", 2);
    wait_for_log(|| tube(&["jobs", "report"]), "report");
    // A backup makes a checkpoint, which must keep the local time too.
    let mut backup = Command::new(Target::Beanpole.program().expect("it was built"));
    let ended =
        run_to_end(backup.args(["backup", "-b", "data", "--to", "backup"]).current_dir(&dir));
    assert_eq!(ended.expect("it ends").code, Some(0));
    drop(server);
    let _server = start_at("08:30", 1);
    // The leader proposes all due runs together.
    wait_for_log(|| tube(&["jobs", "witness"]), "witness");
    assert_eq!(tube(&["jobs", "report"]).matches("report").count(), 1);
}
