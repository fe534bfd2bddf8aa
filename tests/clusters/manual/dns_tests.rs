//! Failover does not depend on DNS, and links that cannot be opened are reported before it.
//!
//! `outage.c` injects the faults. They last until the test ends, so no assertion depends on speed.

use std::fs::{self, File};
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use super::scene::lead;
use crate::support::{
    Client, Cluster, ClusterOptions, PATIENCE, Process, alone, cluster_command, cluster_options,
    now, run_to_end, wait_for_log,
};

/// Three members that know each other by name. The first one leads.
struct Named {
    cluster: Cluster,
    outage: TempDir,
    environment: Vec<(String, String)>,
}

impl Named {
    fn start() -> Self {
        let outage = tempfile::tempdir().expect("a temporary directory");
        let library = outage.path().join("outage.so");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clusters/manual/outage.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", source, "-ldl", "-o"]).arg(&library);
        assert!(compiler.status().expect("cc is installed").success());
        let environment = [("LD_PRELOAD", library.as_path()), ("OUTAGE", outage.path())]
            .map(|(name, path)| (name.to_owned(), path.display().to_string()))
            .to_vec();
        let options = ClusterOptions { environment: environment.clone(), ..cluster_options() };
        let mut named = Self {
            cluster: Cluster::waiting(options).expect("the cluster starts"),
            outage,
            environment,
        };
        for member in 0..3 {
            named.answer(member, &named.ip(member));
            let address = format!("[cluster]\naddress = {:?}", named.address(member));
            named.configure(member, "[cluster]", &address);
            named.cluster.begin_anew(member).expect("it restarts");
        }
        named.cluster.init(0).expect("the member answers");
        named.cluster.wait_serving(0);
        for member in 1..3 {
            let add = json!({"do": "add", "address": named.address(member)});
            named.cluster.wait_for("a member to join", PATIENCE, |it| it.change(0, &add).is_ok());
        }
        named.cluster.wait_in_step();
        lead(&mut named.cluster, 0);
        named
    }

    fn ip(&self, member: usize) -> String {
        self.cluster.address_at(member).ip().to_string()
    }

    fn address(&self, member: usize) -> String {
        self.cluster.member_address(member).replace(&self.ip(member), &name(member))
    }

    fn configure(&self, member: usize, old: &str, new: &str) {
        let path = self.cluster.data(member).with_file_name("config.toml");
        fs::write(
            &path,
            fs::read_to_string(&path).expect("the test owns the path").replace(old, new),
        )
        .expect("the test owns the path");
    }

    fn answer(&self, member: usize, answer: &str) {
        fs::write(self.outage.path().join(name(member)), answer).expect("the test owns the path");
    }

    /// Puts a job through `member`. Retries, because a member on a busy machine may lose its lease.
    fn put_at(&mut self, member: usize) {
        self.cluster.wait_for("a put", PATIENCE, |it| it.try_client(member).is_ok_and(puts));
    }

    fn fail_over(&mut self, fault: fn(&mut Cluster, usize)) {
        let began = now();
        fault(&mut self.cluster, 0);
        (1..3).for_each(|member| self.put_at(member));
        eprintln!("the failover took {:?}", now() - began);
    }
}

fn name(member: usize) -> String {
    format!("member-{member}.test")
}

fn puts(mut client: Client) -> bool {
    client.put("0 0 60", b"x").is_ok_and(|reply| reply.starts_with("INSERTED "))
}

#[test]
fn a_leader_is_replaced_and_rejoins_while_all_lookups_fail() {
    let mut named = Named::start();
    (0..3).for_each(|member| named.answer(member, "fail"));
    named.fail_over(Cluster::kill);
    wait_for_log(|| named.cluster.log(1), "cannot resolve member-0.test");
    named.cluster.restart(0);
    named.put_at(0);
}

#[test]
fn a_frozen_leader_is_replaced_and_a_member_stops_while_all_lookups_hang() {
    let _alone = alone();
    let mut named = Named::start();
    (0..3).for_each(|member| named.answer(member, "hang"));
    named.fail_over(Cluster::freeze);
    named.cluster.thaw(0);
    assert_eq!(named.cluster.terminate(1).code(), Some(0));
}

#[test]
fn a_member_that_has_moved_is_found_while_its_name_is_stale() {
    let mut named = Named::start();
    named.cluster.kill(2);
    let old = named.cluster.member_address(2);
    named.configure(2, &old, &old.replace(&named.ip(2), &named.ip(3)));
    named.cluster.restart(2);
    named.put_at(2);
}

#[test]
fn a_crash_is_recognized_although_an_address_of_the_name_has_no_route() {
    let mut named = Named::start();
    fs::write(named.outage.path().join("no-ipv6-route"), "").unwrap();
    named.cluster.kill(2);
    let is_dead = |it: &mut Cluster| it.status(0).is_ok_and(|it| it.members[2].contact == "dead");
    named.cluster.wait_for("the verdict", PATIENCE, is_dead);
}

#[test]
fn an_agent_follows_members_to_new_addresses_while_their_names_are_stale() {
    let mut named = Named::start();
    let port = named.cluster.address(0).port();
    let members = [1, 2].map(|member| format!("{}:{port}", name(member))).join(",");
    let (listen, log) = (named.cluster.address_at(3), named.outage.path().join("log"));
    let mut command = Command::new(cluster_options().program);
    command.args(["agent", "--listen", &listen.to_string(), "--members", &members]);
    command.envs(named.environment.clone());
    let _agent = Process::logging(&mut command, File::create(&log).unwrap()).unwrap();
    let is_connected = |member| {
        let log = fs::read_to_string(&log).unwrap();
        let last = log.lines().rfind(|it| it.contains("connected") && it.contains(&name(member)));
        last.is_some_and(|line| line.contains("connected to a member"))
    };
    for member in [1, 2] {
        named.cluster.wait_for("both trunks", PATIENCE, |_| is_connected(1) && is_connected(2));
        named.cluster.kill(member);
        named.cluster.wait_for("the loss", PATIENCE, |_| !is_connected(member));
        for end in ['"', ':'] {
            let [old, new] =
                [member, member + 3].map(|place| format!("\"{}{end}", named.ip(place)));
            named.configure(member, &old, &new);
        }
        named.cluster.spawn(member);
        named.cluster.wait_for("the new address", PATIENCE, |_| is_connected(member));
    }
    named.cluster.wait_for("a put", PATIENCE, |_| Client::to(listen).is_ok_and(puts));
}

#[test]
fn check_fails_if_the_remaining_members_cannot_open_new_links() {
    let mut named = Named::start();
    let rule = named.outage.path().join(format!("block-{}-{}", named.cluster.pid(1), named.ip(2)));
    fs::write(&rule, "").unwrap();
    let cause = format!("member 3 at {}: No route to host", named.address(2));
    named.cluster.wait_for("the check to name the link", PATIENCE, |it| {
        let ended = run_to_end(&mut cluster_command(&it.data(0), &["check"])).unwrap();
        assert_eq!(ended.code, Some(1), "{}", ended.stdout);
        ended.stdout.contains(&format!("member 2 cannot open a new link to {cause}"))
    });
    wait_for_log(|| named.cluster.log(1), &format!("cannot reach {cause}"));
    fs::remove_file(rule).unwrap();
    named.cluster.wait_for("the check to pass", PATIENCE, |it| it.can_stop(0) == Ok(true));
}
