//! An agent whose own disk hangs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::support::{Client, LoopDisk, Machine, alone, left_out};

/// Every write to this file system blocks until it is dropped.
struct Frozen<'a>(&'a Path);

impl<'a> Frozen<'a> {
    fn new(mount: &'a Path) -> Self {
        let status = Command::new("fsfreeze").arg("--freeze").arg(mount).status();
        assert!(status.expect("util-linux has it").success());
        Self(mount)
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        drop(Command::new("fsfreeze").arg("--unfreeze").arg(self.0).status());
    }
}

#[test]
#[ignore = "release: variants"]
fn an_agent_serves_while_it_cannot_save_a_change_of_members() {
    let _alone = alone();
    let disk = match LoopDisk::mount(32 << 20) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("the fault full-disk: {why}")),
    };
    let ((first, _first), second, app) = (Machine::created(""), Machine::new(), Machine::new());
    std::os::unix::fs::symlink(disk.path(), app.path("beanpole")).expect("it is ours");
    let (token, port) = (first.invite("--agent app --allow put=*"), app.port + 1);
    let line = format!("agent --join {token} --listen 127.0.0.1:{port} --foreground");
    let _agent = app.start(&line, "ready, listening");
    let _frozen = Frozen::new(disk.path());
    let _second = second.join(&first, "");
    // An agent asks for the members at least every ten seconds.
    for id in 1..=15 {
        let reply = Client::tcp(port).and_then(|mut it| it.put("0 0 60", b"x"));
        assert_eq!(reply.unwrap(), format!("INSERTED {id}"));
        std::thread::sleep(Duration::from_secs(1));
    }
    assert!(!app.log().contains("the members have changed"), "its disk was not needed");
}
