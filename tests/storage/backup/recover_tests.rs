//! The last of three members becomes a new cluster.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use jiff::Timestamp;

use super::backup_tests::expect_all;
use super::load::{Acknowledged, Producer, wall_time};
use super::{run, run_well};
use crate::migration::import::scene::server;
use crate::support::{PATIENCE, Target, alone, cluster_of};

/// The command takes off 10 s from what the member knows.
const UNCERTAIN: Duration = Duration::from_secs(11);

/// So many jobs are older than that when the first member is lost.
const SURE_JOBS: usize = 100;

/// How long the other two work on.
const WORK_OF_TWO: Duration = Duration::from_secs(2);

#[test]
#[ignore = "release: long"]
fn a_recovered_cluster_has_everything_up_to_the_moment_that_it_names() {
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let recovered = scratch.path().join("recovered");
    let mut cluster = cluster_of(3);
    let producer = Producer::start((0..3).map(|member| cluster.address(member)).collect());
    let is_sure = |job: &Acknowledged| job.at + UNCERTAIN < wall_time();
    cluster.wait_for("jobs to get old", PATIENCE, |_| {
        producer.acknowledged().iter().filter(|job| is_sure(job)).count() > SURE_JOBS
    });
    cluster.kill(0);
    thread::sleep(WORK_OF_TWO);
    for lost in [1, 2] {
        cluster.kill(lost);
        fs::remove_dir_all(cluster.data(lost)).expect("it can be removed");
    }
    let acknowledged = producer.acknowledged();

    let said = recover(&cluster.data(0), &recovered);
    let moment = between(&said, "acknowledged before ", " UTC");
    let moment = format!("{moment}Z").parse::<Timestamp>().expect("it is a time").as_second();
    let moment = Duration::from_secs(moment.try_into().expect("it is later than 1970"));

    let mut server = server(Target::Beanpole, &recovered, &[]);
    let surely: Vec<u64> =
        acknowledged.iter().filter(|job| job.at < moment).map(|job| job.id).collect();
    assert!(surely.len() > SURE_JOBS / 2, "{} of {} jobs", surely.len(), acknowledged.len());
    expect_all(&mut server.connect(), surely.into_iter());
}

#[test]
#[ignore = "release: long"]
fn a_member_of_the_lost_cluster_is_refused_by_name() {
    let mut cluster = cluster_of(2);
    (0..2).for_each(|member| cluster.kill(member));
    let data = cluster.data(0);
    let [old, recovered] = ["old", "recovered"].map(|name| data.with_extension(name));
    recover(&data, &recovered);
    fs::rename(&data, old).expect("it is there");
    fs::rename(recovered, data).expect("it was made");
    (0..2).for_each(|member| cluster.spawn(member));
    cluster.wait_for("the new cluster to serve", PATIENCE, |it| it.serves(0));
    cluster.wait_for("the old member to be refused", PATIENCE, |it| {
        it.log(0).contains("member 2 belongs to another cluster")
    });
    assert!(cluster.refuses(1), "{}", cluster.logs());
}

/// Makes a new cluster from a member. Returns what the command says before it does so.
fn recover(data: &Path, recovered: &Path) -> String {
    let dirs = [("--data-dir", data), ("--to", recovered)];
    let asked = run(&["cluster", "recover"], &dirs);
    assert_eq!(asked.code, Some(1), "{asked:?}");
    assert!(!recovered.join("identity").exists(), "nothing is done yet");
    let word = between(&asked.stderr, "--confirm ", "\n");
    run_well(&["cluster", "recover", "--confirm", word], &dirs);
    asked.stderr
}

/// The text between two others.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect("it is told");
    rest.split(end).next().expect("it has a beginning").trim()
}
