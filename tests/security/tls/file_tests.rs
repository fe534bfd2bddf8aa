//! Certificate, key and CRL files, exchanged with OpenSSL.

use std::fs;
use std::process::Command;

use super::port_tests::server;
use super::{certificates, has, openssl, run_openssl};
use crate::support::{Certificates, Ended, Target, run_to_end, wait_for_log};

const GENERATE_CRL: &str = "ca -gencrl -config ca.cnf -cert authority.pem -keyfile authority.key";

/// A version 1 certificate, which recent releases of OpenSSL no longer issue by default.
const VERSION_1: &str = include_str!("version-1.pem");

fn beanpole(certificates: &Certificates, arguments: &str) -> Ended {
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    run_to_end(command.current_dir(&certificates.dir).args(arguments.split(' '))).expect("it ends")
}

/// Prepares `openssl ca`. Without `crlnumber` in `settings`, it writes version 1 CRLs.
fn configure_ca(certificates: &Certificates, settings: &str) {
    let config =
        format!("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n{settings}");
    for (name, text) in [("ca.cnf", config.as_str()), ("index", ""), ("number", "01\n")] {
        fs::write(certificates.dir.join(name), text).expect("the directory is writable");
    }
}

#[test]
fn issued_certificates_pass_strict_verification_for_each_address() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=[::1],host:11390", "--days", "1"]);
    certificates.add(&["agent"]).expect("the CA is reopened");
    let verify = "verify -x509_strict -CAfile authority.pem -crl_check -CRLfile revoked.pem";
    for check in [
        "-purpose sslclient m.pem agent.pem",
        "-purpose sslserver -verify_ip ::1 m.pem",
        "-purpose sslserver -verify_hostname host m.pem",
    ] {
        run_openssl(&certificates, &format!("{verify} {check}"));
    }
    // `--days` does not shorten the life of the CA.
    run_openssl(&certificates, "x509 -in authority.pem -checkend 300000000");
}

#[test]
fn a_mistake_in_the_certificates_command_changes_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["old", "half"]);
    fs::remove_file(certificates.dir.join("half.pem")).expect("it exists");
    let count = || fs::read_dir(&certificates.dir).expect("it exists").count();
    let before = count();
    for (arguments, cause) in [
        (". new old", "the file exists"),
        (". half", "the file exists"),
        (". new new", "named twice"),
        (". new=https://host", "invalid host"),
        (". new --revoke new", "no such certificate"),
        ("typo --revoke old", "no such certificate"),
    ] {
        let ended = beanpole(&certificates, &format!("cluster certificates --to {arguments}"));
        assert_eq!(count(), before, "{arguments}");
        assert!(ended.code != Some(0) && ended.stderr.contains(cause), "{ended:?}");
    }
}

#[test]
fn an_unusable_file_is_reported_with_the_real_cause() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=127.0.0.1"]);
    for (name, text) in
        [("empty", ""), ("v1", VERSION_1), ("cut", &VERSION_1[..200]), ("text", "404")]
    {
        fs::write(certificates.dir.join(name), text).expect("the directory is writable");
    }
    configure_ca(&certificates, "");
    run_openssl(&certificates, &format!("{GENERATE_CRL} -crldays 1 -out v1.crl"));
    run_openssl(&certificates, "ec -in m.key -aes128 -passout pass:secret -out traditional");
    run_openssl(&certificates, "pkey -in m.key -aes128 -passout pass:secret -out pkcs8");
    let good = "--check-config --tls-certificate m.pem --tls-key m.key \
                --tls-authority authority.pem --tls-revoked revoked.pem";
    for (replaced, file, cause) in [
        ("m.pem", "empty", "the file is empty"),
        ("m.pem", "v1", "X.509 version 1"),
        ("m.pem", "cut", "invalid PEM: an END line is missing"),
        ("m.pem", "text", "invalid certificate"),
        ("m.key", "empty", "the file is empty"),
        ("m.key", "traditional", "the file contains an encrypted private key"),
        ("m.key", "pkcs8", "the file contains an encrypted private key"),
        ("authority.pem", "empty", "the file is empty"),
        ("revoked.pem", "empty", "the file is empty"),
        ("revoked.pem", "v1.crl", "version 1 CRLs"),
    ] {
        let ended = beanpole(&certificates, &good.replace(replaced, file));
        assert!(ended.stderr.contains(&format!("{file}: {cause}")), "{file}: {ended:?}");
        assert_eq!(ended.code, Some(5));
    }
    let old_root = beanpole(&certificates, &good.replace("authority.pem", "v1"));
    assert_eq!(old_root.code, Some(0), "a root CA may be version 1: {old_root:?}");
}

#[test]
fn an_older_crl_in_the_same_file_does_not_hide_a_revocation() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=127.0.0.1", "stolen"]);
    let path = certificates.dir.join("revoked.pem");
    let read = || fs::read(&path).expect("it exists");
    let old = read();
    certificates.revoke("stolen").expect("it exists");
    fs::write(&path, [old, read()].concat()).expect("it is writable");
    let (server, address) = server(&certificates, "m", &["--tls-verify-clients"]);
    let ask = |holder| openssl(&address, &certificates, Some(holder), "use a\r\n").0;
    assert_eq!([ask("m"), ask("stolen")], ["USING a\r\n", ""]);
    wait_for_log(|| server.log(), "only the newest one is used");
}

#[test]
fn an_expired_crl_is_a_warning() {
    if !has("openssl") {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=127.0.0.1"]);
    configure_ca(&certificates, "crlnumber=number\n");
    let dates = "-crl_lastupdate 200101000000Z -crl_nextupdate 210101000000Z";
    run_openssl(&certificates, &format!("{GENERATE_CRL} {dates} -out revoked.pem"));
    let flags = "--check-config --tls-certificate m.pem --tls-key m.key \
                 --tls-authority authority.pem --tls-revoked revoked.pem";
    let ended = beanpole(&certificates, flags);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.stderr.contains("expired on Jan  1 00:00:00 2021"), "{ended:?}");
}

#[test]
fn tls_ca_and_tls_crl_are_the_same_settings_as_their_aliases() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let certificates = certificates(&dir, &["m=127.0.0.1"]);
    let check = |flags: &str, variables: &[(&str, &str)], file: &str| {
        fs::write(certificates.dir.join("toml"), file).expect("the directory is writable");
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.args(
            "--check-config --config toml --tls-certificate m.pem --tls-key m.key".split(' '),
        );
        command.env_clear().args(flags.split_whitespace()).envs(variables.iter().copied());
        run_to_end(command.current_dir(&certificates.dir)).expect("it ends")
    };
    let overridden = "tls_authority = 'missing'\ntls_revoked = 'missing'";
    let variables = [("BEANPOLE_TLS_CA", "authority.pem"), ("BEANPOLE_TLS_CRL", "revoked.pem")];
    for ended in [
        check("--tls-ca authority.pem --tls-crl revoked.pem", &[], overridden),
        check("", &variables, overridden),
        check("", &[], "tls_ca = 'authority.pem'\ntls_crl = 'revoked.pem'"),
    ] {
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
        assert!(ended.stdout.contains("\ntls_authority = \"authority.pem\""), "{ended:?}");
        assert!(ended.stdout.contains("\ntls_revoked = \"revoked.pem\""), "{ended:?}");
    }
    for ended in [
        check("", &[], "tls_ca = 'a'\ntls_authority = 'b'"),
        check("", &[variables[1], ("BEANPOLE_TLS_REVOKED", "b")], ""),
    ] {
        assert!(ended.code == Some(5) && ended.stderr.contains("different values"), "{ended:?}");
    }
    // The agent fails on the file before it dials.
    let agent =
        "agent --listen 127.0.0.1:0 --members 127.0.0.1:1 --tls-ca authority.pem --tls-crl m.pem";
    let ended = beanpole(&certificates, agent);
    assert!(ended.stderr.contains("m.pem: expected a CRL"), "{ended:?}");
}
