//! TLS on all ports: with OpenSSL as the client, with agents, and while a cluster moves to it.

mod cluster_tests;
mod file_tests;
mod port_tests;
mod probe_tests;
mod renewal_tests;
mod resumption_tests;
mod token_file_tests;

use std::io::Write;
use std::process::{Command, Stdio};

use crate::support::{Certificates, Target, left_out, run_to_end};

/// Whether a program is installed. If not, the test is left out.
fn has(program: &str) -> bool {
    let is_there = Command::new(program).arg("--version").output().is_ok();
    if !is_there {
        left_out(&format!("a test of TLS: {program} is not installed"));
    }
    is_there
}

/// The certificates of a test.
fn certificates(dir: &tempfile::TempDir, holders: &[&str]) -> Certificates {
    let program = Target::Beanpole.program().expect("the tests have built it");
    Certificates::make(&program, &dir.path().join("tls"), holders).expect("they are new")
}

/// Runs `openssl` in the CA's directory, and requires it to succeed.
fn run_openssl(certificates: &Certificates, arguments: &str) {
    let mut command = Command::new("openssl");
    command.current_dir(&certificates.dir).args(arguments.split(' '));
    let ended = run_to_end(&mut command).expect("openssl ends");
    assert_eq!(ended.code, Some(0), "openssl {arguments}: {ended:?}");
}

/// Sends commands with `openssl s_client`, and `quit`. Returns the replies, and what OpenSSL says. `holder` is
/// whose certificate it has.
fn openssl(
    address: &str,
    certificates: &Certificates,
    holder: Option<&str>,
    commands: &str,
) -> (String, String) {
    let mut command = Command::new("timeout");
    command.args([
        "60",
        "openssl",
        "s_client",
        "-quiet",
        "-verify_return_error",
        "-connect",
        address,
        "-CAfile",
    ]);
    command.arg(certificates.dir.join("authority.pem"));
    if let Some(name) = holder {
        command.arg("-cert").arg(certificates.dir.join(format!("{name}.pem")));
        command.arg("-key").arg(certificates.dir.join(format!("{name}.key")));
    }
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("openssl is installed");
    let mut input = process.stdin.take().expect("it is piped");
    // It may have ended, because it was refused.
    let _ = input.write_all(format!("{commands}quit\r\n").as_bytes());
    drop(input);
    let output = process.wait_with_output().expect("the server ends the connection");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}
