//! A backup host that is upgraded too late is refused, and failed backups leave nothing behind.

use std::fs::{self, File};
use std::sync::Arc;

use beanpole_admin::AdminSocket;
use beanpole_protocol::admin::{Administrator, Reply, Request};
use beanpole_setup::Profile;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::runtime::Runtime;

use crate::migration::import::scene::server;
use crate::support::{MEMBER, Machine, Target};

/// A member that always gives this answer.
struct Mock(Value);

impl Administrator for Mock {
    fn execute(&self, _: Request) -> BoxFuture<'_, Reply> {
        Box::pin(std::future::ready(serde_json::from_value(self.0.clone()).expect("it is a reply")))
    }
}

#[test]
fn a_remote_command_before_the_last_release_is_refused_with_the_upgrade_step() {
    let (member, _server) = Machine::created("");
    let nightly = member.log_in("--backup nightly");
    for field in ["", r#""client_version":"0.6.0","#] {
        let reply = begin_backup(&nightly, &member, field);
        assert!(reply.contains("before 0.7.0: upgrade beanpole on the client's host"), "{reply}");
    }
    let clients = member.output(&format!("cluster clients {MEMBER}"));
    assert!(clients.contains("0.6.0"), "{clients}");
    // A later release may begin with a request that this one does not know.
    let unknown_first = "\"client_version\":\"0.8.0\",\"do\":\"unknown\"}\n{";
    for field in [r#""client_version":"0.7.0","#, unknown_first] {
        let reply = begin_backup(&nightly, &member, field);
        assert!(reply.contains("is_confirmed"), "{reply}");
    }
}

#[test]
fn a_backup_that_fails_its_verification_leaves_nothing_behind() {
    let host = Machine::new();
    let mut server = server(Target::Beanpole, &host.path("data"), &[]);
    (0..40).for_each(|_| drop(server.connect().put("0 0 60", &vec![b'x'; 60_000]).unwrap()));
    host.output("backup -b data --to damaged");
    let note: Value =
        serde_json::from_slice(&fs::read(host.path("damaged/backup.json")).unwrap()).unwrap();
    // Only the verification reads the end of the checkpoint.
    let file =
        fs::read_dir(host.path("damaged/checkpoints")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&file).unwrap();
    *bytes.iter_mut().nth_back(1000).unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
    let mock = Mock(json!({
        "reply": "checkpoint", "cluster": note["cluster"], "needed": 0, "newest": note["entry"],
        "is_confirmed": true, "now_nanos": 0, "applied_nanos": 0,
    }));
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    runtime.spawn(AdminSocket::bind(&host.path("damaged")).unwrap().run(Arc::new(mock)));
    for to in ["all/ --keep 2", "all/one", "all/one.tar"] {
        let ended = host.run(&format!("backup -b damaged --to {to}"));
        assert!(ended.code == Some(1) && ended.stderr.contains("all/"), "{ended:?}");
        assert_eq!(fs::read_dir(host.path("all")).unwrap().count(), 0, "{to}");
    }
}

#[test]
fn keep_removes_the_unverified_copies_of_its_series_that_an_earlier_release_has_left() {
    let host = Machine::new();
    let _server = server(Target::Beanpole, &host.path("data"), &[]);
    let (failed, recent, annotated, foreign) = ("all/n1", "all/n2", "all/n3", "all/other");
    fs::create_dir(host.path("all")).unwrap();
    for dir in [failed, recent, annotated, foreign] {
        host.output(&format!("backup -b data --to {dir}"));
        fs::remove_file(host.path(dir).join("backup.json")).unwrap();
    }
    fs::write(host.path(annotated).join("README"), "").unwrap();
    for dir in [failed, annotated, foreign] {
        File::open(host.path(dir)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    assert_eq!(host.json("backup -b data --to all/n4 --keep 9")["removed"], json!([failed]));
    assert!(!host.path(failed).exists());

    fs::create_dir_all(host.path("all/n0/checkpoints/of-another-program")).unwrap();
    File::open(host.path("all/n0")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    host.output("backup -b data --to all/n5 --keep 9");
    assert!(host.path("all/n0").exists());
}

/// Sends the first request of a backup, with this field for the version, and returns the replies.
fn begin_backup(host: &Machine, member: &Machine, version_field: &str) -> String {
    let profile = Profile::open(host.path("beanpole/profiles/default")).expect("it has logged in");
    let address = format!("127.0.0.1:{}", member.port + 90);
    let request = format!("{{{version_field}\"do\":\"checkpoint\"}}\n");
    let exchange = async {
        let mut stream =
            beanpole_tls::Stream::from(tokio::net::TcpStream::connect(&address).await?);
        profile.tls.dial(&mut stream, &address).await?;
        let (mut stream, mut replies) = (BufReader::new(stream), String::new());
        let lines = request.split_inclusive('\n').map(str::as_bytes);
        for line in [&profile.credentials.line()[..]].into_iter().chain(lines) {
            stream.write_all(line).await?;
            stream.read_line(&mut replies).await?;
        }
        std::io::Result::Ok(replies)
    };
    Runtime::new().and_then(|it| it.block_on(exchange)).expect("the member answers")
}

#[test]
fn damaged_key_files_do_not_get_into_a_backup() {
    let (member, _server) = Machine::created("");
    let has_problem = || member.output("cluster status").contains("damaged key files");
    for name in ["secret", "ca.key", "ca.pem"] {
        let path = member.data().join("credentials").join(name);
        let intact = std::fs::read(&path).unwrap();
        std::fs::write(&path, "").unwrap();
        assert!(
            member.run("backup --to nightly/ --keep 9").stderr.contains("contains no keys"),
            "{name}"
        );
        assert!(has_problem(), "{name}");
        std::fs::write(&path, intact).unwrap();
        assert!(
            member.run("backup --to nightly/ --keep 9").stderr.contains("beanpole-recovery-"),
            "{name}"
        );
        assert!(!has_problem(), "{name}");
    }
}

#[test]
fn the_nightly_backup_does_not_copy_a_trial_restore() {
    let (member, _server) = Machine::created("");
    let host = member.log_in("--backup nightly");
    host.output("backup --to nightly/ --keep 7");
    let restore = host.on_loopback("restore --trial --newest --from nightly");
    let mut trial = host.serve(&restore, "The trial is running");
    member.output("tube put mail text");
    let refused = host.run("backup --to nightly/ --keep 7");
    assert!(refused.code == Some(5) && refused.stderr.contains("trial restore"), "{refused:?}");
    assert!(host.run("tube list").stderr.contains("trial restore"));
    assert_eq!(host.json("backup --to nightly/ --keep 7 --profile default")["jobs"], 1);
    trial.kill();
    assert_eq!(host.json("backup --to nightly/ --keep 7")["jobs"], 1);
}

#[test]
fn the_newest_backup_of_a_replaced_queue_is_named() {
    let ((lost, _lost), (empty, _empty)) = (Machine::created(""), Machine::created(""));
    let all = empty.path("all");
    fs::create_dir(&all).unwrap();
    lost.output("tube put mail text");
    for (member, name) in [(&lost, "a"), (&lost, "b"), (&empty, "c")] {
        member.output(&format!("backup --to {}/{name}", all.display()));
    }
    let restored = empty.run("restore --from all --newest --data-dir new");
    assert!(restored.stderr.contains("all/c is of another queue than all/b"), "{restored:?}");
}

#[test]
fn the_backup_that_a_restore_suggests_is_the_newest() {
    let (member, _server) = Machine::created("");
    fs::create_dir(member.path("all")).unwrap();
    for name in ["b", "c", "a"] {
        member.output(&format!("backup --to all/{name}"));
    }
    let refused = member.run("restore --from all --data-dir new");
    assert!(refused.stderr.contains("such as all/a,"), "{refused:?}");
}
