//! Tests what the documentation says about the demo.

use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::running::{Demo, Member, runs};
use crate::monitoring::console::Visitor;
use crate::support::{Client, PATIENCE, base_ports, now, take_ports, wait_for_log};

#[test]
fn three_members_are_one_queue_and_end_with_the_demo() {
    let mut demo = Demo::start();
    demo.wait_for_leader(None);
    let list = std::fs::read_to_string(demo.list_path()).expect("it is there");
    let list: serde_json::Value = serde_json::from_str(&list).expect("it is JSON");
    for key in ["client_address", "member_address", "config", "data_dir", "log"] {
        assert!(list[0][key].is_string(), "programs read {key}: {list}");
    }
    let [first, second, third] = three(&demo);
    let mut producer = Demo::connect(&first);
    assert_eq!(producer.put("0 0 60", b"x").expect("it answers"), "INSERTED 1");
    let mut worker = Demo::connect(&second);
    assert!(worker.ask("reserve").expect("it answers").starts_with("RESERVED 1 1"));
    let mut other = Demo::connect(&third);
    assert_eq!(other.ask("delete 1").expect("it answers"), "NOT_FOUND");
    assert_eq!(worker.ask("delete 1").expect("it answers"), "DELETED");

    assert_eq!(demo.end().code(), Some(0), "{}", demo.output());
    assert!(!demo.list_path().exists());
    assert!([first, second, third].iter().all(|member| !runs(member.pid)));
}

#[test]
fn the_number_of_jobs_and_a_killed_leader_are_reported() {
    let mut demo = Demo::start();
    let leader = demo.wait_for_leader(None);
    let members = three(&demo);
    let [rest, _] = members.iter().filter(|m| m.id != leader).collect::<Vec<_>>()[..] else {
        panic!("{members:?}")
    };
    let mut client = Demo::connect(rest);
    assert_eq!(client.put("0 0 60", b"x").expect("it answers"), "INSERTED 1");
    demo.wait_for_words("jobs: 1");

    let killed = members.iter().find(|member| member.id == leader).expect("it is one of them");
    let pid = Pid::from_raw(killed.pid).expect("it is not 0");
    kill_process(pid, Signal::KILL).expect("it runs");
    demo.wait_for_words(&format!("member {leader} has exited (signal: 9 (SIGKILL))"));
    let new = demo.wait_for_leader(Some(leader));
    assert_ne!(new, leader);
    assert_eq!(client.put("0 0 60", b"x").expect("it answers"), "INSERTED 2");
    assert!(!runs(killed.pid), "nobody starts it again");
}

#[test]
fn a_second_demo_in_the_same_directory_goes_on() {
    let mut demo = Demo::start();
    demo.wait_for_leader(None);
    let before = three(&demo);
    let mut client = Demo::connect(&before[0]);
    assert_eq!(client.put("0 0 60", b"kept").expect("it answers"), "INSERTED 1");
    let mut demo = demo.again();
    demo.wait_for_leader(None);
    let after = three(&demo);
    assert_eq!(after.each_ref().map(|m| (m.id, m.port)), before.each_ref().map(|m| (m.id, m.port)));
    let mut client = Demo::connect(&after[2]);
    assert!(client.ask("peek 1").expect("it answers").starts_with("FOUND 1 4"));
}

#[test]
fn members_end_with_a_demo_that_is_killed() {
    let mut demo = Demo::start();
    let members = three(&demo);
    let agent = demo.number("agent:", "pid ");
    demo.signal(Signal::KILL);
    demo.wait_for_end();
    let deadline = now() + PATIENCE;
    while runs(agent) || members.iter().any(|member| runs(member.pid)) {
        assert!(now() < deadline, "members outlive the demo: {members:?}");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn cluster_commands_work_at_every_member() {
    let mut demo = Demo::start();
    let leader = demo.wait_for_leader(None);
    let members = three(&demo);
    for member in &members {
        let (code, text) = Demo::cluster(&member.config, "status --json");
        assert_eq!(code, Some(0), "{text}");
        let status: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
        assert_eq!(status["this_member"], member.id);
        assert_eq!(status["leader"], leader);
        assert_eq!(status["members"].as_array().map(Vec::len), Some(3), "{text}");
        // A member can be stopped as soon as it has heard the others.
        let deadline = now() + PATIENCE;
        loop {
            let (code, text) = Demo::cluster(&member.config, "check");
            if code == Some(0) {
                break;
            }
            assert!(code == Some(1) && now() < deadline, "{code:?}: {text}");
            thread::sleep(Duration::from_millis(20));
        }
    }
    let to = members.iter().find(|member| member.id != leader).expect("there are three").id;
    let (code, text) = Demo::cluster(&members[0].config, &format!("transfer {to}"));
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(demo.wait_for_leader(Some(leader)), to);
    let (code, text) = Demo::cluster(&members[0].config, "remove 99");
    assert_eq!(code, Some(1), "{text}");
    assert!(text.starts_with("refused: "), "{text}");
}

#[test]
fn commands_that_are_printed_work_when_they_are_copied() {
    let mut demo = Demo::start();
    demo.wait_for_leader(None);
    let killed = three(&demo)[0].clone();
    kill_process(Pid::from_raw(killed.pid).expect("it is not 0"), Signal::KILL).expect("it runs");
    demo.wait_for_words(&format!("member {} has exited", killed.id));
    let output = demo.output();
    let printed =
        |end: &str| output.lines().find(|line| line.ends_with(end)).expect("it is printed");
    // The commands must also work in another directory.
    let copied = |line: &str| {
        let mut command = Command::new("sh");
        command.arg("-c").arg(line).current_dir("/").env_remove("BEANPOLE_DATA_DIR");
        command
    };
    let bench = printed("lost jobs").replace("--seconds 30", "--seconds 1");
    let bench = copied(&bench).output().expect("there is a shell");
    assert!(bench.status.success(), "{bench:?}");
    let start = format!("exec {}", printed("again").trim_start());
    let mut member = copied(&start).stderr(Stdio::null()).spawn().expect("there is a shell");
    let deadline = now() + PATIENCE;
    let status = loop {
        let asked = copied(printed("the cluster status")).output().expect("there is a shell");
        if asked.status.success() || now() > deadline {
            break asked;
        }
        thread::sleep(Duration::from_millis(20));
    };
    member.kill().expect("it runs");
    member.wait().expect("a child can be waited for");
    let shown = String::from_utf8_lossy(&status.stdout);
    assert!(shown.contains(&format!("member {}: ", killed.id)), "{shown}{status:?}");
}

#[test]
fn the_agent_and_the_console_are_at_the_printed_addresses() {
    let mut demo = Demo::start();
    let mut client = Client::tcp(demo.number("agent:", "127.0.0.1:")).expect("the agent accepts");
    assert_eq!(client.ask("use through-agent").expect("it answers"), "USING through-agent");
    assert_eq!(client.put("0 0 60", b"x").expect("it answers"), "INSERTED 1");
    let visitor = Visitor::by_link(&demo.output());
    wait_for_log(|| visitor.get("/tubes").body, "through-agent");
    let agent = demo.number("agent:", "pid ");
    assert_eq!(demo.end().code(), Some(0), "{}", demo.output());
    assert!(!runs(agent));
}

#[test]
fn busy_ports_of_the_agent_and_the_console_are_only_warnings() {
    let bind = |port: u16| TcpListener::bind(("127.0.0.1", port)).ok();
    let occupy = |port: u16| {
        take_ports(&[0, 1, 2, 3, 80].map(|offset| port + offset)).then_some(())?;
        Some((port, [bind(port + 3)?, bind(port + 80)?]))
    };
    let (port, _busy) = base_ports().find_map(occupy).expect("ports are free");
    let mut demo = Demo::start_in(tempfile::tempdir().expect("a directory can be made"), port);
    demo.wait_for_words(&format!("warning: the demo runs without an agent: port {}", port + 3));
    demo.wait_for_words(&format!("warning: the demo runs without the console: port {}", port + 80));
    assert_eq!(
        Demo::connect(&demo.members[0]).put("0 0 60", b"x").expect("it answers"),
        "INSERTED 1"
    );
}

fn three(demo: &Demo) -> [Member; 3] {
    demo.members.clone().try_into().expect("there are three")
}
