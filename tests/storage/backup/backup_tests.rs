//! Backups have what clients were told before they began, also while members are killed.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

use super::load::Producer;
use super::{run, run_well};
use crate::migration::import::scene::{expect_same, jobs, order, server, work};
use crate::support::{Client, PATIENCE, Random, Target, alone, cluster_of, now};

const ROUNDS: usize = 9;

/// New jobs get ids that are greater by so much.
const SKIPPED_IDS: u64 = 1 << 32;

#[test]
fn a_restored_server_has_the_jobs_of_the_backup() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, backup, restored] =
        ["data", "backup", "restored"].map(|name| scratch.path().join(name));
    let mut original = server(Target::Beanpole, &data, &[]);
    let greatest = work(&mut original.connect(), &mut Random::new(1), 400);
    let began = now();
    let expected = jobs(&mut original.connect(), greatest);
    run_well(&["backup"], &[("--data-dir", &data), ("--to", &backup)]);
    let deleted = expected.keys().next().expect("there are jobs");
    original.connect().ask(&format!("delete {deleted}")).expect("the server answers");

    let mode = std::fs::metadata(&backup).expect("it was made").permissions().mode();
    assert_eq!(mode & 0o777, 0o700, "others may not read the bodies of jobs");
    let path = backup.to_str().expect("it is ASCII");
    let said = run_well(&["backup", "check", path], &[]);
    assert!(said.contains(&format!("Jobs: {},", expected.len())), "{said}");
    run_well(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
    let mut restored = server(Target::Beanpole, &restored, &[]);
    expect_same(&expected, &jobs(&mut restored.connect(), greatest), began);
    let (_, next) = order(&mut restored.connect());
    assert!(next > greatest + SKIPPED_IDS, "{next}");
}

#[test]
fn a_second_restore_reuses_no_id_of_the_first() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, backup] = ["data", "backup"].map(|name| scratch.path().join(name));
    let _original = server(Target::Beanpole, &data, &[]);
    run_well(&["backup"], &[("--data-dir", &data), ("--to", &backup)]);
    let [first, second] = ["first", "second"].map(|name| {
        let restored = scratch.path().join(name);
        run_well(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
        let mut restored = server(Target::Beanpole, &restored, &[]);
        let reply = restored.connect().put("0 0 60", b"x").expect("the server answers");
        reply["INSERTED ".len()..].parse::<u64>().expect("it is an id")
    });
    assert!(first < second && second < 1 << 53, "{first}, {second}");
}

#[test]
fn a_restored_server_has_its_rules_and_takes_others_at_once() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, backup, restored] =
        ["data", "backup", "restored"].map(|name| scratch.path().join(name));
    let _original = server(Target::Beanpole, &data, &[]);
    run_well(&["tube", "set", "mail", "max_jobs=7"], &[("--data-dir", &data)]);
    run_well(&["backup"], &[("--data-dir", &data), ("--to", &backup)]);
    run_well(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
    let _restored = server(Target::Beanpole, &restored, &[]);
    let said = run(&["tube", "set", "mail", "expire=1h"], &[("--data-dir", &restored)]);
    assert!(said.stdout.contains("max_jobs") && said.stdout.contains("expire"), "{said:?}");
}

#[test]
fn a_damaged_or_unfinished_backup_is_refused() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, backup, restored] =
        ["data", "backup", "restored"].map(|name| scratch.path().join(name));
    let mut original = server(Target::Beanpole, &data, &[]);
    original.connect().put("0 0 60", b"a body that is damaged").expect("the server answers");
    run_well(&["backup"], &[("--data-dir", &data), ("--to", &backup)]);
    let again = run(&["backup"], &[("--data-dir", &data), ("--to", &backup)]);
    assert!(again.code == Some(1) && again.stderr.contains("is not empty"), "{again:?}");

    let files = std::fs::read_dir(backup.join("checkpoints")).expect("it has a checkpoint");
    let file = files.last().expect("it has one").expect("it can be read").path();
    let mut bytes = std::fs::read(&file).expect("it can be read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).expect("it can be written");
    let refused = run(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
    assert!(refused.code == Some(1) && refused.stderr.contains("is damaged"), "{refused:?}");

    std::fs::remove_file(backup.join("backup.json")).expect("it is there");
    let refused = run(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("not a complete backup"),
        "{refused:?}"
    );
    let names = std::fs::read_dir(&restored).map(Iterator::count).unwrap_or_default();
    assert!(names <= 1, "only the lock is left");
}

#[test]
fn an_unpacked_archive_is_a_backup() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [data, backup, archive] =
        ["data", "backup", "jobs.tar"].map(|name| scratch.path().join(name));
    let mut original = server(Target::Beanpole, &data, &[]);
    original.connect().put("0 0 60", b"in the archive").expect("the server answers");
    let mut command = Command::new(Target::Beanpole.program().expect("the tests have built it"));
    command.args(["backup", "--to", "-", "--data-dir"]).arg(&data);
    let made = command.stdout(File::create(&archive).expect("it is new")).status();
    assert!(made.expect("it can be started").success());
    std::fs::create_dir(&backup).expect("it is new");
    let unpacked = Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&backup).status();
    assert!(unpacked.expect("tar runs").success());
    let said = run_well(&["backup", "check", backup.to_str().expect("it is ASCII")], &[]);
    assert!(said.contains("Jobs: 1,"), "{said}");
}

#[test]
fn without_a_majority_a_backup_is_refused_unless_it_may_be_stale() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let backup = scratch.path().join("backup");
    let mut cluster = cluster_of(2);
    cluster.client(0).put("0 0 60", b"kept").expect("the member serves");
    cluster.kill(1);
    let data = cluster.data(0);
    let dirs = [("--data-dir", data.as_path()), ("--to", backup.as_path())];
    let refused = run(&["backup"], &dirs);
    assert!(refused.code == Some(1) && refused.stderr.contains("no quorum"), "{refused:?}");
    let said = run_well(&["backup", "--stale"], &dirs);
    assert!(said.contains("acknowledged before ") && said.contains("may be missing"), "{said}");
    let said = run_well(&["backup", "check", backup.to_str().expect("it is ASCII")], &[]);
    assert!(said.contains("Jobs: 1,") && said.contains("Not confirmed by a quorum"), "{said}");
}

#[test]
#[ignore = "release: long"]
fn backups_have_what_was_acknowledged_while_members_are_killed() {
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let mut cluster = cluster_of(3);
    let members = (0..3).map(|member| cluster.address(member)).collect();
    let producer = Producer::start(members);
    for round in 0..ROUNDS {
        let [backup, restored] =
            ["backup", "restored"].map(|name| scratch.path().join(format!("{name}-{round}")));
        thread::sleep(Duration::from_millis(300));
        let acknowledged = producer.acknowledged();
        let (asked, killed) = (round % 3, (round + 1 + round / 3 % 2) % 3);
        let data = cluster.data(asked);
        thread::scope(|scope| {
            let backing_up =
                scope.spawn(|| run_well(&["backup"], &[("--data-dir", &data), ("--to", &backup)]));
            thread::sleep(Duration::from_millis(5 * round as u64));
            cluster.kill(killed);
            backing_up.join().expect("it is made");
        });
        cluster.restart(killed);
        cluster.wait_for("it to serve", PATIENCE, |it| it.serves(killed));
        run_well(&["restore"], &[("--from", &backup), ("--data-dir", &restored)]);
        let mut restored = server(Target::Beanpole, &restored, &[]);
        expect_all(&mut restored.connect(), acknowledged.iter().map(|job| job.id));
    }
}

#[test]
#[ignore = "release: long"]
fn a_restored_directory_begins_a_new_cluster() {
    let _alone = alone();
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let backup = scratch.path().join("backup");
    let mut cluster = cluster_of(2);
    let put = cluster.client(1).put("0 0 60", b"kept").expect("the member serves");
    assert!(put.starts_with("INSERTED "), "{put}");
    run_well(&["backup"], &[("--data-dir", &cluster.data(1)), ("--to", &backup)]);
    (0..2).for_each(|member| cluster.kill(member));
    for member in 0..2 {
        std::fs::remove_dir_all(cluster.data(member)).expect("it can be removed");
    }
    run_well(&["restore"], &[("--from", &backup), ("--data-dir", &cluster.data(0))]);
    (0..2).for_each(|member| cluster.spawn(member));
    cluster.wait_for("it to serve alone", PATIENCE, |it| it.serves(0));
    cluster.add(0, 1).unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    cluster.wait_for("both to serve", PATIENCE, |it| it.serves(1));
    expect_all(&mut cluster.client(1), std::iter::once(1));
}

/// Fails unless the server has all these jobs.
pub(super) fn expect_all(client: &mut Client, ids: impl Iterator<Item = u64>) {
    for id in ids {
        let found = client.ask(&format!("peek {id}")).expect("the server answers");
        assert!(found.starts_with("FOUND "), "job {id} was acknowledged: {found}");
    }
}
