//! Certificate renewals. Members must switch to valid certificates, and keep the old ones otherwise.
//!
//! In a manual setup, OpenSSL issues the new certificates. The members of a created cluster issue their own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::scene::{Scene, hurting, production};
use super::{FaultError, Installed, up};
use crate::history::{Audit, Topic};
use beanpole_testbed::{AGENT_CERTIFICATE, Cluster, Random, host_name, run};

/// The certificate of a member of a created cluster, among its credentials.
const MEMBER_CERTIFICATE: &str = "member.pem";

/// What is wrong with a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// Public CAs issue such certificates.
    ServerAuthOnly,
    WrongHost,
    UnknownIssuer,
}

const DEFECTS: [Defect; 3] = [Defect::ServerAuthOnly, Defect::WrongHost, Defect::UnknownIssuer];

/// Members get new certificates. In a manual setup, so do the agents, which have to notice that without a signal.
pub(super) fn install_good(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    production(cluster)?;
    let mut fault = hurting(&[], "renewed and reloaded", |_| Ok(()));
    if cluster.is_created() {
        for &member in &scene.members {
            fault.audits.push(make_due(cluster, member)?);
        }
    } else {
        issue(cluster, AGENT_CERTIFICATE, "agent.beanpole.test", None)?;
        renew(cluster, &scene.members)?;
    }
    for &member in &scene.members {
        let what = format!("member {member} uses its renewed certificate");
        fault.audits.push(audit(cluster, member, &on_disk(cluster, member)?, what));
    }
    Ok(fault)
}

/// Each member gets a certificate with another defect. Healing installs valid ones.
pub(super) fn install_bad(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    production(cluster)?;
    let members = scene.members.clone();
    let note = "certificates that peers would reject";
    let valid = members.iter().map(|&member| on_disk(cluster, member));
    let valid = valid.collect::<Result<Vec<_>, _>>()?;
    let mut fault = hurting(&[], note, move |cluster| match cluster.is_created() {
        true => put_back(cluster, &members, &valid),
        false => renew(cluster, &members),
    });
    let defects = DEFECTS.into_iter().cycle().skip(random.index(DEFECTS.len()));
    for (&member, defect) in scene.members.iter().zip(defects) {
        let old = on_disk(cluster, member)?;
        match cluster.is_created() {
            true => issue_for_own_key(cluster, member, defect)?,
            false => issue(cluster, &holder(member), &host_name(member), Some(defect))?,
        }
        up::reload(cluster, &[member], "certificates")?;
        let what = format!("member {member} keeps its certificate if the new one is {defect:?}");
        fault.audits.push(audit(cluster, member, &old, what));
    }
    Ok(fault)
}

/// Signs the certificate of a member of a created cluster again, with so little life left that it has to renew it.
fn make_due(cluster: &mut Cluster, member: usize) -> Result<Audit, FaultError> {
    let dir = credentials(cluster, member);
    for step in [
        &format!("-x509toreq -in {MEMBER_CERTIFICATE} -key member.key -out new.pem"),
        "-req -in new.pem -CA ca.pem -CAkey ca.key -days 3 -out new.pem",
    ] {
        openssl(&dir, &format!("x509 -copy_extensions copy {step}"))?;
    }
    let due = read(&dir.join("new.pem"))?;
    rename(&dir, "new.pem", MEMBER_CERTIFICATE)?;
    // The member loads the file at one check, and renews it at the next.
    for _ in 0..2 {
        up::reload(cluster, &[member], "certificates")?;
    }
    let renewed = cluster.wait_until("a new certificate", up::UP_WITHIN, |cluster| {
        on_disk(cluster, member).is_ok_and(|certificate| certificate != due)
    });
    let what = format!("member {member} renews a certificate that is due");
    Ok(Audit::new(Topic::Safeguards, what, renewed.err()))
}

fn put_back(
    cluster: &mut Cluster,
    members: &[usize],
    certificates: &[String],
) -> Result<(), FaultError> {
    for (&member, certificate) in members.iter().zip(certificates) {
        let dir = credentials(cluster, member);
        let written = fs::write(dir.join("new.pem"), certificate);
        written.map_err(|error| FaultError::not_healed(error.to_string()))?;
        rename(&dir, "new.pem", MEMBER_CERTIFICATE)?;
    }
    up::reload(cluster, members, "certificates")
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
    let dir = cluster.certificates().dir;
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout new.key";
    openssl(&dir, &format!("{} {key}", request(holder, host, "authority", defect)))?;
    ["key", "pem"]
        .into_iter()
        .try_for_each(|kind| rename(&dir, &format!("new.{kind}"), &format!("{holder}.{kind}")))
}

/// Replaces the certificate of a member of a created cluster. Its key stays, as in its own renewals.
fn issue_for_own_key(cluster: &Cluster, member: usize, defect: Defect) -> Result<(), FaultError> {
    let (dir, host) = (credentials(cluster, member), host_name(member));
    openssl(&dir, &format!("{} -key member.key", request(&host, &host, "ca", Some(defect))))?;
    rename(&dir, "new.pem", MEMBER_CERTIFICATE)
}

/// The arguments with which OpenSSL writes `new.pem`, without those for its key. `ca` names the files of the CA.
fn request(holder: &str, host: &str, ca: &str, defect: Option<Defect>) -> String {
    let has = |one| defect == Some(one);
    let host = if has(Defect::WrongHost) { "other.beanpole.test" } else { host };
    let usage = if has(Defect::ServerAuthOnly) { "serverAuth" } else { "serverAuth,clientAuth" };
    let issuer = if has(Defect::UnknownIssuer) {
        String::new()
    } else {
        format!("-CA {ca}.pem -CAkey {ca}.key")
    };
    format!(
        "req -x509 -config /dev/null -days 90 -subj /CN={holder} -addext subjectAltName=DNS:{host} \
         -addext extendedKeyUsage={usage} -out new.pem {issuer}"
    )
}

fn openssl(dir: &Path, arguments: &str) -> Result<(), FaultError> {
    let mut command = Command::new("openssl");
    // A certificate that begins now would not be valid yet after a later `clock-jump`.
    command.envs(beanpole_testbed::clock_of_yesterday());
    run(command.current_dir(dir).args(arguments.split_whitespace())).map_err(FaultError::not_taken)
}

fn credentials(cluster: &Cluster, member: usize) -> PathBuf {
    cluster.data(member).join("credentials")
}

fn on_disk(cluster: &Cluster, member: usize) -> Result<String, FaultError> {
    read(&match cluster.is_created() {
        true => credentials(cluster, member).join(MEMBER_CERTIFICATE),
        false => cluster.certificates().dir.join(format!("{}.pem", holder(member))),
    })
}

fn read(path: &Path) -> Result<String, FaultError> {
    fs::read_to_string(path).map_err(|error| FaultError::not_taken(error.to_string()))
}

fn rename(dir: &Path, from: &str, to: &str) -> Result<(), FaultError> {
    fs::rename(dir.join(from), dir.join(to))
        .map_err(|error| FaultError::not_taken(error.to_string()))
}

/// Checks which certificate a member presents in a handshake.
fn audit(cluster: &mut Cluster, member: usize, expected: &str, what: String) -> Audit {
    let mut command = Command::new("timeout");
    command.args(["10", "openssl", "s_client", "-no-CAfile", "-connect"]);
    command.arg(cluster.tls_address(member).to_string()).stdin(Stdio::null());
    let (dir, client) = match cluster.is_created() {
        true => (cluster.profile_dir("app"), "client"),
        false => (cluster.certificates().dir, AGENT_CERTIFICATE),
    };
    command.args(["-cert", &format!("{client}.pem"), "-key", &format!("{client}.key")]);
    command.current_dir(dir);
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
