//! A data directory belongs to one process at a time.

use std::fs::{self, File, TryLockError};
use std::thread;

use crate::support::{Client, Machine};

const SERVER: &str = "-l unix:socket -b jobs";
const READY: &str = "ready, listening";

#[test]
fn a_directory_stays_locked_after_its_lock_file_is_deleted() {
    let host = &Machine::new();
    let mut server = host.start(SERVER, READY);
    host.output("backup -b jobs --to copy");
    fs::write(host.path("config"), format!("data_dir = {:?}", host.path("jobs"))).unwrap();
    fs::remove_file(host.path("jobs/lock")).unwrap();
    // Each of them waits two seconds for the lock.
    thread::scope(|scope| {
        for (line, code, words) in [
            ("-l 127.0.0.1 -p 0 -b jobs", 10, "in use by another server"),
            (SERVER, 10, "in use by another server"),
            ("recover --from jobs --to new", 1, "a server is running in it"),
            ("restore --from copy --config config --force", 1, "a server is running in it"),
        ] {
            scope.spawn(move || {
                let ended = host.run(line);
                assert!(ended.code == Some(code) && ended.stderr.contains(words), "{ended:?}");
            });
        }
    });
    assert!(!host.path("jobs/lock").exists());
    let connect = || Client::unix(&host.path("socket")).unwrap();
    assert_eq!(connect().put("0 0 60", b"kept").unwrap(), "INSERTED 1");
    server.kill();
    let _server = host.start(SERVER, READY);
    assert_eq!(connect().ask("delete 1").unwrap(), "DELETED");
}

#[test]
fn a_server_and_a_process_that_only_locks_the_file_exclude_each_other() {
    let host = Machine::new();
    let mut server = host.start(SERVER, READY);
    // This is all that a host sees of a lock on NFS.
    let file = File::open(host.path("jobs/lock")).unwrap();
    assert!(matches!(file.try_lock(), Err(TryLockError::WouldBlock)));
    server.kill();
    file.lock().unwrap();
    assert_eq!(host.run("-l 127.0.0.1 -p 0 -b jobs").code, Some(10));
}
