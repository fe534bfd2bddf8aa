//! The setup procedures that 0.4.0 exports, and that the program itself does not use. Each test calls them in the order
//! in which a command of that release did, and runs real servers on the result.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use beanpole_declared::{DeclaredSecret, Fate, Origin};
use beanpole_setup::{
    DeclaredMember, DirectoryLock, JoinToken, Keys, Layout, MemberAddress, Replacement, Restore,
    Role, SetupError, has_left, inherit_credentials, prepare_first, prepare_joining,
    prepare_restored, read_recovery_key, retire_obsolete,
};
use beanpole_tls::KeyFiles;
use beanpole_tools::backup::{Restoration, confirmation, recover_in_place};

use crate::support::{MEMBER, Machine, Process};

const CERTIFICATE_SECONDS: u32 = 3600;

fn layout(host: &Machine) -> Layout {
    Layout::of_member(Some(host.data().join("config.toml")), Some(host.data()), true).unwrap()
}

fn address(host: &Machine) -> MemberAddress {
    MemberAddress::new("127.0.0.1", host.port).unwrap()
}

fn other_address(host: &Machine) -> MemberAddress {
    MemberAddress::new("127.0.0.2", host.port).unwrap()
}

fn serve(host: &Machine) -> Process {
    host.serve("--config beanpole/member/config.toml", "ready, listening")
}

fn credential(host: &Machine, name: &str) -> String {
    fs::read_to_string(host.data().join("credentials").join(name)).unwrap()
}

fn jobs(host: &Machine) -> u64 {
    host.json(&format!("cluster status {MEMBER}"))["jobs"].as_u64().unwrap()
}

fn cluster(host: &Machine) -> u128 {
    let status = host.json(&format!("cluster status {MEMBER}"));
    u128::from_str_radix(status["cluster"].as_str().unwrap(), 16).unwrap()
}

/// A cluster of one member, with one job.
fn cluster_with_a_job() -> (Machine, Process) {
    let (host, server) = Machine::created("");
    host.output(&format!("tube put mail hello {MEMBER}"));
    (host, server)
}

/// Leaves the data of a stopped single server, with one job.
fn run_single_server(host: &Machine) {
    let _server = host.serve(&format!("-l 127.0.0.1 -p 0 {MEMBER}"), "ready, listening");
    host.output(&format!("tube put own job {MEMBER}"));
}

fn invitation(member: &Machine) -> JoinToken {
    JoinToken::read(&member.invite(MEMBER), Role::Member).unwrap()
}

/// The rest of `join`, after obsolete data was set aside. Returns the server and its member id.
async fn join(host: &Machine, token: &JoinToken) -> (Process, u64) {
    let (layout, address) = (layout(host), address(host));
    let lock = DirectoryLock::take(&layout.data_dir).unwrap();
    prepare_joining(&layout, &address, token).await.unwrap();
    drop(lock);
    let server = host.serve("--config beanpole/member/config.toml", "");
    (server, beanpole_setup::join(&layout, (&address, token), None, |_| {}).await.unwrap())
}

/// `restore --address`, with the keys that `choose` returns for those in the backup. Returns the backup's name.
fn restore(
    host: &Machine,
    (backup, key): (&Path, &str),
    choose: impl FnOnce(&Restore<'_>, &str, KeyFiles) -> Keys,
) -> (String, u64) {
    let layout = layout(host);
    layout.check_for_restore(false).unwrap();
    let replacement = Replacement::begin(&layout).unwrap();
    let restoration = Restoration::begin(backup, &replacement.draft()).unwrap();
    let (cluster, entry) = (restoration.cluster().to_owned(), restoration.entry());
    let (restore, sealed) = (Restore::new(&layout, &cluster, entry), restoration.keys().unwrap());
    assert!(!restore.is_repeated(true).unwrap());
    let files = KeyFiles::unseal(&sealed.sealed, &cluster, &read_recovery_key(key).unwrap());
    let keys = choose(&restore, &sealed.ca, files.unwrap());
    restoration.finish_member(!matches!(keys, Keys::New)).unwrap();
    restore.write_credentials(&keys, &replacement.draft()).unwrap();
    replacement.commit().unwrap();
    prepare_restored(&layout, &address(host), CERTIFICATE_SECONDS).unwrap();
    (cluster, entry)
}

/// Takes a backup, and returns its recovery key.
fn back_up(host: &Machine) -> String {
    host.output(&format!("backup --to backup {MEMBER}"));
    host.output(&format!("cluster recovery-key {MEMBER}")).trim().to_owned()
}

#[track_caller]
fn expect_refusal<T: std::fmt::Debug>(result: Result<T, SetupError>, words: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

#[test]
fn the_first_member_keeps_the_jobs_of_a_single_server_and_a_repetition_keeps_its_keys() {
    let host = Machine::new();
    run_single_server(&host);
    prepare_first(&layout(&host), &address(&host), CERTIFICATE_SECONDS).unwrap();
    let ca = credential(&host, "ca.pem");
    prepare_first(&layout(&host), &address(&host), CERTIFICATE_SECONDS).unwrap();
    assert_eq!(credential(&host, "ca.pem"), ca);
    let moved = prepare_first(&layout(&host), &other_address(&host), CERTIFICATE_SECONDS);
    expect_refusal(moved, &address(&host).member());

    let _server = serve(&host);
    assert_eq!(jobs(&host), 1);
    let _second = Machine::new().join(&host, "");
}

#[tokio::test]
async fn a_member_joins_and_is_recovered_in_place_with_its_keys() {
    let ((first, first_server), host) = (cluster_with_a_job(), Machine::new());
    let (token, layout) = (invitation(&first), layout(&host));
    assert_eq!(retire_obsolete(&layout, &token, None, false).await.unwrap(), None);
    let (server, id) = join(&host, &token).await;
    assert_eq!((id, jobs(&host), has_left(&layout, &token)), (2, 1, false));
    expect_refusal(Replacement::begin(&layout), "running");
    let old_cluster = cluster(&host);
    drop((server, first_server));

    // A supervisor repeats the command while the cluster is down.
    let before = host.files();
    assert_eq!(retire_obsolete(&layout, &token, None, false).await.unwrap(), None);
    prepare_joining(&layout, &address(&host), &token).await.unwrap();
    expect_refusal(prepare_first(&layout, &address(&host), CERTIFICATE_SECONDS), "joined");
    drop(Replacement::begin(&layout).unwrap());
    assert_eq!(host.files(), before);

    let (replacement, word) = (Replacement::begin(&layout).unwrap(), confirmation(old_cluster));
    recover_in_place(&layout.data_dir, &replacement.draft(), Some(&word), &|_| {}).unwrap();
    assert!(inherit_credentials(&layout.data_dir, &replacement.draft()).unwrap());
    assert!(replacement.commit().unwrap().unwrap().join("identity").exists());
    assert!(has_left(&layout, &token) && !Replacement::is_interrupted(&layout.data_dir));
    assert_eq!(Replacement::begin(&layout).unwrap().former_clusters(), [old_cluster]);
    let _server = serve(&host);
    assert_eq!((jobs(&host), credential(&host, "ca.pem")), (1, credential(&first, "ca.pem")));
    assert_ne!(cluster(&host), old_cluster);
}

#[tokio::test]
async fn the_data_of_another_queue_is_set_aside_only_on_request() {
    let ((first, _first_server), host) = (Machine::created(""), Machine::new());
    run_single_server(&host);
    let (token, layout, before) = (invitation(&first), layout(&host), host.files());
    expect_refusal(retire_obsolete(&layout, &token, None, false).await, "--fresh");
    expect_refusal(prepare_joining(&layout, &address(&host), &token).await, "--fresh");
    assert!(!inherit_credentials(&layout.data_dir, &host.path("heir")).unwrap());
    assert_eq!(host.files(), before);

    let previous = retire_obsolete(&layout, &token, None, true).await.unwrap();
    assert!(previous.unwrap().join("identity").exists());
    let (_server, id) = join(&host, &token).await;
    assert_eq!((id, jobs(&host)), (2, 0));
}

#[test]
fn a_new_host_is_restored_with_the_keys_of_the_backup_or_with_new_ones() {
    let (old, server) = cluster_with_a_job();
    let (backup, key) = (old.path("backup"), back_up(&old));
    drop(server);
    for has_key in [true, false] {
        let host = Machine::new();
        let (cluster, entry) = restore(&host, (&backup, &key), |restore, ca, files| {
            assert!(!restore.has_local_keys(Some(ca)) && !restore.has_newer_keys(&files));
            assert_eq!(restore.old_port("127.0.0.1", &[address(&old).member()]), Some(old.port));
            if has_key { Keys::Unsealed(files) } else { Keys::New }
        });
        assert_eq!(credential(&host, "ca.pem") == credential(&old, "ca.pem"), has_key);

        let layout = layout(&host);
        let repeated = Restore::new(&layout, &cluster, entry);
        assert!(repeated.is_repeated(has_key).unwrap());
        expect_refusal(Restore::new(&layout, &cluster, entry + 1).is_repeated(has_key), "--again");
        expect_refusal(layout.check_for_restore(true), "trial");
        fs::remove_file(&layout.config).unwrap();
        repeated.resume(&address(&host), CERTIFICATE_SECONDS).unwrap();
        let server = serve(&host);
        assert_eq!(jobs(&host), 1);
        drop(server);
        expect_refusal(repeated.resume(&other_address(&host), CERTIFICATE_SECONDS), "--again");
    }
}

#[test]
fn a_restore_in_place_keeps_the_keys_of_a_later_rotation() {
    let (host, server) = cluster_with_a_job();
    let key = back_up(&host);
    host.output(&format!("cluster rotate {MEMBER}"));
    host.output(&format!("tube put mail later {MEMBER}"));
    let rotated = credential(&host, "ca.pem");
    drop(server);
    restore(&host, (&host.path("backup"), &key), |restore, ca, files| {
        assert!(restore.has_local_keys(Some(ca)) && restore.has_newer_keys(&files));
        Keys::Local
    });
    let _server = serve(&host);
    assert_eq!((jobs(&host), credential(&host, "ca.pem")), (1, rotated));
}

#[tokio::test]
async fn a_declared_member_takes_its_keys_and_starts_over() {
    let host = Machine::new();
    let member = DeclaredMember::open(Some(host.data()), address(&host)).unwrap();
    let lock = member.claim_directory().unwrap();
    assert!(Replacement::begin(&member.layout).is_err());
    let secret = DeclaredSecret::new(&"s".repeat(32)).unwrap();
    member.take_keys(Origin::Formation, &secret).await.unwrap();
    member.prepare(CERTIFICATE_SECONDS, &BTreeMap::new()).unwrap();
    drop(lock);
    let line = format!("--config {}", member.layout.config.display());
    let server = host.serve(&line, "");
    beanpole_setup::establish(&member.layout).await.unwrap();
    expect_refusal(member.require_no_server(), "running");
    drop(server);

    member.require_no_server().and_then(|()| member.require_same_address()).unwrap();
    let moved = DeclaredMember::open(Some(host.data()), other_address(&host)).unwrap();
    expect_refusal(moved.require_same_address(), &address(&host).member());
    member.record(Fate::Recover).and_then(|()| member.forget_fate()).unwrap();
    assert_eq!(member.recorded().unwrap(), None);
    assert!(member.start_over(true).unwrap().unwrap().join("identity").exists());
    assert_eq!(member.identity(), None);
}
