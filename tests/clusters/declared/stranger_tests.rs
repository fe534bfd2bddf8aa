//! Hosts that meet two unrelated declared clusters, one of which has been restored.

use std::fs;

use super::scene::{APP, OPERATOR};
use crate::support::{MEMBER, Machine, PATIENCE, Process, wait_until};

/// A cluster of one member, with secrets of its own.
struct Single {
    server: Process,
    host: Machine,
}

impl Single {
    fn formed() -> Self {
        let host = Machine::new();
        for name in ["members", "app", "alice"] {
            fs::write(host.path(name), format!("{name:-<40}{}", host.port))
                .expect("it is writable");
        }
        let peers = format!("peers = ['{}']\nsecret_file = 'members'\n", address(&host));
        fs::write(host.path("cluster.toml"), peers + APP + OPERATOR).expect("it is writable");
        Self { server: start(&host), host }
    }

    fn restored() -> Self {
        let Self { mut server, host } = Self::formed();
        host.output(&format!("backup --to backup {MEMBER}"));
        server.kill();
        let place = format!("--address 127.0.0.1 --port {} {MEMBER}", host.port);
        host.output(&format!("restore --from backup {place} --no-start --again"));
        Self { server: start(&host), host }
    }

    fn access(&self, secret: &str) -> String {
        format!(
            "--peers {} --secret-file {}",
            address(&self.host),
            self.host.path(secret).display()
        )
    }
}

fn address(host: &Machine) -> String {
    format!("127.0.0.1:{}", host.port + 90)
}

fn start(host: &Machine) -> Process {
    let line = format!("member --declaration cluster.toml --address {}", address(host));
    let server = host.serve(&line, "ready, listening");
    wait_until("it serves", PATIENCE, || {
        host.run(&format!("cluster status {MEMBER}")).code == Some(0)
    });
    server
}

#[test]
#[ignore = "release: long"]
fn a_login_to_an_unrelated_cluster_names_another_profile() {
    let (production, staging, laptop) = (Single::restored(), Single::formed(), Machine::new());
    laptop.output(&format!("login {}", production.access("alice")));
    let login = format!("login {}", staging.access("alice"));
    let refusal = laptop.run(&login).stderr;
    assert!(refusal.contains("--profile") && !refusal.contains("superseded"), "{refusal}");
    laptop.output(&format!("{login} --profile second"));
    for (profile, Single { host, .. }) in [("default", &production), ("second", &staging)] {
        let status = laptop.json(&format!("cluster status --profile {profile}"));
        assert_eq!(status["cluster"], host.json(&format!("cluster status {MEMBER}"))["cluster"]);
    }
    let replaced = laptop.run(&format!("login {} --profile second", production.access("alice")));
    assert!(
        replaced.code == Some(0) && replaced.stderr.contains("has replaced your login"),
        "{replaced:?}"
    );
}

#[test]
fn an_agent_does_not_take_an_unrelated_restored_cluster_for_a_successor() {
    let (restored, formed, app) = (Single::restored(), Single::formed(), Machine::new());
    for (asked, flag, words, used) in [
        (&formed, "", "ready", &formed),
        (&restored, "", "belongs to an unrelated cluster", &formed),
        (&restored, "--force", "ready", &restored),
        (&formed, "", "start it once with --force", &restored),
        (&formed, "--force", "ready", &formed),
    ] {
        let line = format!("agent --listen 127.0.0.1:0 {} {flag}", asked.access("app"));
        let _agent = app.start(&line, "ready, listening");
        assert!(app.log().contains(words), "{words}");
        let members = fs::read_to_string(app.path("beanpole/agent/members")).unwrap();
        assert!(members.contains(&address(&used.host)), "{line}: {members}");
    }
}
