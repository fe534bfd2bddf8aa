//! What an application relies on after a move: its pauses, its saved ids, its permissions, and the exit status.

use super::scene::{Scene, put, source};
use crate::support::{MEMBER, Machine, Target};

#[test]
fn a_move_fails_while_a_worker_holds_a_job_at_the_source() {
    let (scene, (mut server, address)) = (Scene::new(1), source(Target::Beanpole, None).unwrap());
    let (mut worker, line) = (server.connect(), format!("move --from {address}"));
    for name in ["held", "free"] {
        put(&mut worker, name, (1, 0), 0);
    }
    worker.expect_prefix("reserve", "RESERVED 1 ");
    assert!(scene.expect(&line, 1, "Moved: 1.").stderr.contains("workers hold them"));
    worker.expect("release 1 1 0", "RELEASED");
    scene.expect(&line, 0, "Moved: 1.");
}

#[test]
fn a_pause_is_kept_by_either_method() {
    for is_by_puts in [false, true] {
        let scene = Scene::new(1);
        let Some((mut server, address)) = source(Target::Beanstalkd, None) else { return };
        let mut client = server.connect();
        put(&mut client, "a", (1, 0), 0);
        client.expect("pause-tube default 3600", "PAUSED");
        let to =
            if is_by_puts { format!("--to {}", scene.target.address(0)) } else { String::new() };
        scene.expect(&format!("move --from {address} {to}"), 0, "Moved: 1.");
        let mut worker = scene.target.client(0);
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
        let stats = worker.ask("stats-tube default").unwrap();
        assert!(
            stats.contains("pause-time-left: 35") || stats.contains("pause-time-left: 3600"),
            "{stats}"
        );
    }
}

#[test]
fn a_saved_id_names_no_other_job_even_after_a_restart_of_both_servers() {
    let (mut scene, dir) = (Scene::new(1), tempfile::tempdir().unwrap());
    let Some((mut server, address)) = source(Target::Beanstalkd, Some(dir.path())) else { return };
    let mut client = server.connect();
    let saved = Vec::from_iter((0..600).map(|_| put(&mut client, "a", (1, 0), 0)));
    server.restart();
    server.connect().expect("delete 1", "DELETED");
    scene.expect(&format!("move --from {address}"), 0, "unless the target had issued that id");
    scene.restart_leader();
    let mut client = scene.target.client(0);
    assert!(put(&mut client, "new", (1, 0), 0) > 600);
    saved.iter().for_each(|id| client.expect(&format!("peek {id}"), "NOT_FOUND"));
}

#[test]
fn the_advised_command_keeps_the_other_permissions() {
    let ((member, _server), (mut old, address)) =
        (Machine::created(""), source(Target::Beanpole, None).unwrap());
    let many = Vec::from_iter((0..50).map(|it| format!("t{it}"))).join(",");
    member.invite(&format!("--agent app --allow put={many} work=mail,video look=mail"));
    let mut client = old.connect();
    client.expect("use reports", "USING reports");
    put(&mut client, "a", (1, 0), 0);
    let said = member.run(&format!("move --from {address} {MEMBER}")).stderr;
    assert!(said.contains("`beanpole token set NAME --add 'work=reports' "), "{said}");
    let report = member.json(&format!("token set app --add work=reports {MEMBER}"));
    assert_eq!(
        (report["gained"].to_string(), report["lost"].to_string()),
        (r#"["work=reports"]"#.to_owned(), "[]".to_owned()),
        "{report}"
    );
}
