//! A member that has changed its user can open its port again, although the new user could not bind it.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::support::{Client, Cluster, PATIENCE, cluster_of, left_out};

/// Only root can bind this port.
const PORT: u16 = 900;

#[test]
#[ignore = "release: long"]
fn a_member_that_became_another_user_serves_again_when_the_majority_is_back() {
    if !rustix::process::geteuid().is_root() {
        return left_out("a member that becomes another user: this takes root");
    }
    let mut cluster = cluster_of(2);
    let address = SocketAddr::new(cluster.address(1).ip(), PORT);
    run_as_nobody(&mut cluster, &[("port = 11300", &format!("port = {PORT}"))]);
    loses_its_majority_and_serves_again(&mut cluster, || Client::to(address));

    let socket = cluster.data(1).with_file_name("clients");
    let unix = format!("listen = \"unix:{}\"", socket.display());
    run_as_nobody(&mut cluster, &[(&format!("listen = \"{}\"", address.ip()), &unix)]);
    loses_its_majority_and_serves_again(&mut cluster, || Client::unix(&socket));
}

/// Restarts the second member as another user, with these replacements in its configuration.
fn run_as_nobody(cluster: &mut Cluster, words: &[(&str, &str)]) {
    cluster.kill(1);
    let data = cluster.data(1);
    let home = data.parent().expect("it is in the directory of the member");
    let path = home.join("config.toml");
    let config = fs::read_to_string(&path).expect("the member has read it");
    let config = words.iter().fold(config, |config, (old, new)| config.replacen(old, new, 1));
    fs::write(&path, format!("user = \"nobody\"\n{}", config.replace("user = \"nobody\"\n", "")))
        .expect("the directory of a test is writable");
    run("chown", &["-R", "nobody"], &data);
    run("chmod", &["711"], home.parent().expect("all members have theirs in one"));
    cluster.spawn(1);
}

fn run(program: &str, arguments: &[&str], path: &Path) {
    let status = Command::new(program).args(arguments).arg(path).status();
    assert!(status.is_ok_and(|status| status.success()), "{program}");
}

fn loses_its_majority_and_serves_again(
    cluster: &mut Cluster,
    connect: impl Fn() -> std::io::Result<Client>,
) {
    let serves = |_: &mut Cluster| connect().and_then(|mut it| it.ask("list-tube-used")).is_ok();
    cluster.wait_for("the member to serve", PATIENCE, serves);
    cluster.kill(0);
    cluster.wait_for("its clients to be turned away", PATIENCE, |it| !serves(it));
    cluster.spawn(0);
    cluster.wait_for("the member to serve again", PATIENCE, serves);
}
