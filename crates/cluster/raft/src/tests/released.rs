//! Opens the data directory of a release with the clock at the moment when it was made: keys of
//! puts are forgotten ten minutes later. `tests/compatibility/released` checks the rest from outside.

use std::fs::File;
use std::io::Read;

use beanpole_protocol::TubeName;
use flate2::read::GzDecoder;
use sha2::{Digest, Sha256};

use super::*;
use beanpole_queue::PutKey;
use beanpole_system::disk::replace_file;

/// The prefix of all paths in the archive.
const HOME: &str = "1/data";

/// A disk with the files of `archive`.
fn unpacked(archive: &Path) -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(data()).unwrap();
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(archive).unwrap()));
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = data().join(entry.path().unwrap().strip_prefix(HOME).unwrap());
        if entry.header().entry_type().is_dir() {
            disk.create_dir(&path).unwrap();
            continue;
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        replace_file(&disk, path.parent().unwrap(), name, &bytes).unwrap();
    }
    disk
}

fn put_with_key(body: &'static [u8]) -> Action {
    let hash: [u8; 32] = Sha256::digest(body).into();
    let key = PutKey {
        key: Sha256::digest("second-key").into(),
        body: *hash.first_chunk().unwrap(),
        since: None,
    };
    let key = Some(Box::new(key));
    Action::Put { priority: 7, delay: 0, ttr: 60, body: body.into(), key }
}

#[tokio::test]
async fn keys_of_puts_that_a_release_took_are_still_known() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../tests/compatibility/released/format-1/kept.tar.gz");
    // With a wall clock that is behind, logical time continues where it was.
    let clock = TestClock::stopped(Duration::from_secs(9), Duration::ZERO, 5);
    let member = Member::start_on(&unpacked(&archive), clock, NO_CHECKPOINTS).await;
    let before = member.settled_view().await.jobs;
    member.act(Action::Use { tube: TubeName::new(b"second").unwrap() }).await;
    let job = inserted(&member.act(put_with_key(b"put with a key")).await);
    let found = before.iter().find(|stats| stats.id == job).expect("it makes no second job");
    assert_eq!((found.tube.as_str(), found.pri), ("second", 7));
    assert_eq!(member.act(put_with_key(b"another body")).await, Outcome::Reply(Reply::KeyInUse));
    member.stop().await;
}
