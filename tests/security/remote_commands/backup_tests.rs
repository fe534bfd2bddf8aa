//! Backups from another host.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::scene::Scene;
use crate::support::Machine;

#[test]
fn a_remote_backup_has_all_jobs_and_needs_the_permission_admin() {
    let scene = Scene::start();
    let Scene { member, operator, .. } = &scene;
    // Several replies are needed for them.
    for letter in ["a", "b", "c", "d", "e"] {
        operator.output(&format!("tube put mail {}", letter.repeat(60_000)));
    }
    // More than a member keeps open at once.
    for (host, dir) in [(member, "local"), (operator, "1"), (operator, "2"), (operator, "3")] {
        assert_eq!(host.json(&format!("backup --to {dir}"))["is_confirmed"], true);
        assert_eq!(host.json(&format!("backup check {dir}"))["jobs"], 5);
    }
    let archive = File::create(operator.path("jobs.tar")).expect("the directory is writable");
    assert!(operator.command("backup --to -").stdout(archive).status().expect("it runs").success());
    assert_eq!(operator.json("restore --from jobs.tar -b restored")["jobs"], 5);
    assert_eq!(operator.run("backup --to - --json").code, Some(5));

    let (stranger, flags) =
        (Machine::new(), scene.flags("viewer", "--allow look=* --allow manage=*"));
    let denied =
        stranger.run(&format!("backup --to stolen --server {} {flags}", scene.member_address));
    assert!(denied.code == Some(1) && denied.stderr.contains("permission admin"), "{denied:?}");
    assert!(!stranger.path("stolen/checkpoints").exists());
}

#[test]
fn a_member_keeps_few_checkpoints_open_and_checks_each_read() {
    let scene = Scene::start();
    let backup = scene.member.json("backup --to first");
    let socket = UnixStream::connect(scene.member.data().join("admin.sock")).expect("it listens");
    let mut replies = BufReader::new(&socket).lines();
    let mut ask = |mut request: Value| -> Value {
        request["do"] = "files".into();
        writeln!(&socket, "{request}").expect("it reads");
        serde_json::from_str(&replies.next().expect("a reply").expect("text")).expect("JSON")
    };
    let open =
        |index: &Value| json!({"what": "open", "cluster": backup["cluster"], "index": index});
    assert_eq!(ask(open(&json!(999_999)))["what"], "gone");
    let [handle, _] = [(); 2].map(|()| ask(open(&backup["entry"]))["handle"].clone());
    let busy = scene.operator.run("backup --to second");
    assert!(
        busy.code == Some(1) && busy.stderr.contains("2 remote backups are running"),
        "{busy:?}"
    );

    let read = |file: u64, offset: u64| json!({"what": "read", "handle": handle, "file": file, "offset": offset});
    assert_eq!(ask(read(0, 0))["what"], "piece");
    assert_eq!(ask(read(99, 0))["reply"], "refused");
    assert_eq!(ask(read(0, u64::MAX))["reply"], "refused");
    ask(json!({"what": "close", "handle": handle}));
    assert_eq!(ask(read(0, 0))["reply"], "refused");
    scene.operator.output("backup --to second");
}
