//! A session ticket does not outlive the client certificate behind it.

use std::fs;
use std::process::Command;
use std::time::Duration;

use beanpole_tls::{Issuer, new_key, signing_request};

use super::port_tests::server;
use super::{certificates, has};
use crate::support::{PATIENCE, wait_until};

#[test]
fn a_client_that_keeps_resuming_is_refused_when_its_certificate_has_expired() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["queue=127.0.0.1"]);
    let (_server, address) = server(&certificates, "queue", &["--tls-verify-clients"]);
    let path = |name: &str| certificates.dir.join(name);
    let [ca, ca_key] = ["authority.pem", "authority.key"].map(|it| fs::read_to_string(path(it)));
    let issuer = Issuer::new(ca.unwrap(), ca_key.unwrap(), Duration::from_secs(4)).unwrap();
    let key = new_key();
    let certificate =
        issuer.token_certificate("app", None, &signing_request(&key).unwrap()).unwrap();
    fs::write(path("app.pem"), certificate + &key).unwrap();
    fs::write(path("commands"), "list-tubes\r\nquit\r\n").unwrap();
    let is_served = |options: &str| {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-quiet", "-connect", &address]).args(options.split(' '));
        command.current_dir(&certificates.dir).stdin(fs::File::open(path("commands")).unwrap());
        command.output().expect("openssl is installed").stdout.starts_with(b"OK ")
    };
    assert!(is_served("-cert app.pem -sess_out ticket"));
    // Without the certificate, only the ticket can admit it.
    let resumes = || is_served("-sess_in ticket -sess_out ticket");
    assert!(resumes());
    wait_until("the client is refused", PATIENCE, || {
        std::thread::sleep(Duration::from_millis(250));
        !resumes()
    });
}
