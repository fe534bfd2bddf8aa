//! Members are killed, one after the other. The clients of an agent may notice a pause, but no error.

use std::thread;
use std::time::Duration;

use crate::support::{agent_before, alone, cluster_of};

#[test]
fn a_reserved_job_and_a_waiting_reserve_survive_their_member() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let mut worker = agent.client();
    assert_eq!(worker.ask("use jobs").expect("a reply"), "USING jobs");
    assert_eq!(worker.put("0 0 600", b"held").expect("a reply"), "INSERTED 1");
    assert_eq!(worker.ask("watch jobs").expect("a reply"), "WATCHING 2");
    assert_eq!(worker.ask("ignore default").expect("a reply"), "WATCHING 1");
    assert_eq!(worker.ask("reserve").expect("a reply"), "RESERVED 1 4\r\nheld");
    worker.send(b"reserve\r\n").expect("it reads");
    for member in 0..3 {
        cluster.kill(member);
        thread::sleep(Duration::from_millis(500));
        cluster.restart(member);
        cluster.wait_in_step();
    }
    let mut producer = agent.client();
    assert_eq!(producer.ask("use jobs").expect("a reply"), "USING jobs");
    assert_eq!(producer.put("0 0 600", b"next").expect("a reply"), "INSERTED 2");
    assert_eq!(worker.reply_line().expect("a reply"), "RESERVED 2 4\r\nnext");
    for command in ["touch 1", "bury 2 0", "release 1 0 0", "list-tube-used"] {
        let expected = match command {
            "touch 1" => "TOUCHED",
            "bury 2 0" => "BURIED",
            "release 1 0 0" => "RELEASED",
            _ => "USING jobs",
        };
        assert_eq!(worker.ask(command).expect("a reply"), expected, "to {command}");
    }
}
