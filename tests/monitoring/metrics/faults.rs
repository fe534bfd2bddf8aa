//! Faults of real servers, each with the alerts that it must raise.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use rustix::process::Signal;
use serde_json::json;

use super::port;
use crate::support::{
    Certificates, Client, Cluster, ClusterOptions, PATIENCE, Server, ServerOptions, Target,
    cluster_command, cluster_options, left_out, run_to_end,
};

/// The size of a disk that can be full, bytes.
const DISK_BYTES: u64 = 256 << 20;
/// The body of each job that fills the memory, bytes.
const LARGE: usize = 60_000;
/// More changes of leader than a healthy cluster has.
const CHANGES: usize = 5;

/// A fault of a server or cluster of its own.
pub(super) struct Fault {
    /// What happens.
    pub(super) name: &'static str,
    /// The alerts that it must raise.
    pub(super) alerts: &'static [&'static str],
    /// The ports for metrics.
    pub(super) targets: Vec<SocketAddr>,
    pub(super) act: Box<dyn FnMut(Step) + Send>,
}

/// What a fault has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Begin,
    /// Clients go on. This is repeated until the fault is healed.
    GoOn,
    Heal,
}

/// All faults that this machine can have.
pub(super) fn all() -> Vec<Fault> {
    let faults = [
        killed(),
        frozen(),
        cut_off(),
        led_by_many(),
        with_hung_disk(),
        with_full_disk(),
        without_memory(),
        with_old_certificate(),
        with_old_backup(),
        without_workers(),
        with_other_workers(),
        with_hanging_workers(),
        with_buried_jobs(),
        with_many_tubes(),
    ];
    faults.into_iter().flatten().collect()
}

/// A fault of this cluster.
fn of(
    mut cluster: Cluster,
    name: &'static str,
    alerts: &'static [&'static str],
    mut act: impl FnMut(&mut Cluster, Step) + Send + 'static,
) -> Option<Fault> {
    let targets = (0..cluster.member_count()).map(|member| cluster.metrics_address(member));
    let targets = targets.collect();
    Some(Fault { name, alerts, targets, act: Box::new(move |step| act(&mut cluster, step)) })
}

/// Starts this many members.
fn cluster(members: u8) -> Cluster {
    let options = ClusterOptions { members, has_metrics: true, ..cluster_options() };
    Cluster::start_with(options).expect("nothing special is asked for")
}

/// What this machine has for a fault, if it has it.
fn needed<T>(fault: &str, found: Result<T, String>) -> Option<T> {
    found.map_err(|why| left_out(&format!("the fault {fault}: {why}"))).ok()
}

// ---- Members

fn killed() -> Option<Fault> {
    let mut cluster = cluster(3);
    let leader = cluster.leader();
    let alerts = &["BeanpoleDown", "BeanpoleMemberNotHeard"];
    of(cluster, "a leader is killed", alerts, move |cluster, step| match step {
        Step::Begin => cluster.kill(leader),
        Step::GoOn => {}
        Step::Heal => cluster.spawn(leader),
    })
}

fn frozen() -> Option<Fault> {
    let mut cluster = cluster(3);
    let leader = cluster.leader();
    let frozen = cluster.follower_beside(leader);
    let alerts = &["BeanpoleDown", "BeanpoleMemberNotHeard"];
    of(cluster, "a follower is frozen", alerts, move |cluster, step| match step {
        Step::Begin => cluster.freeze(frozen),
        Step::GoOn => {}
        Step::Heal => cluster.thaw(frozen),
    })
}

fn cut_off() -> Option<Fault> {
    let options = ClusterOptions { has_cables: true, has_metrics: true, ..cluster_options() };
    let mut cluster = needed("cut", Cluster::start_with(options))?;
    let leader = cluster.leader();
    let alerts = &["BeanpoleNotServing", "BeanpoleMemberNotHeard"];
    of(cluster, "a leader is cut off", alerts, move |cluster, step| match step {
        Step::Begin => cluster.isolate(leader),
        Step::GoOn => {}
        Step::Heal => cluster.heal(),
    })
}

fn led_by_many() -> Option<Fault> {
    let cluster = cluster(3);
    of(cluster, "the leader changes often", &["BeanpoleLeaderChanges"], |cluster, step| {
        if step != Step::Begin {
            return;
        }
        for _ in 0..CHANGES {
            let leader = cluster.leader();
            let next = cluster.follower_beside(leader);
            let transfer = json!({"do": "transfer", "to": cluster.id(next)});
            cluster.wait_for("another leader", PATIENCE, |cluster| {
                cluster.change(leader, &transfer).is_ok() || cluster.leader_now() == Some(next)
            });
        }
    })
}

// ---- Disks and memory

fn with_hung_disk() -> Option<Fault> {
    let mut cluster = cluster(3);
    let leader = cluster.leader();
    let hung = cluster.follower_beside(leader);
    needed("hung-disk", cluster.hang(hung))?;
    cluster.heal();
    let mut client = cluster.client(leader);
    let alerts = &["BeanpoleCommandsWait", "BeanpoleMemberBehind"];
    of(cluster, "the disk of a follower hangs", alerts, move |cluster, step| match step {
        Step::Begin => cluster.hang(hung).expect("it was tried"),
        Step::GoOn => drop(client.expect_prefix("kick 1", "KICKED")),
        Step::Heal => cluster.heal(),
    })
}

fn with_full_disk() -> Option<Fault> {
    let disk_size = Some(DISK_BYTES);
    let options = ClusterOptions { members: 1, disk_size, has_metrics: true, ..cluster_options() };
    let cluster = needed("full-disk", Cluster::start_with(options))?;
    let mut client = cluster.client(0);
    let alerts = &["BeanpoleDiskNearlyFull", "BeanpolePutsRefused"];
    of(cluster, "a disk is full", alerts, move |cluster, step| {
        let disk = cluster.disk(0).expect("it was asked for");
        match step {
            Step::Begin => disk.fill().expect("it can be filled"),
            Step::GoOn => drop(client.put("0 0 60", b"x").expect("it answers")),
            Step::Heal => disk.drain().expect("it can be emptied"),
        }
    })
}

fn without_memory() -> Option<Fault> {
    let mut server = Server::with_flags(Target::Beanpole, &["--metrics", "0", "--memory", "96M"]);
    let port = port(&server.log()).expect("the log names the port");
    let mut client = server.connect();
    // A worker is at work all the time.
    put(&mut client, "600");
    client.expect_prefix("reserve", "RESERVED");
    let mut put = move || client.put("0 0 600", &[0; LARGE]).expect("it answers");
    let act = move |step| match step {
        Step::Begin | Step::GoOn => while put().starts_with("INSERTED") {},
        Step::Heal => {
            let mut worker = server.connect();
            (0..100).for_each(|_| finish(&mut worker));
        }
    };
    let targets = vec![SocketAddr::from(([127, 0, 0, 1], port))];
    let alerts = &["BeanpolePutsRefused"];
    Some(Fault { name: "the memory is full", alerts, targets, act: Box::new(act) })
}

fn with_old_certificate() -> Option<Fault> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let program = Target::Beanpole.program().expect("the tests have built it");
    let certificates = Certificates::make(&program, dir.path(), &["queue=127.0.0.1"]);
    let certificates = certificates.expect("they are new");
    let mut flags = certificates.flags("queue");
    flags.extend(["--metrics", "0"].map(str::to_owned));
    let server = Server::start(Target::Beanpole, ServerOptions { flags, ..Default::default() });
    let port = port(&server.log()).expect("the log names the port");
    let replace = move |days: &str| {
        for end in ["pem", "key"] {
            fs::remove_file(dir.path().join(format!("queue.{end}"))).expect("it is there");
        }
        certificates.add(&["--days", days, "queue=127.0.0.1"]).expect("they are new");
        server.signal(Signal::HUP).expect("it runs");
    };
    let act = move |step| match step {
        Step::Begin => replace("2"),
        Step::GoOn => {}
        Step::Heal => replace("100"),
    };
    let targets = vec![SocketAddr::from(([127, 0, 0, 1], port))];
    let alerts = &["BeanpoleCertificateExpires"];
    Some(Fault { name: "a certificate expires soon", alerts, targets, act: Box::new(act) })
}

fn with_old_backup() -> Option<Fault> {
    let alerts = &["BeanpoleBackupOld"];
    of(cluster(1), "backups have ended", alerts, |cluster, step| match step {
        Step::Begin => {
            let old = json!({"do": "backed-up", "at_ms": 1});
            cluster.change(0, &old).expect("it is noted");
        }
        Step::GoOn => {}
        Step::Heal => {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let program = Target::Beanpole.program().expect("the tests have built it");
            let mut backup = Command::new(program);
            backup.arg("backup").arg("--data-dir").arg(cluster.data(0)).arg("--to").arg(dir.path());
            assert_eq!(run_to_end(&mut backup).expect("it ends").code, Some(0));
        }
    })
}

// ---- Workers and jobs

fn without_workers() -> Option<Fault> {
    let cluster = cluster(1);
    let alerts = &["BeanpoleNoWorkers", "BeanpoleTubeUnwatched"];
    of(cluster, "no worker is there", alerts, |cluster, step| match step {
        Step::Begin => put(&mut cluster.client(0), "60"),
        Step::GoOn => {}
        Step::Heal => finish(&mut cluster.client(0)),
    })
}

fn with_other_workers() -> Option<Fault> {
    let cluster = cluster(1);
    let mut worker = cluster.client(0);
    let alerts = &["BeanpoleStandsStill", "BeanpoleTubeUnwatched"];
    of(cluster, "workers watch other tubes", alerts, move |cluster, step| match step {
        Step::Begin => {
            put(&mut worker, "60");
            finish(&mut worker);
            worker.expect_prefix("watch other", "WATCHING");
            worker.expect_prefix("ignore default", "WATCHING");
            worker.send(b"reserve\r\n").expect("it reads");
            put(&mut cluster.client(0), "60");
        }
        Step::GoOn => {}
        Step::Heal => finish(&mut cluster.client(0)),
    })
}

fn with_hanging_workers() -> Option<Fault> {
    let cluster = cluster(1);
    let mut workers = Vec::new();
    let alerts = &["BeanpoleJobsTimeOut"];
    of(cluster, "workers hang", alerts, move |cluster, step| match step {
        Step::Begin => put(&mut cluster.client(0), "1"),
        Step::GoOn => {
            let mut worker = cluster.client(0);
            worker.expect_prefix("reserve", "RESERVED");
            workers.push(worker);
        }
        Step::Heal => finish(&mut cluster.client(0)),
    })
}

fn with_buried_jobs() -> Option<Fault> {
    let cluster = cluster(1);
    let mut worker = cluster.client(0);
    of(cluster, "a job is buried", &["BeanpoleBuriedJobs"], move |_, step| match step {
        Step::Begin => {
            put(&mut worker, "60");
            let job = reserve(&mut worker);
            worker.expect_prefix(&format!("bury {job} 0"), "BURIED");
        }
        Step::GoOn => {}
        Step::Heal => {
            worker.expect_prefix("kick 1", "KICKED 1");
            finish(&mut worker);
        }
    })
}

fn with_many_tubes() -> Option<Fault> {
    let cluster = cluster(1);
    let limited = run_to_end(&mut cluster_command(&cluster.data(0), &["limits", "--tubes", "10"]));
    assert_eq!(limited.expect("it ends").code, Some(0));
    let mut client = Some(cluster.client(0));
    let alerts = &["BeanpoleLimitNear"];
    of(cluster, "a client leaves tubes behind", alerts, move |_, step| match (step, &mut client) {
        (Step::Begin, Some(client)) => {
            for tube in 0..9 {
                client.expect_prefix(&format!("watch {tube}"), "WATCHING");
            }
        }
        (Step::Heal, _) => client = None,
        _ => {}
    })
}

// ---- Clients

fn put(client: &mut Client, ttr: &str) {
    let reply = client.put(&format!("0 0 {ttr}"), b"x").expect("the server answers");
    assert!(reply.starts_with("INSERTED"), "{reply}");
}

/// Returns the id of the job.
fn reserve(client: &mut Client) -> String {
    let reply = client.ask("reserve").expect("the server answers");
    reply.split(' ').nth(1).unwrap_or_else(|| panic!("{reply}")).to_owned()
}

/// Does one job.
fn finish(client: &mut Client) {
    let job = reserve(client);
    client.expect_prefix(&format!("delete {job}"), "DELETED");
}
