//! A cluster outlives its first machines and its first certificates, while PHP clients work through an agent.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Duration;

use beanpole_testbed::Hosts;

use super::scene::{AGENT, AGENT_READY, CREATED, JOINED, PhpLoad, printed_token};
use crate::support::{Machine, Process, free_port, left_out, now};

const NAMES: [&str; 8] =
    ["queue-1", "queue-2", "queue-3", "queue-4", "queue-5", "queue-6", "app-1", "ops"];

/// A machine in its own network namespace, which finds the others by name.
fn machine_in(hosts: &Hosts, index: u8) -> Machine {
    let mut machine = Machine::new();
    let line = |(index, name)| format!("{} {name}\n", hosts.address(index));
    let names: String = (0..).zip(NAMES).map(line).collect();
    fs::write(machine.path("hosts"), names).expect("the directory is writable");
    // The mount must not be visible outside this process.
    let mut shell = hosts.command(index, Path::new("unshare"));
    shell.args(["--mount", "--propagation", "private", "sh"]);
    shell
        .args(["-c", r#"mount -n --bind "$0" /etc/hosts && exec "$@""#])
        .arg(machine.path("hosts"));
    let words = [shell.get_program()].into_iter().chain(shell.get_args());
    machine.wrapper = words.map(OsString::from).collect();
    machine
}

#[test]
#[ignore = "release: long"]
fn four_commands_make_a_cluster_whose_members_can_all_be_replaced_under_load() {
    if !PhpLoad::is_installed() {
        return left_out("a secure cluster with PHP clients: pheanstalk is not installed");
    }
    let hosts = match Hosts::new(8) {
        Ok(hosts) => hosts,
        Err(why) => return left_out(&format!("members that are cut off from each other: {why}")),
    };
    let [queues @ .., app, ops] = [0, 1, 2, 3, 4, 5, 6, 7].map(|index| machine_in(&hosts, index));
    let join = |index: usize, options: &str| {
        queues[index]
            .start(&format!("join {options} --address {} --foreground", NAMES[index]), JOINED)
    };
    let first = queues[0].start("cluster create --address queue-1 --foreground", CREATED);
    let token = queues[0].invite("--uses 2");
    let mut servers = vec![first, join(1, &token), join(2, &token)];
    let line = format!("agent --join {} --foreground", queues[1].invite(AGENT));
    let mut agent = app.start(&line, AGENT_READY);
    ops.output(&format!("login {}", queues[2].invite("--admin ops")));
    let load = PhpLoad::start(&app, 11300);
    load.progress();

    let ids = queues[..3].iter().map(|it| it.json("cluster status")["this_member"].to_string());
    for (index, id) in ids.collect::<Vec<_>>().into_iter().enumerate() {
        servers[index].kill();
        fs::remove_dir_all(queues[index].data()).unwrap();
        load.progress();
        servers.push(join(index + 3, &format!("{} --replace {id}", ops.invite(""))));
        load.progress();
    }

    let status = ops.json("cluster status");
    let addresses =
        status["members"].as_array().unwrap().iter().map(|it| it["address"].as_str().unwrap());
    assert_eq!(Vec::from_iter(addresses), ["queue-4:11390", "queue-5:11390", "queue-6:11390"]);
    load.finish();
    assert_eq!(agent.ended(), None);
    let secret = token.split(['-', '@']).nth(4).unwrap();
    assert!(queues.iter().all(|it| !it.log().contains(secret)));

    // The agent remembers members that its join token did not name.
    agent.kill();
    let _agent = app.start("agent", AGENT_READY);
    let load = PhpLoad::start(&app, 11300);
    load.progress();
    load.finish();
}

#[test]
#[ignore = "release: long"]
fn certificates_of_one_minute_renew_under_load_and_across_failovers() {
    if !PhpLoad::is_installed() {
        return left_out("a secure cluster with PHP clients: pheanstalk is not installed");
    }
    let (first, server) = Machine::created("--certificate-life 1m");
    let token = printed_token(&first);
    let (members, app, ops) =
        ([first, Machine::new(), Machine::new()], Machine::new(), Machine::new());
    let join = |it: &Machine| it.start(&it.on_loopback(&format!("join {token}")), JOINED);
    let mut servers: [Process; 3] = [server, join(&members[1]), join(&members[2])];
    let (port, token) = (free_port(), members[1].invite(AGENT));
    let line = format!("agent --join {token} --foreground --listen 127.0.0.1:{port}");
    let _agent = app.start(&line, AGENT_READY);
    ops.output(&format!("login {}", members[2].invite("--admin ops")));
    let ids = members.each_ref().map(|it| it.json("cluster status")["this_member"].clone());
    let files = members.iter().map(|it| it.data().join("credentials/member.pem"));
    let files: Vec<_> = files.chain([app.path("beanpole/agent/client.pem")]).collect();
    let read = || files.iter().map(|it| fs::read(it).unwrap()).collect::<Vec<_>>();
    let (issued, load, expiry) =
        (read(), PhpLoad::start(&app, port), now() + Duration::from_secs(62));

    // The last failover opens links after all first certificates have expired.
    let mut is_last = false;
    while !is_last {
        let pause = now() + Duration::from_secs(12);
        while now() < pause.min(expiry) {
            load.progress();
        }
        is_last = now() >= expiry;
        let leader = members[0].json("cluster status")["leader"].clone();
        let leader = ids.iter().position(|id| *id == leader).unwrap_or_default();
        servers[leader].kill();
        load.progress();
        let line = format!("--config {}", members[leader].data().join("config.toml").display());
        servers[leader] = members[leader].start(&line, "listening");
    }

    load.progress();
    load.finish();
    assert!(read().iter().zip(&issued).all(|(now, first)| now != first));
    // An operator's certificate has expired unused.
    assert_eq!(ops.json("cluster status")["members"].as_array().unwrap().len(), 3);
}
