//! The records of deleted jobs, and the graphs that members keep.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::scene::Member;
use crate::support::{
    Client, LoopDisk, Machine, PATIENCE, Server, ServerOptions, Target, left_out, wait_until,
};

const LARAVEL: &[u8] = br#"{"uuid":"1","displayName":"App\\Jobs\\SendMail","data":"confidential"}"#;

const OUTAGE: std::time::Duration = std::time::Duration::from_secs(5);

/// Puts and finishes jobs in `default`.
fn work(client: &mut Client, jobs: usize) {
    client.send(b"put 0 0 60 1\r\nx\r\n".repeat(jobs).as_slice()).expect("it is served");
    let ids = Vec::from_iter((0..jobs).map(|_| client.reply_line().expect("it is served")));
    let deletes: String =
        ids.iter().map(|it| it.trim().replace("INSERTED", "delete") + "\r\n").collect();
    client.send(deletes.as_bytes()).expect("it is served");
    (0..jobs)
        .for_each(|_| assert_eq!(client.reply_line().expect("it is served").trim(), "DELETED"));
}

fn ids(page: &Value) -> Vec<u64> {
    page["jobs"]
        .as_array()
        .expect("a list")
        .iter()
        .rev()
        .filter_map(|job| job["id"].as_u64())
        .collect()
}

#[track_caller]
fn expect_gone(machine: &Machine, job: &str, texts: &[&str]) {
    let ended = machine.run(&format!("tube job {job}"));
    assert!(ended.code == Some(1) && texts.iter().all(|it| ended.stdout.contains(it)), "{ended:?}");
}

fn stop(server: &mut Server) {
    server.signal(Signal::TERM).expect("it is running");
    assert!(server.wait_for_end(PATIENCE).is_some_and(|it| it.success()), "{}", server.log());
}

/// A single server in the machine's directory `data`.
fn single(machine: &Machine, flags: &str) -> Server {
    let flags =
        flags.split(' ').chain(["-s1M", "--checkpoint-ops-max=1000"]).map(str::to_owned).collect();
    Server::start(
        Target::Beanpole,
        ServerOptions { flags, data: Some(machine.path("data")), ..Default::default() },
    )
}

fn wait_for_checkpoint(machine: &Machine, dir: &str) {
    wait_until("there is a checkpoint", PATIENCE, || {
        machine.json(&format!("cluster history -b {dir}"))["checkpoints"].get(0).is_some()
    });
}

#[test]
fn a_record_says_who_deleted_a_job_also_after_a_failover() {
    let mut first = Member::first("");
    let _others = [first.invite(""), first.invite("")];
    let (agent, ann) = (first.agent("app"), first.machine.log_in("--admin ann"));
    let bob = first.machine.log_in("--admin bob --allow look=default");
    let mut worker = agent.connect();
    worker.put("0 1 60", LARAVEL).expect("it is served");
    for (command, reply) in [
        ("reserve", "RESERVED 1"),
        ("release 1 0 0", "RELEASED"),
        ("reserve", "RESERVED 1"),
        ("delete 1", "DELETED"),
    ] {
        worker.expect_prefix(command, reply);
    }
    ann.output("tube set payroll expire=1s");
    ann.output("tube put payroll text");
    wait_until("it has expired", PATIENCE, || ann.output("tube job 2").contains("buried"));
    ann.output("tube move payroll --to trash.payroll --yes");
    assert!(ann.run("tube job 2").stderr.contains("by operator ann"));
    first.machine.output("tube clear trash.payroll --yes");
    first.server.kill();
    work(&mut worker, 1);

    expect_gone(
        &ann,
        "1",
        &[
            "there is no job 1\n",
            "by app at 127.0.0.1:",
            "at its second attempt",
            r"App\Jobs\SendMail",
        ],
    );
    expect_gone(
        &ann,
        "2",
        &[
            "to the trash",
            "from the trash",
            "by operator ann",
            "It was buried",
            "job expired",
            "payroll",
        ],
    );
    wait_until("a quorum confirms it", PATIENCE, || {
        ann.run("tube job 4").stdout.contains("never issued")
    });
    expect_gone(&bob, "2", &["no record of job 2", "tubes that you may see"]);
    let json = r#"{"reply":"refused","reason":"there is no job 1","finished":{"#;
    expect_gone(&ann, "1 --json", &[json]);
    assert_eq!(ann.run("tube job 1 --raw").stdout.lines().count(), 1);
    let all = ann.json("tube finished");
    assert!(
        all["jobs"][3]["waited_ms"].as_u64() >= Some(1000)
            && !all.to_string().contains("confidential"),
        "{all}"
    );
    for (options, expected) in [
        ("--newer-than 1h", &[1, 2, 2, 3][..]),
        ("pay*", &[2]),
        ("--class sendmail", &[1]),
        ("--worker app", &[1, 3]),
        ("--older-than 1h", &[]),
    ] {
        assert_eq!(ids(&ann.json(&format!("tube finished {options}"))), expected, "{options}");
    }
    assert_eq!(ann.run("tube finished --newer-than 1m --older-than 1h").code, Some(1));
    assert_eq!(ids(&bob.json("tube finished")), [1, 3]);
}

#[test]
fn a_member_that_has_crashed_gets_records_and_graphs_from_the_others() {
    let machine = Machine::with_variables(&[("BEANPOLE_CHECKPOINT_OPS_MAX", "1000")]);
    let mut first = Member { server: machine.create(""), machine };
    let (mut others, agent) = ([first.invite(""), first.invite("")], first.agent("app"));
    let series = |member: &Member| member.ask(&json!({"do": "series", "span": "hour"}));
    work(&mut agent.connect(), 1200);
    wait_for_checkpoint(&first.machine, "beanpole/member");
    wait_until("there is a graph", PATIENCE, || series(&others[1])["points"].get(1).is_some());
    let before = series(&others[1])["points"][0]["at_ms"].as_u64();
    first.server.kill();
    work(&mut agent.connect(), 1);
    wait_until("the failover is marked", PATIENCE, || series(&others[0])["marks"].get(3).is_some());
    first.restart();

    let page = first.machine.json("tube finished --limit 2000");
    assert_eq!((ids(&page), &page["gaps"]), ((1..=1201).collect(), &json!([])));
    wait_until("it has the earlier points", PATIENCE, || {
        series(&first)["points"][0]["at_ms"]
            .as_u64()
            .is_some_and(|at| Some(at / 10_000) <= before.map(|it| it / 10_000))
    });
    let overview = first.console("ann").log_in().get("/").body;
    for text in ["Member 1 started", "became the leader"] {
        assert!(overview.contains(text) && !overview.contains("No data yet"), "{overview}");
    }

    others.iter_mut().for_each(|member| member.server.kill());
    expect_gone(
        &first.machine,
        "1",
        &["no record of job 1", "The records go back to 20", "Member 2 may have more"],
    );
    expect_gone(&first.machine, "9999", &["no record of job 9999", "No quorum"]);
}

#[test]
fn times_include_an_outage_and_exclude_only_a_delay_that_has_passed() {
    let mut first = Member::first("");
    let (second, mut third) = (first.invite(""), first.invite(""));
    for line in [
        "put early x --delay 1h",
        "kick early --state delayed --yes",
        "put late x",
        "clear early --yes",
    ] {
        second.machine.output(&format!("tube {line}"));
    }
    let job = |member: &Member, tube| {
        member.machine.json(&format!("tube finished {tube}"))["jobs"][0].clone()
    };
    let early = job(&second, "early");
    assert!(early["waited_ms"].as_u64() > Some(0), "{early}");
    [&mut first, &mut third].into_iter().for_each(|member| member.server.kill());
    std::thread::sleep(OUTAGE);
    first.restart();
    second.machine.output("tube clear late --yes");
    for member in [&first, &second] {
        let (replayed, late) = (job(member, "early"), job(member, "late"));
        let [before, after] =
            [&early, &replayed].map(|it| it["deleted_at"]["unix"].as_u64().expect("a time"));
        assert!(
            before.abs_diff(after) <= 2 && late["waited_ms"].as_u64() >= Some(4000),
            "{early} {replayed} {late}"
        );
    }
}

#[test]
fn the_records_of_a_restored_cluster_begin_at_the_restore() {
    let mut first = Member::first("");
    let key = first.machine.output("cluster recovery-key");
    first.machine.output("tube put mail x");
    first.machine.output("backup --to backup");
    let now = || first.machine.json("tube finished")["now"].as_u64().expect("a time");
    let later = now() + 2;
    wait_until("the backup has aged", PATIENCE, || now() > later);
    first.server.kill();
    let page = Member::restore(Machine::new(), &first.machine.path("backup"), &key)
        .machine
        .json("tube finished");
    assert!(page["gaps"][0]["until"]["unix"].as_u64() >= Some(later), "{page}");
}

#[test]
fn a_shutdown_saves_the_records_and_damage_costs_no_job() {
    let machine = Machine::new();
    let mut server = single(&machine, "--memory=96M");
    let list = || machine.json("tube finished --limit 9999 -b data");
    work(&mut server.connect(), 1200);
    wait_for_checkpoint(&machine, "data");
    server.connect().expect("put 0 0 60 1\r\nx", "INSERTED 1201");
    stop(&mut server);
    server.restart();
    assert_eq!((ids(&list()), &list()["gaps"]), ((1..=1200).collect(), &json!([])));
    // A checkpoint before the crash can open a gap after the saved records.
    for end in [Server::kill, stop] {
        end(&mut server);
        server.restart();
        assert_eq!(ids(&list()), Vec::from_iter(1..=1200));
    }
    let saved = fs::read(machine.path("data/history")).expect("it was saved");
    for damaged in [&saved[..saved.len() / 2], &saved[1..], &[0; 4096], &[]] {
        server.kill();
        fs::write(machine.path("data/history"), damaged).expect("it is ours");
        server.restart();
        server.connect().expect_prefix("peek 1201", "FOUND");
        assert_eq!(list()["gaps"][0].get("from"), Some(&Value::Null));
    }
}

#[test]
fn records_that_are_ahead_of_the_log_are_dropped() {
    let machine = Machine::new();
    let mut server = single(&machine, "-F");
    server.connect().expect("put 0 0 60 1\r\nx", "INSERTED 1");
    stop(&mut server);
    let copy = |from, to| {
        assert!(
            machine
                .program("cp".as_ref())
                .args(["-aT", from, to])
                .status()
                .is_ok_and(|it| it.success())
        )
    };
    copy("data", "earlier");
    server.restart();
    server.connect().expect("delete 1", "DELETED");
    stop(&mut server);
    copy("data/history", "earlier/history");
    fs::remove_dir_all(machine.path("data")).expect("it is ours");
    copy("earlier", "data");
    for _ in 0..3 {
        server.restart();
        server.connect().expect_prefix("reserve", "RESERVED 1");
        assert_eq!(machine.json("tube finished -b data")["jobs"], json!([]));
        server.kill();
    }
}

#[test]
fn recording_can_be_turned_off_and_a_wrong_size_is_refused() {
    let machine = Machine::new();
    let mut server = single(&machine, "--finished-memory=0");
    work(&mut server.connect(), 1);
    expect_gone(&machine, "1 -b data", &["finished_memory is 0"]);
    for size in ["2", "13M"] {
        let ended = machine.run(&format!("--check-config --memory 96M --finished-memory {size}"));
        assert!(ended.code != Some(0) && ended.stderr.contains("from 256K to 12M"), "{ended:?}");
    }
    let new = Machine::new();
    let ended = new.run(&format!(
        "cluster create --address 127.0.0.1 --port {} --memory 96M --finished-memory 13M",
        new.port
    ));
    assert!(ended.stderr.contains("from 256K to 12M"), "{ended:?}");
    assert!(!new.path("beanpole/member/config.toml").exists());
}

#[test]
#[ignore = "release: long"]
fn a_full_disk_or_a_power_loss_costs_no_job() {
    let power_loss = |disk: &LoopDisk| disk.shut_down().and_then(|()| disk.mount_again());
    let disk = match LoopDisk::mount(256 << 20).and_then(|disk| power_loss(&disk).map(|()| disk)) {
        Ok(disk) => disk,
        Err(why) => {
            return left_out(&format!("finished jobs with the file system going down: {why}"));
        }
    };
    let machine = Machine::new();
    fs::create_dir(disk.path().join("data")).expect("it is writable");
    std::os::unix::fs::symlink(disk.path().join("data"), machine.path("data"))
        .expect("it is writable");
    let mut server = single(&machine, "--memory=96M");
    work(&mut server.connect(), 10);
    stop(&mut server);
    power_loss(&disk).expect("it has worked before");
    server.restart();
    work(&mut server.connect(), 10);
    disk.shut_down().expect("it has worked before");
    server.kill();
    disk.mount_again().expect("it has worked before");
    server.restart();
    server.connect().expect("put 0 0 60 1\r\nx", "INSERTED 21");
    disk.fill().expect("it is mounted");
    stop(&mut server);
    assert!(server.log().contains("cannot save the finished jobs"), "{}", server.log());
    server.restart();
    server.connect().expect_prefix("peek 21", "FOUND");
    assert_eq!(ids(&machine.json("tube finished -b data")), Vec::from_iter(1..=20));
}
