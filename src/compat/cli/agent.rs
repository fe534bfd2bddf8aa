//! The arguments of `beanpole agent`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::commands::agent;
use crate::commands::values::seconds_up_to;
use beanpole_config::{path_parser, read_dialled, read_listened};
use beanpole_tls::Files;

/// `beanpole agent ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole agent",
    bin_name = "beanpole agent",
    about = "Run a local proxy that keeps client sessions alive during failover"
)]
pub struct AgentArguments {
    /// The client addresses of the members, separated by commas
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', required = true,
          value_parser = read_dialled)]
    pub members: Vec<String>,

    /// The address that client libraries connect to
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:11300",
          value_parser = read_listened)]
    pub listen: String,

    /// Session timeout, from 1s to 60s
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = seconds_up_to::<60>)]
    pub lease: u64,

    /// Serve metrics and health checks by HTTP at ADDR: HOST:PORT, or a port of 127.0.0.1 (default:
    /// BEANPOLE_METRICS, or off)
    #[arg(long, value_name = "ADDR")]
    pub metrics: Option<String>,

    /// Connect with TLS, and verify members with the CA certificates in FILE
    #[arg(long = "tls-ca", visible_alias = "tls-authority", value_name = "FILE", value_parser = path_parser())]
    pub tls_authority: Option<PathBuf>,

    /// The certificate of this agent, for mutual TLS
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires_all = ["tls_authority", "tls_key"])]
    pub tls_certificate: Option<PathBuf>,

    /// The private key of that certificate
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "tls_certificate")]
    pub tls_key: Option<PathBuf>,

    /// Reject certificates that are revoked by the CRLs in FILE
    #[arg(long = "tls-crl", visible_alias = "tls-revoked", value_name = "FILE", value_parser = path_parser(), requires = "tls_authority")]
    pub tls_revoked: Option<PathBuf>,

    /// Authenticate with the token in FILE, as printed by `beanpole token new`
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "tls_authority")]
    pub token_file: Option<PathBuf>,

    /// Log each connection
    #[arg(long, short = 'V')]
    pub verbose: bool,
}

impl AgentArguments {
    /// The lease.
    pub fn lease(&self) -> Duration {
        Duration::from_secs(self.lease)
    }

    /// The files of TLS; `None` without it.
    pub fn tls_files(&self) -> Option<Files> {
        self.converted().tls_files()
    }

    pub(in crate::compat) fn converted(&self) -> agent::Arguments {
        agent::Arguments {
            members: self.members.clone(),
            listen: self.listen.clone(),
            lease: self.lease,
            metrics: self.metrics.clone(),
            tls_authority: self.tls_authority.clone(),
            tls_certificate: self.tls_certificate.clone(),
            tls_key: self.tls_key.clone(),
            tls_revoked: self.tls_revoked.clone(),
            token_file: self.token_file.clone(),
            verbose: self.verbose,
            ..Default::default()
        }
    }
}
