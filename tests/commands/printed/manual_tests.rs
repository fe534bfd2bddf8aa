//! The commands that a single server, or a cluster with a manual setup, advises.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::terminal::{LOCAL, READY, Terminal, command_in, start};
use crate::migration::import::scene::server;
use crate::support::{Machine, Target, left_out, wait_for_log};

#[test]
#[ignore = "release: long"]
fn pasted_commands_work_on_a_single_server() {
    let terminal = Terminal::new();
    let (host, port) = (&terminal.host, terminal.host.port + 1);
    let serve = format!("beanpole -l 127.0.0.1 -p {port} --tokens tokens {LOCAL}");
    fs::write(host.path("tokens"), "app;1: put=*\n").unwrap();
    let made =
        terminal.run(&terminal.advised(&serve, "beanpole token new").replace("..", "'put=*'"));
    let lines =
        format!("{}\nanonymous: put=* work=* look=* manage=*\n", command_in(&made, "app;1: "));
    fs::write(host.path("tokens"), lines).unwrap();
    let mut single = start(host, &serve, READY);
    terminal.fill();

    let bench = format!("beanpole bench 127.0.0.1:{port} --seconds 1 --tube 'b;$(c)'");
    let exempt = format!("{} {LOCAL}", terminal.advised(&bench, "beanpole tube set"));
    assert!(!terminal.paste(&exempt, &["rules"]).contains("no longer apply"));
    terminal.run(&bench);

    terminal.paste(&terminal.fix(LOCAL, "beanpole backup").replace("DIR", "copy"), &[]);
    let before = terminal.queue(LOCAL);
    single.kill();
    let restored =
        terminal.advised("beanpole restore --from copy -b 'new one'", "beanpole --data-dir");
    let _restored = start(host, &format!("{restored} -l 127.0.0.1 -p {port}"), READY);
    assert_eq!(terminal.queue("-b 'new one'"), before);
}

#[test]
fn the_import_that_a_server_advises_for_a_binlog_can_be_pasted() {
    if Target::Beanstalkd.program().is_none() {
        return left_out("the import of a binlog: beanstalkd is not installed");
    }
    let terminal = Terminal::new();
    let dir = terminal.host.path("it's mine");
    fs::create_dir(&dir).unwrap();
    let mut beanstalkd = server(Target::Beanstalkd, &dir, &[]);
    beanstalkd.connect().put("0 0 60", b"kept").unwrap();
    beanstalkd.kill();
    let (binlog, serve) = (fs::read(dir.join("binlog.1")).unwrap(), "beanpole -l 127.0.0.1 -p 0");
    terminal.run(
        &terminal.advised(&format!("{serve} {LOCAL}"), "beanpole import").replace("DIR", "new"),
    );
    let _server = start(&terminal.host, &format!("{serve} -b new"), READY);
    assert_eq!(terminal.run("beanpole tube job 1 --raw -b new"), "kept");
    assert!(fs::read(dir.join("binlog.1")).unwrap() == binlog);
}

#[test]
#[ignore = "release: long"]
fn pasted_commands_add_replace_and_remove_the_members_of_a_manual_cluster() {
    let (terminal, hosts) = (Terminal::new(), [(); 3].map(|()| Machine::new()));
    let (serve, waiting) = ("beanpole --config own.toml", "beanpole cluster add");
    configure(&terminal.host, 0o644);
    terminal.run(&terminal.advised(serve, "chmod"));
    let _first = start(&terminal.host, serve, waiting);
    terminal.run(&terminal.fix("--config own.toml", "beanpole cluster init"));
    wait_for_log(|| terminal.host.log(), READY);
    terminal.fill();
    let addresses = hosts.each_ref().map(|host| configure(host, 0o600));
    let mut servers = hosts.each_ref().map(|host| start(host, serve, waiting));

    let replace = format!("beanpole cluster replace 1 {} {LOCAL}", addresses[0]);
    terminal.paste(&terminal.advised(&replace, waiting), &["members"]);
    terminal.paste(&terminal.fix(LOCAL, waiting).replace("ADDRESS", &addresses[1]), &["members"]);
    terminal.expect_gone("(no-redundancy)");

    servers[1].kill();
    let replace = terminal.fix(LOCAL, "beanpole cluster replace");
    terminal.paste(
        &replace.replace("ID ADDRESS", &format!("3 {} {LOCAL}", addresses[2])),
        &["members"],
    );
    terminal.expect_gone("PROBLEM");

    servers[0].kill();
    let replace = format!("beanpole cluster replace 2 {} {LOCAL}", addresses[2]);
    terminal.paste(&terminal.advised(&replace, "beanpole cluster remove"), &["members"]);
    terminal.expect_gone(&addresses[0]);
}

/// Writes the configuration of a member, and a secret with this mode. Returns its member address.
fn configure(host: &Machine, mode: u32) -> String {
    let (port, address) = (host.port + 1, format!("127.0.0.1:{}", host.port + 90));
    let config = format!(
        "data_dir = \"it's mine\"\nlisten = '127.0.0.1'\nport = {port}\n[cluster]\nlisten = '{address}'\n\
         client_address = '127.0.0.1:{port}'\nsecret_file = 'our secret'\n"
    );
    fs::write(host.path("own.toml"), config).expect("the directory is writable");
    fs::write(host.path("our secret"), "0123456789abcdef".repeat(4))
        .expect("the directory is writable");
    fs::set_permissions(host.path("our secret"), fs::Permissions::from_mode(mode))
        .expect("it is ours");
    address
}
