//! The time and memory of `move` from beanstalkd into a created cluster.

use std::io::Write;
use std::process::Command;
use std::time::Duration;

use super::scenario::{fill, has_jobs};
use super::{CPU_MIN, RATIO_MAX, ROUNDS, measure};
use crate::support::{
    Cluster, ClusterOptions, Server, ServerOptions, Target, Transport, alone, cluster_options,
    left_out, now, number_from_environment,
};

const BUDGET_MIB: u64 = 256;

#[test]
#[ignore = "release: transfers"]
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

#[test]
#[ignore = "release: transfers"]
fn a_job_of_a_small_tube_costs_at_most_three_times_as_much_as_one_of_a_large_tube() {
    const JOBS: u64 = 20_000;
    let _alone = alone();
    let mut rounds = [(); ROUNDS].map(|()| [4, JOBS].map(|tubes| cpu_for(JOBS, tubes)));
    let ratio = |[few, many]: &[Duration; 2]| many.div_duration_f64(CPU_MIN.max(*few));
    rounds.sort_by(|one, other| ratio(one).total_cmp(&ratio(other)));
    let [few, many] = rounds[ROUNDS / 2].map(|cpu| cpu / JOBS as u32);
    let line = format!("| CPU time of a moved job | {few:.0?} in 4 tubes | {many:.0?} in {JOBS} |");
    writeln!(std::io::stderr(), "\n{line}").expect("stderr is open");
    assert!(ratio(&rounds[ROUNDS / 2]) <= 3.0, "{line}");
}

/// The CPU time of the command and its target. The source is a beanpole, because beanstalkd searches all its tubes for each name.
fn cpu_for(jobs: u64, tubes: u64) -> Duration {
    let data = tempfile::tempdir().expect("a temporary directory");
    let [mut source, mut target] = [None, Some(data.path().to_owned())].map(|data| {
        let options = ServerOptions { data, transport: Transport::Tcp, ..Default::default() };
        Server::start(Target::Beanpole, options)
    });
    fill(&mut source.connect(), jobs, tubes);
    let (mut client, before) = (target.connect(), measure::process(target.pid()).cpu);
    let mut command = Command::new(Target::Beanpole.program().expect("the tests have built it"));
    command.args(["move", "--from", &source.address()]).env("BEANPOLE_DATA_DIR", data.path());
    let (cost, _) = measure::command(&mut command, 0);
    assert!(has_jobs(&mut client, "stats", "ready", jobs));
    cost.cpu + measure::process(target.pid()).cpu - before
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
