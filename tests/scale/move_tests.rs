//! The time and memory of `move` from beanstalkd into a created cluster.

use std::io::Write;
use std::process::Command;

use super::{RATIO_MAX, measure};
use crate::support::{
    Cluster, ClusterOptions, Server, ServerOptions, Target, Transport, alone, cluster_options,
    left_out, now, number_from_environment,
};

const BUDGET_MIB: u64 = 256;

#[test]
#[ignore = "long: .ci/run transfers"]
fn a_move_takes_time_in_proportion_to_its_jobs() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("a large move: beanstalkd is not installed");
    }
    let _alone = alone();
    let jobs: u64 = number_from_environment("BEANPOLE_JOBS").unwrap_or(1_000_000);
    writeln!(
        std::io::stderr(),
        "\n| Jobs | Seconds | CPU s of the command | Its peak MiB | Peak MiB of a member |"
    )
    .expect("stderr is open");
    let [small, large] = [jobs / 10, jobs].map(seconds_for);
    assert!(large <= small * RATIO_MAX);
}

/// Half of the jobs are delayed, in no particular order.
fn seconds_for(jobs: u64) -> f64 {
    let mut source = Server::start(
        Target::Beanstalkd,
        ServerOptions { transport: Transport::Tcp, ..Default::default() },
    );
    let mut producer = source.connect();
    for first in (0..jobs).step_by(1000) {
        let put = |number: u64| {
            format!(
                "put 1024 {} 60 200\r\n{number:200}\r\n",
                number % 2 * (7200 + number * 7919 % 86_400)
            )
        };
        producer
            .send((first..first + 1000).map(put).collect::<String>().as_bytes())
            .expect("the server answers");
        (0..1000).for_each(|_| {
            assert!(producer.reply_line().expect("the server answers").starts_with("INSERTED "))
        });
    }
    let environment = vec![("BEANPOLE_MEMORY".to_owned(), format!("{BUDGET_MIB}M"))];
    let cluster = Cluster::start_with(ClusterOptions {
        is_created: true,
        environment,
        segment_size: None,
        ..cluster_options()
    })
    .expect("it starts");
    let profile = cluster.log_in(cluster.program(), "ops").expect("the invitation is valid");
    let run = |words: &[&str]| {
        measure::command(
            Command::new(cluster.program()).args(words).arg("--profile").arg(&profile),
            0,
        )
    };
    let began = now();
    let (cost, _) = run(&["move", "--from", &source.address()]);
    let seconds = (now() - began).as_secs_f64();
    let member = (0..3)
        .map(|it| measure::process(cluster.pid(it)).peak_bytes >> 20)
        .max()
        .expect("there are members");
    writeln!(
        std::io::stderr(),
        "| {jobs} | {seconds:.1} | {:.1} | {} | {member} |",
        cost.cpu.as_secs_f64(),
        cost.peak_bytes >> 20
    )
    .expect("stderr is open");
    let top = run(&["top", "--once", "--json"]).1;
    for state in ["ready", "delayed"] {
        assert!(top.contains(&format!("\"current-jobs-{state}\":{},", jobs / 2)), "{top}");
    }
    assert!(member <= BUDGET_MIB && cost.peak_bytes >> 20 <= BUDGET_MIB);
    seconds
}
