//! Permissions that change under a running agent.

use std::time::Duration;

use serde_json::json;

use super::host::AppHost;
use crate::support::{Machine, PATIENCE};

fn joined(token: &str) -> AppHost {
    AppHost::start(&format!("--foreground --join {token}"))
}

#[test]
fn an_agent_logs_the_permission_that_a_refused_command_lacks() {
    let (member, _server) = Machine::created("");
    let host = joined(&member.invite("--agent app --allow put=mail.*"));
    host.client().expect("put 0 0 60 1\r\nx", "UNKNOWN_COMMAND");
    host.wait_for_log("the token app lacks the permission put=default");
}

#[test]
fn an_agent_tells_a_forbidden_peek_from_an_empty_tube() {
    let (member, _server) = Machine::created("");
    let host = joined(&member.invite("--agent app --allow put=* look=empty work=idle"));
    let mut client = host.client();
    let permitted = [("empty", "ready"), ("idle", "ready")];
    let forbidden = [("a", "ready"), ("b", "delayed"), ("c", "buried")];
    for (tube, state) in permitted.into_iter().chain(forbidden) {
        client.expect(&format!("use {tube}"), &format!("USING {tube}"));
        client.expect(&format!("peek-{state}"), "NOT_FOUND");
    }
    for tube in ["a", "b", "c"] {
        host.wait_for_log(&format!("the token app lacks the permission look={tube}."));
    }
    for (tube, _) in permitted {
        assert!(!host.machine.log().contains(&format!("permission look={tube}")));
    }
}

#[test]
fn permissions_change_in_place_and_close_only_the_workers_that_lose_them() {
    let (member, _server) = Machine::created("");
    let host = joined(&member.invite("--agent app --allow put=mail work=mail"));
    let refusal = member.run("cluster invite --agent app --allow put=*").stderr;
    assert!(
        refusal.contains("to change its permissions, run `beanpole token set app"),
        "{refusal}"
    );
    let [mut producer, mut mail, mut sms] = [(); 3].map(|()| host.client());
    producer.expect("use sms", "UNKNOWN_COMMAND");
    assert!(
        member
            .output("token set app --allow put=* work=mail,sms")
            .contains("added: put=* work=sms")
    );
    producer.expect("use sms", "USING sms");
    for (worker, tube) in [(&mut mail, "mail"), (&mut sms, "sms")] {
        worker.expect(&format!("watch {tube}"), "WATCHING 2");
        worker.expect("reserve-with-timeout 0", "TIMED_OUT");
        worker.send(b"reserve\r\n").unwrap();
    }
    let plan = member.json("token set app --allow put=* work=sms --dry-run");
    assert_eq!((&plan["lost"], &plan["closed_count"]), (&json!(["work=mail"]), &json!(1)));
    assert!(!mail.is_closed_within(Duration::from_millis(500)));
    assert!(
        member
            .output("token set app --allow put=* work=sms")
            .contains("a worker of app on the tube mail")
    );
    assert!(mail.is_closed_within(PATIENCE));
    producer.expect("put 0 0 60 1\r\nx", "INSERTED 1");
    assert_eq!(sms.reply_line().unwrap(), "RESERVED 1 1\r\nx");
    assert_eq!(member.json("token set app --allow put=* work=sms")["changed_count"], 0);
    assert_eq!(member.run("token set app --allow admin").code, Some(1));
}

#[test]
fn a_fleet_is_told_that_its_hosts_keep_their_permissions_and_changes_as_a_whole() {
    let (member, _server) = Machine::created("");
    let token = member.invite("--agent web --allow put=* --fleet");
    let early = joined(&token);
    assert!(
        !member.run("cluster invite --agent web --allow put=* --fleet").stderr.contains("warning")
    );
    let told = member.run("cluster invite --agent web --allow put=mail --fleet").stderr;
    assert!(
        told.contains("keep their old permissions") && told.contains("token set web"),
        "{told}"
    );
    assert_eq!(member.json("token set web --allow put=sms")["changed_count"], 2);
    for host in [early, joined(&token)] {
        host.client().expect("use mail", "UNKNOWN_COMMAND");
        host.client().expect("use sms", "USING sms");
    }
}

#[test]
fn an_operator_who_becomes_read_only_loses_their_invitations() {
    let (member, _server) = Machine::created("");
    let operator = member.log_in("--admin ops");
    let spare = operator.invite("--admin spare");
    assert!(member.output("token set ops --allow look=*").contains("cancelled invitations"));
    operator.output("tube list");
    assert_eq!(operator.run("token set ops --allow admin").code, Some(1));
    assert_eq!(Machine::new().run(&format!("login {spare}")).code, Some(1));
    member.output("token set ops --allow admin");
    operator.output("tube pause default");
}

#[test]
fn a_demotion_says_what_a_revocation_would_say() {
    let (member, _server) = Machine::created("");
    let operator = member.log_in("--admin ops");
    operator.invite("--agent web --allow put=* --fleet");
    operator.output("token new spare --allow admin");
    let warnings = ["fleets without an invitation: web ", "still valid: spare ", "cluster rotate"];
    let kept = member.output("token set ops --allow admin");
    assert!(!warnings.iter().any(|it| kept.contains(it)) && !kept.contains("still open"), "{kept}");
    for flag in ["--dry-run", ""] {
        let told = member.output(&format!("token set ops --allow look=* {flag}"));
        assert!(warnings.iter().all(|it| told.contains(it)), "{told}");
    }
}

#[test]
fn a_change_of_permissions_names_the_invitation_that_keeps_the_old_ones() {
    let (member, _server) = Machine::created("");
    for (group, option, host) in [("app", "--uses 2", "app"), ("web", "--fleet", "web-1")] {
        let invitation =
            member.json(&format!("cluster invite --agent {group} --allow put=* {option}"));
        let _host = joined(invitation["token"].as_str().unwrap());
        let told = member.output(&format!("token set {host} --allow put=mail"));
        let open = format!("still open: {} ", invitation["name"].as_str().unwrap());
        assert!(told.contains(&open) && !told.contains("rotate"), "{told}");
        let told = member.output(&format!("token set {group} --all --allow put=sms"));
        assert!(!told.contains("still open"), "{told}");
    }
}

#[test]
fn a_reinstalled_host_is_told_how_to_get_its_name_back() {
    let (member, _server) = Machine::created("");
    let options = "--agent app --allow put=*";
    drop(joined(&member.invite(options)));
    let other = joined(&member.invite("--agent other --allow put=*"));
    let refusal = member.run(&format!("cluster invite {options}")).stderr;
    assert!(
        refusal.contains("another name") && refusal.contains("`beanpole token revoke app`"),
        "{refusal}"
    );
    member.output("token revoke app");
    for host in [joined(&member.invite(options)), other] {
        host.client().expect_prefix("put 0 0 60 1\r\nx", "INSERTED");
    }
}
