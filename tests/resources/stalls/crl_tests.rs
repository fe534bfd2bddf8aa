//! A CRL of the largest size fits the smallest memory budget.

use std::fs;
use std::process::Command;

use beanpole_testbed::run;
use tempfile::TempDir;

use crate::resources::memory::peak_bytes;
use crate::support::{Certificates, Server, ServerOptions, Target, left_out};

/// Their PEM takes 3.8 MiB, and 4 MiB are allowed.
const ENTRIES: u64 = 110_000;

const CA_CONFIG: &str =
    "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ncrlnumber=number\n";
const GENERATE: &str = "ca -gencrl -config ca.cnf -cert authority.pem -keyfile authority.key -crldays 9 -out revoked.pem";

/// An empty server with the smallest budget, and a CRL with this many entries. `None` without OpenSSL.
fn server(entries: u64) -> Option<(Server, TempDir)> {
    if Command::new("openssl").arg("version").output().is_err() {
        left_out("a large CRL: openssl is not installed");
        return None;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let program = Target::Beanpole.program().expect("the tests have built it");
    let certificates =
        Certificates::make(&program, dir.path(), &["m=127.0.0.1"]).expect("they are new");
    let entry = |serial| {
        format!(
            "R\t400101000000Z\t200101000000Z\t{:016X}\tunknown\t/CN={serial}\n",
            (1_u64 << 60) + serial
        )
    };
    let index: String = (0..entries).map(entry).collect();
    for (name, text) in [("ca.cnf", CA_CONFIG), ("index", index.as_str()), ("number", "01\n")] {
        fs::write(dir.path().join(name), text).expect("the directory is writable");
    }
    run(Command::new("openssl").current_dir(dir.path()).args(GENERATE.split(' '))).expect("a CRL");
    let mut flags = certificates.flags("m");
    flags.extend(["--tls-listen=127.0.0.1:0", "--memory=96M"].map(str::to_owned));
    Some((Server::start(Target::Beanpole, ServerOptions { flags, ..Default::default() }), dir))
}

/// As [`server`], with the largest CRL.
pub(crate) fn server_with_large_crl() -> Option<(Server, TempDir)> {
    server(ENTRIES)
}

#[test]
fn a_large_crl_takes_a_small_multiple_of_its_size() {
    let Some(((small, _files), (large, dir))) = server(1).zip(server_with_large_crl()) else {
        return;
    };
    let size = fs::metadata(dir.path().join("revoked.pem")).expect("it was written").len();
    assert!(size > 3 << 20, "{size}");
    let more = peak_bytes(&large).saturating_sub(peak_bytes(&small));
    assert!(more < 5 * size, "a CRL of {size} bytes takes {more}");
}
