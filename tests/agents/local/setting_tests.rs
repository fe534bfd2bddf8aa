//! An agent in front of members with other settings than the defaults.

use std::time::Duration;

use beanpole_testbed::slow_fsync;

use super::host::AppHost;
use crate::support::{Cluster, ClusterOptions, Machine, PATIENCE, cluster_options, wait_until};

#[test]
fn an_open_connection_follows_the_job_size_of_the_members() {
    let member = Machine::new();
    let start = |size: u32| {
        member.start(&format!("-l 127.0.0.1 -p {} -b jobs -z {size}", member.port), "listening")
    };
    let mut server = start(10);
    let host = AppHost::start(&format!("--members 127.0.0.1:{}", member.port));
    let mut client = host.client();
    client.expect("put 0 0 60 1\r\nx", "INSERTED 1");
    for (restarts, size, reply) in [(1, 100, "INSERTED 2"), (2, 10, "JOB_TOO_BIG")] {
        server.kill();
        server = start(size);
        wait_until("the agent has reconnected", PATIENCE, || {
            host.machine.log().matches("connected to a member").count() > restarts
        });
        assert_eq!(client.put("0 0 60", &[b'x'; 50]).unwrap(), reply);
    }
}

#[test]
#[ignore = "release: long"]
fn connections_see_each_other_with_the_timeouts_for_slow_disks() {
    let scratch = tempfile::tempdir().unwrap();
    let library = slow_fsync(scratch.path(), Duration::from_millis(200)).unwrap();
    let settings = [
        "heartbeat_ms = 100",
        "election_min_ms = 800",
        "election_max_ms = 1600",
        "lease_ms = 4000",
    ];
    let options = ClusterOptions {
        settings: settings.map(str::to_owned).to_vec(),
        environment: vec![("LD_PRELOAD".to_owned(), library.display().to_string())],
        segment_size: None,
        ..cluster_options()
    };
    let cluster = Cluster::start_with(options).unwrap();
    let host = AppHost::before(&cluster, "");
    let [mut producer, mut user, mut observer] = [(); 3].map(|()| host.client());
    for trial in 0..40 {
        // The change has to wait for an fsync that has just begun, and then for its own.
        producer.send(b"put 0 0 60 1\r\nx\r\n").unwrap();
        std::thread::sleep(Duration::from_millis(trial * 3));
        user.expect_prefix(&format!("use t{trial}"), "USING");
        observer.expect_prefix(&format!("stats-tube t{trial}"), "OK");
        assert!(producer.reply_line().unwrap().starts_with("INSERTED"));
    }
}
