//! After a reboot, only the wall clock tells how long the server was down.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{Client, Machine, Target, left_out, wait_for_log};

#[test]
fn the_units_of_servers_start_after_the_clock_is_set_but_do_not_ask_for_that() {
    for unit in ["beanpole", "beanpole-member", "beanstalkd/beanstalkd"] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("packaging/{unit}.service"));
        let text = fs::read_to_string(path).unwrap();
        let lines = Vec::from_iter(text.lines().filter(|line| line.contains("time-sync.target")));
        assert_eq!(lines, ["After=time-sync.target"], "{unit}");
    }
}

#[test]
fn a_start_after_a_reboot_logs_the_downtime_that_it_assumes() {
    let machine = Machine::new();
    fs::write(machine.path("boot_id"), "01234567-89ab-cdef-0123-456789abcdef\n").unwrap();
    let after_reboot = |program: &Path| {
        let mut command = Command::new("unshare");
        let script = r#"mount --bind boot_id /proc/sys/kernel/random/boot_id && exec "$@""#;
        command
            .args(["--mount", "sh", "-c", script, "sh"])
            .arg(program)
            .current_dir(machine.path(""));
        command
    };
    if !after_reboot("true".as_ref()).output().is_ok_and(|it| it.status.success()) {
        return left_out("a reboot, which needs a mount namespace");
    }
    let line = "-b data -l unix:socket";
    let client = || Client::unix(&machine.path("socket")).unwrap();
    for id in 1..=2 {
        let _server = machine.serve(line, "ready, listening");
        assert_eq!(client().put("0 3600 60", b"x").unwrap(), format!("INSERTED {id}"));
        assert!(!machine.log().contains("downtime"), "{}", machine.log());
    }
    std::thread::sleep(std::time::Duration::from_secs(2));
    let program = Target::Beanpole.program().unwrap();
    let _server = machine.spawn(after_reboot(&program).args(line.split(' ')));
    wait_for_log(|| machine.log(), "ready, listening");
    let log = machine.log();
    let logged = log.lines().find(|it| it.contains("the downtime is taken from the wall clock"));
    let seconds: u64 =
        logged.and_then(|it| it.rsplit_once("seconds=")?.1.parse().ok()).expect(&log);
    assert!((2..600).contains(&seconds), "{log}");
}
