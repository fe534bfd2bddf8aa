//! A full XFS creates no file at all, and a member of `cluster create` has two Unix sockets in its directory.

use std::fs;
use std::os::unix::fs::symlink;

use beanpole_testbed::FileSystem;

use crate::support::{
    Client, LoopDisk, MEMBER, Machine, PATIENCE, alone, left_out, wait_for_log, wait_until,
};

#[test]
#[ignore = "release: draining"]
fn a_member_and_an_agent_start_on_a_full_xfs_and_the_sockets_follow_when_there_is_space() {
    let (_alone, member, app) = (alone(), Machine::new(), Machine::new());
    let disk = match LoopDisk::mount_with(FileSystem::Xfs, 320 << 20) {
        Ok(disk) => disk,
        Err(why) => return left_out(&format!("the file system Xfs: {why}")),
    };
    for (name, host) in [("member", &member), ("app", &app)] {
        fs::create_dir(disk.path().join(name)).unwrap();
        symlink(disk.path().join(name), host.path("beanpole")).unwrap();
    }
    let server = member.create("");
    let token = member.invite("--agent app --allow put=* work=*");
    let line = format!("agent --foreground --listen 127.0.0.1:{} --join {token}", app.port);
    let agent = app.start(&line, "ready, listening");
    Client::tcp(app.port).unwrap().expect("put 0 0 60 1\r\nx", "INSERTED 1");
    disk.keep_full().unwrap();
    drop((server, agent));

    let _server = member.serve("--config beanpole/member/config.toml", "ready, listening");
    wait_for_log(|| member.log(), "this socket is created when there is space");
    let _agent = app.start(&line, "ready, listening");
    let mut worker = Client::tcp(app.port).unwrap();
    worker.expect_prefix("reserve", "RESERVED 1 1");
    worker.expect("delete 1", "DELETED");

    disk.drain().unwrap();
    let has_both = || {
        Client::unix(&member.data().join("client.sock")).is_ok()
            && member.run(&format!("cluster status {MEMBER}")).stdout.contains("leader")
    };
    wait_until("both sockets exist", PATIENCE, has_both);
}
