//! `beanpole monitor`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use super::connection::block_on;
use super::declared::DeclaredArguments;
use super::exit::{Step, failed, print, say_now, setup_failed, usage};
use super::following::{Follower, listen, until_signal};
use super::values::TOKEN_HELP;
use super::without_root::confirm_client;
use crate::http::{LoopbackPort, Scrapes};
use crate::logging;
use beanpole_config::{LogFormat, path_parser};
use beanpole_setup::{
    DeclaredAccess, JoinToken, Profile, Role, Service, SetupError, replace_private, state_dir,
};
use beanpole_system::disk::read_small_file;

const PORT_DEFAULT: u16 = 11385;

/// The file beside the profile with the address that Prometheus was given, and its largest size in bytes.
const LISTEN_FILE: &str = "listen";
const LISTEN_BYTES_MAX: u64 = 128;

const ADVICE: &str = "Add this to the configuration of Prometheus on this host:";

/// Serve the metrics of all members to a Prometheus on this host, and print its scrape configuration
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[arg(long, value_name = "TOKEN", help = TOKEN_HELP, conflicts_with = "peers")]
    join: Option<String>,

    #[command(flatten)]
    declared: DeclaredArguments,

    /// Where --join saves the credentials and the members, for later starts without it (default: that of the package,
    /// or ~/.local/state/beanpole/monitor)
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    state_dir: Option<PathBuf>,

    /// The loopback address for Prometheus, which is saved for later starts (default: 127.0.0.1:11385)
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = LoopbackPort::read_address)]
    listen: Option<SocketAddr>,

    /// The name of the scrape job in the printed configuration; use one for each cluster
    #[arg(long, value_name = "NAME", default_value = "beanpole", value_parser = read_job)]
    job: String,

    /// The format of the log (default: text)
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    log_format: Option<LogFormat>,

    /// Run the monitor in this process, even if the systemd unit is installed
    #[arg(long)]
    foreground: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        // systemd sets the variable for the unit's own process.
        let named = self.state_dir.clone();
        let named = named.or_else(|| std::env::var_os("STATE_DIRECTORY").map(PathBuf::from));
        let access = self.declared.access().map_err(setup_failed)?;
        // The unit takes a declared secret from /etc/beanpole/monitor.env.
        let is_meant_for_unit = named.is_none() && !self.foreground && access.is_none();
        let is_service = is_meant_for_unit && Service::MONITOR.is_available();
        let dir = match is_service {
            true => Some(Service::MONITOR.dir()),
            false => named.or_else(|| state_dir("monitor")),
        };
        let dir = dir.ok_or_else(|| usage("there is no home directory: pass --state-dir DIR"))?;
        let address = self.listen.map_or_else(|| saved_address(&dir), Ok)?;
        if is_service && address.port() == 0 {
            return Err(usage("the systemd unit needs a fixed port: change --listen"));
        }
        if is_service && self.log_format.is_some() {
            return Err(usage(
                "the systemd unit would not get --log-format: remove it, or pass --foreground",
            ));
        }
        let token = self.join.as_deref().map(|it| JoinToken::read(it, Role::Monitor)).transpose();
        let token = token.map_err(setup_failed)?;
        if is_meant_for_unit && token.is_some() {
            confirm_client(Service::MONITOR, &dir).map_err(setup_failed)?;
        }
        let is_new = token.as_ref().is_some_and(|it| !Profile::has_used(&dir, it));
        if !is_service {
            logging::start(0, self.log_format.unwrap_or(LogFormat::Text));
        }
        let profile =
            Self::profile(dir.clone(), token.as_ref(), access.as_ref()).map_err(setup_failed)?;
        if !is_service && is_new && profile.is_followed() {
            say_now("The running monitor takes the new credentials within seconds.");
            return Ok(());
        }
        if !is_service {
            let _follower = profile.announce_follower();
            return block_on(until_signal(self.serve(address, &dir, &profile, access)));
        }
        save_address(&dir, address)?;
        Service::MONITOR.start(&dir).map_err(setup_failed)?;
        say_now(&format!("The monitor is running as the systemd unit beanpole-monitor. {ADVICE}"));
        print(&Scrapes::configuration(&self.job, address));
        Ok(())
    }

    fn profile(
        dir: PathBuf,
        token: Option<&JoinToken>,
        access: Option<&DeclaredAccess>,
    ) -> Result<Profile, SetupError> {
        match (token, access) {
            (Some(token), _) => block_on(Profile::join(dir, token, false)),
            // Like an agent, it waits for the cluster to form, and leaves only one that is gone.
            (None, Some(access)) => block_on(Profile::declare(&dir, access, true, false)),
            (None, None) if Profile::exists(&dir) => Profile::open(dir),
            (None, None) => Err(SetupError::Invalid(
                "no cluster specified: pass --join TOKEN from `beanpole cluster invite --monitor NAME`, or --peers and \
                 --secret-file for a declared cluster (as OPTIONS in /etc/beanpole/monitor.env for the unit)"
                    .to_owned(),
            )),
        }
    }

    async fn serve(
        &self,
        address: SocketAddr,
        dir: &Path,
        profile: &Profile,
        access: Option<DeclaredAccess>,
    ) -> Step {
        let port = listen(address).await?;
        if self.listen.is_some() {
            save_address(dir, port.address)?;
        }
        let follower = Follower::new(dir.to_owned(), profile, Profile::listed_addresses)
            .rejoining_with(access);
        say_now(ADVICE);
        print(&Scrapes::configuration(&self.job, port.address));
        let members = profile.member_addresses().join(",");
        tracing::info!(target: "beanpole", members, "ready, listening on {}", port.address);
        let scrapes = Arc::new(Scrapes::new(port.address, follower.cluster()));
        tokio::join!(port.serve(move |request, _| scrapes.answer(request)), follower.follow());
        Ok(())
    }
}

fn saved_address(dir: &Path) -> Step<SocketAddr> {
    let path = dir.join(LISTEN_FILE);
    let read = match read_small_file(&path, LISTEN_BYTES_MAX) {
        Ok(file) => LoopbackPort::read_address(String::from_utf8_lossy(&file.bytes).trim())
            .map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Ok((Ipv4Addr::LOCALHOST, PORT_DEFAULT).into())
        }
        Err(error) => Err(error),
    };
    read.map_err(|error| failed(format!("cannot read {}: {error}", path.display())))
}

fn save_address(dir: &Path, address: SocketAddr) -> Step {
    replace_private(&dir.join(LISTEN_FILE), &format!("{address}\n")).map_err(setup_failed)
}

fn read_job(text: &str) -> Result<String, &'static str> {
    let is_valid = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    match !text.is_empty() && text.chars().all(is_valid) {
        true => Ok(text.to_owned()),
        false => Err("expected letters, digits and -_."),
    }
}
