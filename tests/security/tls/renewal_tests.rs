//! A renewal with certificates that the other members would reject.

use std::fs;
use std::process::Command;

use rustix::process::Signal;

use super::{has, run_openssl};
use crate::monitoring::metrics::{get, port};
use crate::support::{Cluster, ClusterOptions, Target, cluster_options, run_to_end, wait_for_log};

/// Renews a member's certificate as a public CA does, without `clientAuth`.
fn renew_for_servers_only(cluster: &Cluster, member: usize) {
    let (name, ip) = (format!("member-{}", member + 1), cluster.address(member).ip());
    let certificates = cluster.certificates();
    let extensions = format!("subjectAltName=IP:{ip}\nextendedKeyUsage=serverAuth\n");
    fs::write(certificates.dir.join("extensions"), extensions).expect("the directory is writable");
    run_openssl(&certificates, &format!("req -new -key {name}.key -subj /CN={name} -out request"));
    let sign = "x509 -req -in request -CA authority.pem -CAkey authority.key -extfile extensions";
    run_openssl(&certificates, &format!("{sign} -out renewed"));
    let [from, to] = ["renewed", &format!("{name}.pem")].map(|file| certificates.dir.join(file));
    fs::rename(from, to).expect("the directory is writable");
}

fn assert_metrics(cluster: &Cluster, member: usize, valid: u8, failed: u8) {
    let log = wait_for_log(|| cluster.log(member), "metrics are at");
    let port = log.lines().rev().find_map(port).expect("the log names the port");
    let metrics = get(port, "/metrics").body;
    assert!(metrics.contains(&format!("\nbeanpole_certificate_valid {valid}\n")), "{metrics}");
    let reload = format!("\nbeanpole_reload_failed{{files=\"certificates\"}} {failed}\n");
    assert!(metrics.contains(&reload), "{metrics}");
}

fn cluster(members: u8) -> Cluster {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let options = ClusterOptions { members, has_tls: true, flags, ..cluster_options() };
    Cluster::start_with(options).expect("it needs no privileges")
}

#[test]
fn failover_works_after_a_renewal_without_client_auth() {
    let _alone = crate::support::alone();
    if !has("openssl") {
        return;
    }
    let mut cluster = cluster(3);
    for member in 0..3 {
        renew_for_servers_only(&cluster, member);
        cluster.signal(member, Signal::HUP);
        wait_for_log(|| cluster.log(member), "lacks the extended key usage clientAuth");
        assert_metrics(&cluster, member, 1, 1);
    }
    let leader = cluster.leader();
    cluster.kill(leader);
    let successor = cluster.leader();
    cluster.wait_serving(successor);
    assert_eq!(cluster.client(successor).put("1 0 60", b"x").expect("a reply"), "INSERTED 1");
}

#[test]
fn a_bad_certificate_fails_the_config_check_but_not_the_start() {
    if !has("openssl") {
        return;
    }
    let mut cluster = cluster(1);
    cluster.kill(0);
    renew_for_servers_only(&cluster, 0);
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.args(["--check-config", "--config"]).arg(cluster.data(0).with_file_name("config.toml"));
    let checked = run_to_end(&mut command).expect("it ends");
    assert_eq!(checked.code, Some(5), "{}", checked.stderr);
    assert!(checked.stderr.contains("lacks the extended key usage clientAuth"), "{checked:?}");
    cluster.restart(0);
    let warning = "lacks the extended key usage clientAuth";
    let since_warning = || cluster.log(0).split_once(warning).unwrap_or_default().1.to_owned();
    wait_for_log(since_warning, "metrics are at");
    assert_metrics(&cluster, 0, 0, 0);
}
