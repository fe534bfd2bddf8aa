//! Real faults raise their kinds, which end with them. The tests of each feature cover the older kinds.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::scene::{Scene, raised};
use crate::metrics::{get, member_port};
use crate::support::{
    Client, Cluster, ClusterOptions, MEMBER, Machine, PATIENCE, cluster_options, left_out,
    wait_until,
};

/// Waits until the metrics at this port have the kind, or no longer have it.
fn until(port: u16, kind: &str, is_there: bool) {
    wait_until(&format!("{kind} is there: {is_there}"), 4 * PATIENCE, || {
        sleep(Duration::from_millis(250));
        raised(&get(port, "/metrics").body).contains(kind) == is_there
    });
}

#[test]
#[ignore = "long: .ci/run attention"]
fn a_server_reports_its_full_memory_its_descriptors_and_its_missing_workers() {
    let host = Machine::new();
    let (clients, port) = (host.port + 1, host.port + 80);
    let server = host.start(
        &format!("-l 127.0.0.1 -p {clients} --metrics {port} --memory 96M"),
        "ready, listening",
    );
    let mut client = Client::tcp(clients).unwrap();
    while client.put("0 0 60", &[0; 60_000]).unwrap().starts_with("INSERTED") {}
    let limit = |current| {
        let limit = Rlimit { current: Some(current), ..getrlimit(Resource::Nofile) };
        prlimit(Pid::from_raw(server.pid() as i32), Resource::Nofile, limit).unwrap();
    };
    let _crowd: Vec<_> = (0..50).map(|_| Client::tcp(clients).unwrap()).collect();
    limit(90);
    let kinds = ["memory-full", "open-files", "no-workers"];
    kinds.iter().for_each(|kind| until(port, kind, true));

    limit(1000);
    (1..200).for_each(|id| _ = client.expect_prefix(&format!("delete {id}"), "DELETED"));
    client.expect_prefix("reserve", "RESERVED");
    kinds.iter().for_each(|kind| until(port, kind, false));
    until(port, "refusals", true);
}

#[test]
#[ignore = "long: .ci/run attention"]
fn a_member_reports_its_time_zones_its_certificate_file_and_its_low_disk() {
    let zones = tempfile::tempdir().unwrap();
    let install =
        |zone| fs::copy(format!("/usr/share/zoneinfo/{zone}"), zones.path().join(zone)).unwrap();
    install("UTC");
    let disk = rustix::fs::statvfs(zones.path()).unwrap();
    let reserve = (disk.f_bavail * disk.f_frsize / 10 * 7).to_string();
    let scene = Scene::start(&[
        ("TZDIR", zones.path().to_str().unwrap()),
        ("BEANPOLE_DISK_FREE_MIN", &reserve),
    ]);
    let [first, _, third] = &scene.members;
    let mut set = first.command(&format!("tube set {MEMBER} report schedule_zone=CET"));
    assert!(set.arg("schedule=0 3 1 1 *").status().unwrap().success());
    let file = third.data().join("credentials/ca.pem");
    let ca = fs::read(&file).unwrap();
    fs::write(&file, "no certificate").unwrap();
    scene.servers[2].signal(Signal::HUP).unwrap();
    ["low-disk", "reload", "schedule"].iter().for_each(|kind| until(first.port + 80, kind, true));

    install("CET");
    fs::write(&file, ca).unwrap();
    ["reload", "schedule"].iter().for_each(|kind| until(first.port + 80, kind, false));
}

#[test]
#[ignore = "long: .ci/run attention"]
fn a_member_whose_disk_hangs_is_reported_as_lagging() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).unwrap();
    let leader = cluster.leader();
    let (hung, port) = (cluster.follower_beside(leader), member_port(&cluster, leader));
    if let Err(why) = cluster.hang(hung) {
        return left_out(&format!("the fault hung-disk: {why}"));
    }
    cluster.client(leader).put("0 0 60", b"x").unwrap();
    ["disk-slow", "lagging"].iter().for_each(|kind| until(port, kind, true));
    cluster.heal();
    until(port, "lagging", false);
}
