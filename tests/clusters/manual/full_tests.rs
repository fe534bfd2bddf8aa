//! The disk of one member is full. Clients of the others do not notice, its own get no wrong replies, and it
//! recovers by itself when there is room.

use std::time::Duration;

use super::scene::{Keepers, lead, next, under_load};
use crate::support::{
    Client, Cluster, ClusterOptions, Load, LoopDisk, Machine, PATIENCE, alone, cluster_options,
    left_out, longest_gap, wait_for_log, wait_until,
};

const DISK_BYTES: u64 = 160 << 20;
/// The member whose disk is full.
const FULL: usize = 2;
static BODY: [u8; 60_000] = [b'x'; 60_000];
/// More puts than its log has room for.
const PUTS_MAX: usize = 4000;
const AT_ONCE: usize = 8;
/// A member that lags this many entries behind cannot write its log.
const STUCK_AT_LAG: u64 = 100;
const JOBS: usize = 20;
const STALLED: &str = "the disk is full: log writes are blocked";
const GOES_ON: &str = "disk space is available: log writes resume";
/// The longest time until the member gives up its lease: a second with the full disk, two for the lease, and
/// a margin.
const STEPS_OUT_WITHIN: Duration = Duration::from_secs(8);
/// The longest pause of clients. It is less than a second on an idle machine.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// A cluster with three members, one of which has its own disk.
fn on_small_disk(what: &str) -> Option<(LoopDisk, Cluster)> {
    let disk = match LoopDisk::mount(DISK_BYTES) {
        Ok(disk) => disk,
        Err(why) => {
            left_out(&format!("{what}: {why}"));
            return None;
        }
    };
    let apart = Some((FULL, disk.path().join("data")));
    let options = ClusterOptions { apart, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("no cables are asked for");
    Some((disk, cluster))
}

/// A client with its own tube, whose jobs no other client takes.
fn apart(cluster: &Cluster, member: usize) -> Client {
    let mut client = cluster.client(member);
    client.expect("use apart", "USING apart");
    client
}

/// Whether the full member can no longer write its log: it lags far behind, or has lost the leadership.
fn is_stuck(cluster: &mut Cluster, led: usize) -> bool {
    let Some(leader) = cluster.leader_now() else { return false };
    let full = u64::try_from(FULL + 1).expect("a small number");
    let view = cluster.status(leader);
    let members = view.map(|view| view.members).unwrap_or_default();
    let lag = members.iter().find(|it| it.id == full).and_then(|it| it.lag_entries);
    leader != led || lag.is_some_and(|lag| lag > STUCK_AT_LAG)
}

/// Puts jobs through another member until the full one cannot write its log.
fn put_until_stuck(cluster: &mut Cluster, via: usize) {
    let led = cluster.leader();
    let mut client = apart(cluster, via);
    let put = [format!("put 0 0 1000 {}\r\n", BODY.len()).as_bytes(), &BODY, b"\r\n"].concat();
    for _ in 0..PUTS_MAX / AT_ONCE {
        client.send(&put.repeat(AT_ONCE)).expect("the member serves");
        for _ in 0..AT_ONCE {
            let reply = next(&mut client);
            assert!(reply.starts_with("INSERTED "), "{reply}");
        }
        if is_stuck(cluster, led) {
            return;
        }
    }
    panic!("the disk is never full");
}

/// A client of the full member. Most of its commands wait, and all replies before the end of its connection
/// must be right.
struct Patient {
    client: Client,
    wanted: Vec<String>,
}

impl Patient {
    /// Connects while the member still serves, but refuses puts because its disk is full.
    fn connect(cluster: &mut Cluster) -> Self {
        let mut client = apart(cluster, FULL);
        cluster.wait_for("puts to be refused", STEPS_OUT_WITHIN, |_| {
            client.put("0 0 1000", b"x").expect("a put is answered") == "OUT_OF_MEMORY"
        });
        Self { client, wanted: Vec::new() }
    }

    /// Reads jobs that were put at another member a moment ago.
    fn ask(&mut self, cluster: &Cluster) {
        let mut other = apart(cluster, 1);
        for _ in 0..JOBS {
            let put = other.put("0 0 1000", b"y").expect("a put is answered");
            let id = put.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("put: {put}"));
            let commands = format!("peek {id}\r\nreserve-job {id}\r\ndelete {id}\r\npeek {id}\r\n");
            if self.client.send(commands.as_bytes()).is_err() {
                return;
            }
            let [found, reserved] = ["FOUND", "RESERVED"].map(|word| format!("{word} {id} 1\r\ny"));
            let rest = ["DELETED", "NOT_FOUND"].map(str::to_owned);
            self.wanted.extend([found, reserved].into_iter().chain(rest));
        }
    }

    fn expect_end(mut self) {
        let mut wanted = self.wanted.into_iter();
        while let Some(reply) = self.client.reply(STEPS_OUT_WITHIN) {
            assert_eq!(
                String::from_utf8_lossy(&reply).trim_end(),
                wanted.next().unwrap_or_default()
            );
        }
        assert!(self.client.is_closed_within(Duration::ZERO), "it is still served");
    }
}

/// Checks that the member has recovered, and accepts jobs.
fn expect_recovery(cluster: &mut Cluster) {
    cluster.wait_in_step();
    cluster.wait_serving(FULL);
    let mut client = apart(cluster, FULL);
    cluster.wait_for("puts to be taken again", PATIENCE, |_| {
        let put = client.put("0 0 1000", b"z").expect("a put is answered");
        put.starts_with("INSERTED ")
    });
}

#[test]
#[ignore = "release: long"]
fn clients_do_not_notice_a_follower_with_a_full_disk_and_it_recovers() {
    let _alone = alone();
    let Some((disk, mut cluster)) = on_small_disk("a follower with a full disk") else { return };
    lead(&mut cluster, 0);
    let keepers = Keepers::at(&cluster, &[0, 1]);
    let load = Load::on(cluster.addresses_without(FULL));
    under_load(&mut cluster, &load, |cluster, traffic| {
        disk.fill().expect("the disk is ours");
        let mut patient = Patient::connect(cluster);
        put_until_stuck(cluster, 1);
        patient.ask(cluster);
        let flows = traffic.wait_for_writes(500, PATIENCE);
        flows.unwrap_or_else(|why| panic!("it is full: {why}"));
        patient.expect_end();
        cluster.wait_for("its port to be closed", STEPS_OUT_WITHIN, |it| it.refuses(FULL));
        disk.drain().expect("the disk is ours");
        expect_recovery(cluster);
        for line in [STALLED, GOES_ON] {
            wait_for_log(|| cluster.log(FULL), line);
        }
    });
    keepers.check(&cluster, FULL);
}

#[test]
#[ignore = "release: long"]
fn a_follower_that_restarts_on_a_full_disk_comes_back_when_there_is_room() {
    let _alone = alone();
    let what = "a follower that restarts on a full disk";
    let Some((disk, mut cluster)) = on_small_disk(what) else { return };
    lead(&mut cluster, 0);
    let keepers = Keepers::at(&cluster, &[0, 1]);
    let load = Load::on(cluster.addresses_without(FULL));
    under_load(&mut cluster, &load, |cluster, traffic| {
        disk.fill().expect("the disk is ours");
        put_until_stuck(cluster, 1);
        cluster.kill(FULL);
        cluster.spawn(FULL);
        let flows = traffic.wait_for_writes(500, PATIENCE);
        flows.unwrap_or_else(|why| panic!("it is full: {why}"));
        assert!(cluster.is_running(FULL), "{}", cluster.logs());
        disk.drain().expect("the disk is ours");
        expect_recovery(cluster);
    });
    keepers.check(&cluster, FULL);
}

#[test]
#[ignore = "release: long"]
fn a_leader_with_a_full_disk_hands_over() {
    let _alone = alone();
    let Some((disk, mut cluster)) = on_small_disk("a leader with a full disk") else { return };
    lead(&mut cluster, FULL);
    let keepers = Keepers::at(&cluster, &[0, 1]);
    let load = Load::on(cluster.addresses_without(FULL));
    let mut moments = Vec::new();
    let history = under_load(&mut cluster, &load, |cluster, traffic| {
        disk.fill().expect("the disk is ours");
        moments.push(traffic.now());
        put_until_stuck(cluster, 1);
        cluster.wait_for("another leader", PATIENCE, |it| {
            it.leader_now().is_some_and(|leader| leader != FULL)
        });
        let flows = traffic.wait_for_writes(500, PATIENCE);
        flows.unwrap_or_else(|why| panic!("it is full: {why}"));
        moments.push(traffic.now());
        disk.drain().expect("the disk is ours");
        expect_recovery(cluster);
    });
    let gap = longest_gap(&history, moments[0], moments[1]);
    assert!(gap < PAUSE_MAX, "{gap:?}");
    keepers.check(&cluster, FULL);
}

#[test]
#[ignore = "release: long"]
fn a_member_with_space_does_not_fill_the_disks_of_its_quorum() {
    let _alone = alone();
    fill_and_drain(false);
    fill_and_drain(true);
}

/// Two followers have small disks. One that is frozen reports no shortage, but cannot take the other's place.
fn fill_and_drain(is_one_frozen: bool) {
    let disks: Vec<_> = match (0..2).map(|_| LoopDisk::mount(DISK_BYTES)).collect() {
        Ok(disks) => disks,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let (first, _server) = Machine::created("--memory 96M");
    let others = Vec::from_iter(disks.iter().map(|disk| {
        let host = Machine::new();
        std::os::unix::fs::symlink(disk.path(), host.path("beanpole")).expect("it is ours");
        (host.join(&first, "--memory 96M"), host)
    }));
    if is_one_frozen {
        others[1].0.signal(rustix::process::Signal::STOP).expect("it runs");
        wait_until("it is missed", PATIENCE, || {
            first.output("cluster status").contains("cannot reach")
        });
    }
    let mut client = Client::unix(&first.data().join("client.sock")).expect("it listens");
    let (mut jobs, mut refusals, mut status) = (0, 0, String::new());
    // Checkpoints free some space after the first refusals. So this goes on until all puts have been refused for five
    // seconds, and reads the status in the middle of that time.
    while refusals < 100 {
        match client.put("0 0 1000", &BODY).expect("the quorum lasts").as_str() {
            "OUT_OF_MEMORY" => {
                refusals += 1;
                if refusals == 50 {
                    status = first.output("cluster status");
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            reply => {
                (jobs, refusals) = (jobs + 1, 0);
                assert_eq!(reply, format!("INSERTED {jobs}"));
            }
        }
    }
    assert!(jobs > 500, "only {jobs} jobs fit");
    assert!(status.contains("is full, so it refuses puts"), "{status}");
    (1..=jobs).for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
    wait_until("puts are accepted again", PATIENCE, || {
        client.put("0 0 1000", &BODY).expect("it serves").starts_with("INSERTED")
    });
}

#[test]
#[ignore = "release: long"]
fn a_member_may_not_stop_while_puts_need_its_disk_space() {
    let _alone = alone();
    let disk = match LoopDisk::mount(DISK_BYTES) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let ((first, _first), second, full) = (Machine::created(""), Machine::new(), Machine::new());
    std::os::unix::fs::symlink(disk.path(), full.path("beanpole")).expect("it is ours");
    let _others = [second.join(&first, ""), full.join(&first, "")];
    let may_stop = |host: &Machine| host.run("cluster check").code == Some(0);
    wait_until("any member may stop", PATIENCE, || may_stop(&second));
    disk.fill().unwrap();
    wait_for_log(|| second.run("cluster check").stdout, "the disk of member 3 is full");
    assert!(!may_stop(&second) && may_stop(&full));
    disk.drain().unwrap();
    wait_until("it may stop again", PATIENCE, || may_stop(&second));
}

#[test]
#[ignore = "release: long"]
fn a_returning_member_needs_no_space_for_jobs_that_are_finished() {
    let _alone = alone();
    let disk = match LoopDisk::mount(DISK_BYTES / 2) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let ((first, _first), second) = (Machine::created("--memory 96M"), Machine::new());
    let (small, _second) = (Machine::new(), second.join(&first, "--memory 96M"));
    std::os::unix::fs::symlink(disk.path(), small.path("beanpole")).expect("it is ours");
    small.join(&first, "--memory 96M").kill();
    let mut client = Client::unix(&first.data().join("client.sock")).expect("it listens");
    let jobs = DISK_BYTES / 2 / BODY.len() as u64;
    for id in 1..=jobs {
        assert_eq!(client.put("0 0 1000", &BODY).unwrap(), format!("INSERTED {id}"));
    }
    // The second checkpoint purges the log, so the returning member needs a snapshot.
    for host in [&first, &second, &first, &second] {
        client.expect("pause-tube default 0", "PAUSED");
        let backup = host.command("backup --to -").stdout(std::process::Stdio::null()).status();
        assert!(backup.unwrap().success());
    }
    (1..=jobs).for_each(|id| client.expect(&format!("delete {id}"), "DELETED"));
    let _server = small.serve("--config beanpole/member/config.toml", "ready, listening");
}
