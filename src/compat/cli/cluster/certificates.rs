//! The arguments of `beanpole cluster certificates`.

use std::path::PathBuf;

use clap::Args;

pub use crate::commands::cluster::certificates::Holder;
use crate::commands::cluster::certificates::{Arguments, DAYS, holder, issue_and_revoke};
use beanpole_config::path_parser;
use beanpole_tls::FileError;

/// `beanpole cluster certificates ..`
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct CertificatesArguments {
    /// The CA directory; a new CA is created if it has none
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub to: PathBuf,

    /// Issue a certificate: for a member with its DNS names and IP addresses, or for an agent
    #[arg(value_name = "NAME[=HOST,..]", value_parser = holder)]
    pub holders: Vec<Holder>,

    /// Revoke the certificate NAME.pem by adding it to the CRL, revoked.pem
    #[arg(long, value_name = "NAME")]
    pub revoke: Vec<String>,

    /// How long the new certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = DAYS,
          value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub days: u32,
}

/// Makes and revokes certificates. Returns what was done, for people.
///
/// # Errors
///
/// [`FileError`]: a file is there already, or cannot be read or written.
pub fn run(arguments: &CertificatesArguments) -> Result<String, FileError> {
    let CertificatesArguments { to, holders, revoke, days } = arguments.clone();
    issue_and_revoke(&Arguments { to, holders, revoke, days, ..Default::default() })
}
