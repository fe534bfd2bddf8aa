//! The commands that start a server after a restore, a recovery or a change of the setup.

use std::fs;

use super::terminal::{LOCAL, READY, REMOTE, Terminal, start};
use crate::support::CREATED;

#[test]
#[ignore = "release: long"]
fn pasted_commands_start_what_a_restore_or_a_recovery_has_written() {
    let terminal = Terminal::new();
    let (host, mut server) = (&terminal.host, terminal.create());
    let (before, address) = (terminal.queue(LOCAL), format!("127.0.0.1 --port {}", host.port));
    terminal.run(&format!("beanpole backup --to copy {LOCAL}"));
    terminal.run(&format!("beanpole cluster recovery-key {LOCAL} > key"));
    let join = terminal.advised(&format!("beanpole cluster invite {LOCAL}"), "beanpole join");
    server.kill();
    let expect_queue = |line: &str, words: &str, options: &str| {
        let _server = start(host, line, words);
        assert_eq!(terminal.queue(options), before, "{line}");
    };

    expect_queue(
        &terminal
            .advised("beanpole restore --from copy -b 'a b'", "beanpole cluster create")
            .replace("HOST", &address),
        CREATED,
        "-b 'a b'",
    );
    let join = format!("{} -b 'a b'", join.replace(" HOST", &format!(" {address}")));
    expect_queue(&terminal.advised(&join, "beanpole --config"), READY, "-b 'a b'");

    let recover = terminal.confirmed(&format!("beanpole cluster recover {LOCAL} --to 'c d'"));
    expect_queue(&terminal.advised(&recover, "beanpole cluster create"), CREATED, REMOTE);

    let restore = format!("beanpole restore --from copy --address {address} -b 'e f'");
    expect_queue(&restore, CREATED, "-b 'e f'");
    expect_queue(
        &terminal.advised(&format!("{restore} --recovery-key key"), "beanpole --config"),
        READY,
        "-b 'e f'",
    );
}

#[test]
#[ignore = "release: long"]
fn pasted_commands_make_a_single_server_a_declared_member_and_back_it_up() {
    let terminal = Terminal::new();
    let host = &terminal.host;
    let mut single = start(host, &format!("beanpole -l 127.0.0.1 -p 0 {LOCAL}"), READY);
    terminal.fill();
    let (before, address) = (terminal.queue(LOCAL), format!("127.0.0.1:{}", host.port + 90));
    single.kill();
    fs::write(
        host.path("cluster.toml"),
        format!("peers = ['{address}']\nsecret_file = 'secret'\n"),
    )
    .unwrap();
    terminal.run(&format!("umask 077; echo {} > secret", "0123456789abcdef".repeat(4)));

    let member = format!("beanpole member --declaration cluster.toml --address {address} {LOCAL}");
    let create = terminal.advised(&member, "beanpole cluster create");
    start(host, &create.replace(" HOST", &format!(" 127.0.0.1 --port {}", host.port)), CREATED)
        .kill();
    let _member = start(host, &member, READY);
    assert_eq!(terminal.queue(LOCAL), before);
    terminal.paste(&terminal.fix(LOCAL, "beanpole backup").replace("DIR", "copy"), &[]);
    terminal.expect_gone("(backup)");
}

#[test]
fn a_server_that_cannot_start_names_the_salvage() {
    let terminal = Terminal::new();
    let serve = format!("beanpole -l unix:socket {LOCAL}");
    let mut server = start(&terminal.host, &serve, READY);
    terminal.fill();
    let before = terminal.queue(LOCAL);
    server.kill();
    std::fs::write(terminal.host.path("it's mine/identity"), [0; 64]).unwrap();
    let salvage = terminal.advised(&serve, "beanpole recover");
    terminal.run(&salvage.replace("DIR", r#""it's mine""#));
    let _salvaged = terminal.host.serve("-l unix:socket -b NEW", READY);
    assert_eq!(terminal.queue("-b NEW"), before);
}
