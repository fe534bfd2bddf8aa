//! `beanpole cluster certificates`: creates a CA, and issues and revokes certificates.

use std::collections::BTreeSet;
use std::io::stdout;
use std::path::PathBuf;

use clap::Args;

use crate::commands::answer::{answered, show};
use crate::commands::exit::{Step, failed, say};
use beanpole_admin::table::shown;
use beanpole_config::path_parser;
use beanpole_protocol::admin::Reply;
use beanpole_tls::{Authority, FileError, certificate_host};

/// How long certificates are valid, days. One that expires unnoticed stops a cluster.
const DAYS: u32 = 3650;

/// The names of an authority's own files.
const RESERVED: [&str; 2] = ["authority", "revoked"];

/// Manual setup: create a private CA, and issue or revoke TLS certificates
///
/// Works offline. Run it on a machine outside the cluster, and copy the files.
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The CA directory; a new CA is created if it has none
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    to: PathBuf,

    /// Issue a certificate: for a member with its DNS names and IP addresses, or for an agent
    #[arg(value_name = "NAME[=HOST,..]", value_parser = holder)]
    holders: Vec<Holder>,

    /// Revoke the certificate NAME.pem by adding it to the CRL, revoked.pem
    #[arg(long, value_name = "NAME")]
    revoke: Vec<String>,

    /// How long the new certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = DAYS,
          value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

/// Somebody who gets a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Holder {
    name: String,
    hosts: Vec<String>,
}

impl Arguments {
    pub(super) fn run(self, is_json: bool) -> Step {
        let text = issue_and_revoke(&self).map_err(failed)?;
        if is_json {
            return answered(show(&Reply::Done { text }, true, shown, &mut stdout()));
        }
        say(&text);
        Ok(())
    }
}

/// Reads `NAME[=HOST,..]`.
fn holder(text: &str) -> Result<Holder, String> {
    let (name, hosts) = text.split_once('=').unwrap_or((text, ""));
    let is_good = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    if name.is_empty() || name.starts_with(['.', '-']) || !name.chars().all(is_good) {
        return Err("invalid name: expected letters, digits, `-`, `_` and `.`".to_owned());
    }
    if RESERVED.contains(&name) {
        return Err("this name is reserved for the CA's own files".to_owned());
    }
    let hosts = hosts.split(',').map(str::trim).filter(|host| !host.is_empty()).map(|host| {
        certificate_host(host)
            .ok_or_else(|| format!("invalid host `{host}`: expected a DNS name or an IP address"))
    });
    Ok(Holder { name: name.to_owned(), hosts: hosts.collect::<Result<_, _>>()? })
}

/// Makes and revokes certificates. Returns what was done, for people.
///
/// # Errors
///
/// [`FileError`]: a file is there already, or cannot be read or written.
fn issue_and_revoke(arguments: &Arguments) -> Result<String, FileError> {
    let Arguments { to, holders, revoke, days } = arguments;
    check_files(arguments)?;
    // The CA must outlive the renewals of short-lived certificates.
    let authority = Authority::open(to, DAYS.max(*days))?;
    let mut lines = Vec::new();
    for name in revoke {
        authority.revoke(name)?;
        lines.push(format!("Revoked {name}.pem: copy revoked.pem to all members and agents"));
    }
    for Holder { name, hosts } in holders {
        authority.issue(name, hosts, *days)?;
        lines.push(format!("Created {name}.pem and {name}.key"));
    }
    if !holders.is_empty() {
        lines.push(format!(
            "Each host also needs authority.pem (--tls-ca) and revoked.pem (--tls-crl) from {}. \
             Do not copy authority.key: anyone who has it can issue certificates",
            to.display()
        ));
    }
    Ok(lines.join("\n"))
}

/// Finds mistakes before anything is written, so that the corrected command can be repeated.
fn check_files(arguments: &Arguments) -> Result<(), FileError> {
    let Arguments { to, holders, revoke, .. } = arguments;
    let fail = |path, why: &str| Err(FileError { path, why: why.to_owned() });
    let mut revoked = revoke.iter().map(|name| to.join(format!("{name}.pem")));
    if let Some(path) = revoked.find(|path| !path.exists()) {
        return fail(path, "cannot revoke it: no such certificate");
    }
    let mut names = BTreeSet::new();
    for Holder { name, .. } in holders {
        let [certificate, key] = ["pem", "key"].map(|ending| to.join(format!("{name}.{ending}")));
        if !names.insert(name) {
            return fail(certificate, "named twice: list all hosts in one NAME=HOST,HOST");
        }
        if let Some(path) = [certificate, key].into_iter().find(|path| path.exists()) {
            return fail(
                path,
                "the file exists: to renew, first move the .pem and .key files away",
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_a_name_with_hosts() {
        let read = holder("queue-1=10.0.0.1, queue-1.lan").expect("both are hosts");
        assert_eq!((read.name.as_str(), read.hosts.len()), ("queue-1", 2));
        assert!(holder("app-7").expect("an agent").hosts.is_empty());
        for bad in ["", "=a", "a/b", "../a", "a b", "authority", "revoked=10.0.0.1"] {
            assert!(holder(bad).is_err(), "{bad}");
        }
    }
}
