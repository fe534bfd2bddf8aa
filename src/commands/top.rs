//! `beanpole top`.

use std::io::stdout;
use std::time::Duration;

use clap::Args;

use super::connection::{LocalArguments, RemoteArguments, Target};
use super::exit::{EXIT_NOBODY, Step, end, failed, keep_files_private, request_failed, usage};
use super::values::seconds_up_to;
use beanpole_admin::plain::ClientPorts;
use beanpole_config::client_address_in;
use beanpole_tools::top::{Order, TopError};

const ADDRESS_DEFAULT: &str = "127.0.0.1:11300";

/// Monitor a server: problems, rates and tubes
#[derive(Debug, Args)]
#[command(
    after_help = "Uses `stats`, so it also works with beanstalkd. Without an address, it shows the cluster of the \
         connection options, or else 127.0.0.1:11300."
)]
pub(super) struct Arguments {
    /// The server's client address: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(value_name = "HOST:PORT")]
    address: Option<String>,

    #[command(flatten)]
    local: LocalArguments,

    /// Refresh interval, from 1s to 1h
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds_up_to::<3600>)]
    every: u64,

    /// Print one snapshot and exit
    #[arg(long)]
    once: bool,

    #[command(flatten)]
    remote: RemoteArguments,

    /// Print the result as one line of JSON
    #[arg(long, requires = "once", display_order = 4)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let (ports, target) = match &self.address {
            Some(address) => self.at_address(address)?,
            None => self.at_cluster()?,
        };
        let (member, every) =
            (target.as_ref().map(Target::member), Duration::from_secs(self.every));
        let order = Order { ports, member, every, is_once: self.once, is_json: self.json };
        order.run(&mut stdout().lock()).map_err(|error| match error {
            TopError::Silent { .. } => end(EXIT_NOBODY, error),
            TopError::Terminal(_) => failed(error),
        })
    }

    /// The ports to watch at a typed address, and the cluster that adds what `stats` does not have.
    fn at_address(&self, address: &str) -> Step<(ClientPorts, Option<Target>)> {
        // A cluster that is merely the default may have nothing to do with the address.
        let target = match self.names_cluster() {
            true => self.remote.find_target(&self.local).map_err(usage)?,
            false => None,
        };
        Ok((self.remote.only_client_port(address).map_err(usage)?, target))
    }

    /// Like [`Self::at_address`], but asks the cluster for its ports.
    fn at_cluster(&self) -> Step<(ClientPorts, Option<Target>)> {
        let mut target = self.remote.find_target(&self.local).map_err(usage)?;
        let ports = match (target.as_ref().map(Target::client_ports), &self.local.config) {
            (Some(Ok(ports)), _) => ports,
            (Some(Err(error)), _) if matches!(target, Some(Target::Remote { .. })) => {
                return Err(request_failed(error));
            }
            // The local server has no data directory or is down, or this user may not ask it.
            (_, Some(config)) => ClientPorts::plain(&client_address_in(config).map_err(usage)?),
            (Some(Err(_)), None) => {
                target = target.filter(|_| self.names_cluster());
                ClientPorts::plain(ADDRESS_DEFAULT)
            }
            (None, None) => self.remote.only_client_port(ADDRESS_DEFAULT).map_err(usage)?,
        };
        Ok((ports, target))
    }

    fn names_cluster(&self) -> bool {
        self.local.names_member()
            || self.remote.names_remote()
            || std::env::var_os("BEANPOLE_DATA_DIR").is_some()
    }
}
