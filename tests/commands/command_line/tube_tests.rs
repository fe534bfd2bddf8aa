//! `beanpole tube` with a real server.

use std::path::Path;

use crate::support::{Ended, Server, ServerOptions, Target, run_to_end, tube_command};

fn tube(data: &Path, arguments: &[&str]) -> Ended {
    run_to_end(&mut tube_command(data, arguments)).expect("it ends")
}

#[test]
fn rules_are_refused_as_a_whole_and_outlive_a_restart() {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let data = scratch.path().join("data");
    let options = ServerOptions { data: Some(data.clone()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    drop(server.connect());
    let ended = tube(&data, &["set", "m*", "max_jobs=1", "expire=1h"]);
    let expected = "PATTERN  RULE      VALUE\nm*       expire    1h\nm*       max_jobs  1\n";
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), expected), "{}", ended.stderr);
    for (change, words) in [
        (&["max_jobs=2", "schedule=* * * * *"][..], "name the tube"),
        (&["max_jobs=2", "failed_to=m*"], "invalid tube name"),
        (&["max_jobs=2", "max_jobs=3"], "twice"),
    ] {
        let ended = tube(&data, &[&["set", "m*"], change].concat());
        assert!(matches!(ended.code, Some(1 | 5)), "{ended:?}");
        assert!((ended.stdout + &ended.stderr).contains(words), "{words}");
    }
    server.restart();
    let mut client = server.connect();
    assert_eq!(tube(&data, &["show"]).stdout, expected);
    assert_eq!(client.ask("use mail").expect("it serves"), "USING mail");
    assert_eq!(client.put("0 0 9", b"x").expect("it serves"), "INSERTED 1");
    assert_eq!(client.put("0 0 9", b"x").expect("it serves"), "OUT_OF_MEMORY");
}
