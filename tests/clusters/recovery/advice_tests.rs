//! The cluster checks its own setup.

use std::fs;

use super::scene::{FOUNDED, MEMBER, READY, back_up, expect_refusal, recovery_key, start, status};
use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::get;
use crate::support::{Machine, PATIENCE, wait_until};

#[track_caller]
fn expect_advice(member: &Machine, kinds: &[&str]) {
    wait_until(&format!("the advice is {kinds:?}"), PATIENCE, || {
        let status = status(member);
        status["advisories"].as_array().into_iter().flatten().map(|it| &it["kind"]).eq(kinds)
    });
}

#[test]
fn a_restored_member_says_everywhere_that_no_failure_is_tolerated() {
    let (member, mut server) = Machine::created("--console");
    let restore = member.on_loopback(&back_up(&member));
    server.kill();
    let _server = member.serve(&restore, FOUNDED);
    let printed =
        ["cluster status", "top --once"].map(|it| member.output(&format!("{it} {MEMBER}")));
    for text in printed.into_iter().chain([Visitor::at(&member).get("/").body]) {
        assert!(
            text.contains("no failure is tolerated") && text.contains("cluster invite"),
            "{text}"
        );
    }
    expect_advice(&member, &["no-redundancy", "backup"]);
    assert_eq!(status(&member)["problems"], serde_json::json!([]));
    wait_until("the metric has it", PATIENCE, || {
        get(member.port + 80, "/metrics").body.contains("beanpole_advice{kind=\"no-redundancy\"} 1")
    });
}

#[test]
fn each_piece_of_advice_ends_with_its_fix_or_a_dismissal_on_all_members() {
    let ((first, _first), [second, third, fourth]) =
        (Machine::created(""), [(); 3].map(|()| Machine::new()));
    let (mut server, _third) = (second.join(&first, ""), third.join(&first, ""));
    let run = |line: &str, kinds: &[&str]| {
        first.output(&format!("{line} {MEMBER}"));
        expect_advice(&second, kinds);
    };
    run("backup --to all/ --keep 1", &[]);
    let _fourth = fourth.join(&first, "--replace 3");
    expect_advice(&fourth, &["removed-member"]);
    let fleet = "cluster invite --agent web --fleet --allow put=*";
    run(&format!("{fleet} --expires 1d"), &["removed-member", "fleet-invitation"]);
    run(fleet, &["removed-member"]);
    run("cluster rotate --wait 0s", &["backup", "fleet-invitation"]);
    run(fleet, &["backup"]);
    run("cluster dismiss backup", &[]);
    run("cluster dismiss backup --undo", &["backup"]);
    server.kill();
    first.output(&format!("backup --to all/ --keep 1 {MEMBER}"));
    fs::write(second.data().join("credentials/tokens"), "anonymous: look=*\n").unwrap();
    let _second = start(&second, READY);
    expect_advice(&second, &["anonymous"]);
    second.output(&format!("cluster dismiss anonymous {MEMBER}"));
    run("cluster remove 4", &["no-redundancy", "removed-member"]);
}

#[test]
fn a_backup_host_can_only_take_backups() {
    let (member, mut server) = Machine::created("");
    let (host, key) = (member.log_in("--backup nightly"), recovery_key(&member));
    host.output("backup --to copy --profile default");
    for line in [
        "cluster recovery-key",
        "cluster invite",
        "cluster rotate",
        "cluster dismiss backup",
        "token list",
        "tube put a b",
        "tube pause a",
    ] {
        expect_refusal(&host, &format!("{line} --profile default"), "permission denied");
    }
    expect_advice(&member, &["no-redundancy"]);
    server.kill();
    drop(Machine::new().restore(&host.path("copy"), &key));
}
