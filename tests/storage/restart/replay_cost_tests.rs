//! Checkpoints follow the cost of a replay, not only the number of commands.

use std::process::Command;

use crate::migration::import::scene::server;
use crate::support::{Target, run_to_end, wait_for_log};

#[test]
fn jobs_that_bulk_commands_change_count_towards_a_checkpoint() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Target::Beanpole, data.path(), &["--checkpoint-ops-max", "1000"]);
    let mut client = server.connect();
    client.send("put 0 0 60 1\r\nj\r\n".repeat(400).as_bytes()).expect("the server reads");
    for _ in 0..400 {
        assert!(client.reply_line().expect("the server answers").starts_with("INSERTED"));
    }
    for (from, to) in [("default", "a"), ("a", "b")] {
        let mut command = Command::new(Target::Beanpole.program().expect("it is built"));
        command.args(["tube", "move", from, "--to", to, "--yes", "-b"]).arg(data.path());
        assert_eq!(run_to_end(&mut command).expect("it ends").code, Some(0));
    }
    wait_for_log(|| server.log(), "checkpoint index=");
}
