//! Certificate renewals. Members must switch to valid certificates, and keep the old ones otherwise.

use std::fs;
use std::process::{Command, Stdio};

use super::scene::{Scene, hurting, production};
use super::{FaultError, Installed, up};
use crate::history::{Audit, Topic};
use crate::testbed::{AGENT_CERTIFICATE, Cluster, Random, host_name, run};

/// What is wrong with a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// Public CAs issue such certificates.
    ServerAuthOnly,
    WrongHost,
    UnknownIssuer,
}

const DEFECTS: [Defect; 3] = [Defect::ServerAuthOnly, Defect::WrongHost, Defect::UnknownIssuer];

/// Members and agents get new keys and certificates. Agents have to notice that without a signal.
pub(super) fn install_good(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    production(cluster)?;
    issue(cluster, AGENT_CERTIFICATE, "agent.beanpole.test", None)?;
    renew(cluster, &scene.members)?;
    let mut fault = hurting(&[], "renewed and reloaded", |_| Ok(()));
    for &member in &scene.members {
        let what = format!("member {member} uses its renewed certificate");
        fault.audits.push(audit(cluster, member, &on_disk(cluster, member)?, what));
    }
    Ok(fault)
}

/// Each member gets a certificate with another defect. Healing issues valid ones.
pub(super) fn install_bad(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    production(cluster)?;
    let members = scene.members.clone();
    let note = "certificates that peers would reject";
    let mut fault = hurting(&[], note, move |cluster| renew(cluster, &members));
    let defects = DEFECTS.into_iter().cycle().skip(random.index(DEFECTS.len()));
    for (&member, defect) in scene.members.iter().zip(defects) {
        let old = on_disk(cluster, member)?;
        issue(cluster, &holder(member), &host_name(member), Some(defect))?;
        up::reload(cluster, &[member], "certificates")?;
        let what = format!("member {member} keeps its certificate if the new one is {defect:?}");
        fault.audits.push(audit(cluster, member, &old, what));
    }
    Ok(fault)
}

fn renew(cluster: &mut Cluster, members: &[usize]) -> Result<(), FaultError> {
    for &member in members {
        issue(cluster, &holder(member), &host_name(member), None)?;
    }
    up::reload(cluster, members, "certificates")
}

fn holder(member: usize) -> String {
    format!("member-{}", member + 1)
}

/// Replaces a key and its certificate with OpenSSL, as a CA outside beanpole would.
fn issue(
    cluster: &Cluster,
    holder: &str,
    host: &str,
    defect: Option<Defect>,
) -> Result<(), FaultError> {
    let has = |one| defect == Some(one);
    let host = if has(Defect::WrongHost) { "other.beanpole.test" } else { host };
    let usage = if has(Defect::ServerAuthOnly) { "serverAuth" } else { "serverAuth,clientAuth" };
    let issuer =
        if has(Defect::UnknownIssuer) { "" } else { "-CA authority.pem -CAkey authority.key" };
    let arguments = format!(
        "req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90 \
         -subj /CN={holder} -addext subjectAltName=DNS:{host} -addext extendedKeyUsage={usage} \
         -keyout new.key -out new.pem {issuer}"
    );
    let dir = cluster.certificates().dir;
    let mut command = Command::new("openssl");
    // A certificate that begins now would not be valid yet after a later `clock-jump`.
    command.envs(crate::testbed::clock_of_yesterday());
    run(command.current_dir(&dir).args(arguments.split_whitespace()))
        .map_err(FaultError::not_taken)?;
    ["key", "pem"].into_iter().try_for_each(|kind| {
        fs::rename(dir.join(format!("new.{kind}")), dir.join(format!("{holder}.{kind}")))
            .map_err(|error| FaultError::not_taken(error.to_string()))
    })
}

fn on_disk(cluster: &Cluster, member: usize) -> Result<String, FaultError> {
    let path = cluster.certificates().dir.join(format!("{}.pem", holder(member)));
    fs::read_to_string(path).map_err(|error| FaultError::not_taken(error.to_string()))
}

/// Checks which certificate a member presents in a handshake.
fn audit(cluster: &mut Cluster, member: usize, expected: &str, what: String) -> Audit {
    let mut command = Command::new("timeout");
    command.args(["10", "openssl", "s_client", "-no-CAfile", "-connect"]);
    command.arg(cluster.tls_address(member).to_string()).stdin(Stdio::null());
    command.args(["-cert", &format!("{AGENT_CERTIFICATE}.pem")]);
    command.args(["-key", &format!("{AGENT_CERTIFICATE}.key")]);
    command.current_dir(cluster.certificates().dir);
    let mut shown = String::new();
    let result = cluster.wait_until("a TLS handshake", up::UP_WITHIN, |_| {
        let output = command.output().map(|output| output.stdout).unwrap_or_default();
        shown = String::from_utf8_lossy(&output).into_owned();
        shown.contains("BEGIN CERTIFICATE")
    });
    let is_expected = expected.lines().all(|line| shown.contains(line));
    let wrong = (!is_expected).then(|| "it presents another certificate".to_owned());
    Audit::new(Topic::Safeguards, what, result.err().or(wrong))
}
