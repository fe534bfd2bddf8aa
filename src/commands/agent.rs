//! `beanpole agent`: the process around `beanpole_agent`, with its files, ports and signals.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use tokio::signal::unix::SignalKind;

use super::connection::{block_on, read_token};
use super::declared::DeclaredArguments;
use super::demo::end_with_parent;
use super::error::UsageError;
use super::exit::{EXIT_ADDRESS, Step, end, failed, print, setup_failed, usage};
use super::values::{TOKEN_HELP, seconds_up_to};
use crate::http::MetricsPort;
use crate::signals::{Signals, stop_signals};
use crate::{logging, reload};
use beanpole_agent::{Figures, Libraries};
use beanpole_client::{Client, Options, OptionsError, Security};
use beanpole_config::{
    ConfigError, LogFormat, metrics_of_server, path_parser, read_dialled, read_listened,
    tls_of_agent,
};
use beanpole_metrics::Board;
use beanpole_setup::{DeclaredAccess, JoinToken, Profile, Role, Service, SetupError, state_dir};
use beanpole_system::clock::SystemClock;
use beanpole_system::listener::Listener;
use beanpole_system::open_files;
use beanpole_system::task;
use beanpole_tls::{FileError, Files, Tls};

const LISTEN_DEFAULT: &str = "127.0.0.1:11300";
const LEASE_SECONDS_DEFAULT: u64 = 10;

/// The flags of an agent's manual set-up.
const MANUAL: [&str; 6] =
    ["members", "tls_authority", "tls_certificate", "tls_key", "tls_revoked", "token_file"];

/// Run a local proxy that keeps client sessions alive during failover
#[derive(Debug, Default, Args)]
#[command(
    next_display_order = 1,
    group = ArgGroup::new("by_secret").args(["peers"]).conflicts_with_all(MANUAL).conflicts_with("join")
)]
pub(crate) struct Arguments {
    /// The address that client libraries connect to
    #[arg(long, value_name = "ADDRESS:PORT", default_value = LISTEN_DEFAULT,
          value_parser = read_listened)]
    pub listen: String,

    /// Session timeout, from 1s to 60s
    #[arg(long, value_name = "SECONDS", default_value_t = LEASE_SECONDS_DEFAULT, value_parser = seconds_up_to::<60>)]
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

    /// The client addresses of the members, separated by commas
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', display_order = 0,
          value_parser = read_dialled)]
    pub members: Vec<String>,

    #[arg(long, value_name = "TOKEN", help = TOKEN_HELP, conflicts_with_all = MANUAL)]
    pub join: Option<String>,

    #[command(flatten)]
    pub declared: DeclaredArguments,

    /// Where --join saves the credentials and the members, for later starts without it (default: that of the package,
    /// or ~/.local/state/beanpole/agent)
    #[arg(long, value_name = "DIR", value_parser = path_parser(), conflicts_with_all = MANUAL)]
    pub state_dir: Option<PathBuf>,

    /// With --join, run the agent in this process, even if the systemd unit is installed
    #[arg(long, requires = "join")]
    pub foreground: bool,

    /// Move to an unrelated cluster even while this agent's own cluster is running
    #[arg(long, conflicts_with_all = MANUAL)]
    pub force: bool,

    // The process with which the agent exits.
    #[arg(long = "end-with-parent", value_name = None, hide = true)]
    pub parent: Option<i32>,
}

/// Why an agent cannot run.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The members or the lease cannot be used.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The address for metrics cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file of TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] FileError),
    /// The token cannot be used.
    #[error("{}: {why}", path.display())]
    Token {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// What the kernel said.
        source: io::Error,
    },
    /// The operating system has refused a call.
    #[error("cannot {what}: {source}")]
    System {
        /// What the call was for.
        what: &'static str,
        /// What it said.
        source: io::Error,
    },
}

/// Who runs the agent.
enum Start {
    /// This process, with a profile or with the flags of a manual set-up.
    Here(Option<Profile>),
    /// The systemd unit, which has been started.
    Service,
    /// An agent that is already running, and follows the changed profile.
    Running,
    /// Nobody: a signal has ended the wait for the cluster.
    Stopped,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        if let Some(parent) = self.parent {
            end_with_parent(parent).map_err(failed)?;
        }
        self.check_listen_address().map_err(usage)?;
        logging::start(u8::from(self.verbose), LogFormat::Text);
        let profile = match self.prepare().map_err(setup_failed)? {
            Start::Here(profile) => profile,
            Start::Service => {
                print("The agent is running as the systemd unit beanpole-agent.\n");
                return Ok(());
            }
            Start::Stopped => return Ok(()),
            Start::Running => {
                print("The running agent takes the new credentials within seconds.\n");
                return Ok(());
            }
        };
        self.serve(std::env::var_os("BEANPOLE_METRICS"), profile).map_err(|error| match error {
            AgentError::Listen { .. } => end(EXIT_ADDRESS, error),
            AgentError::Options(_) | AgentError::Config(_) => usage(error),
            _ => failed(error),
        })
    }

    /// Refuses an agent that would connect to itself.
    pub(crate) fn check_listen_address(&self) -> Result<(), UsageError> {
        let listen = &self.listen;
        if !self.members.contains(listen) {
            return Ok(());
        }
        Err(UsageError::OfCommand(format!(
            "the agent's listen address {listen} is one of --members: choose another --listen"
        )))
    }

    /// Joins the cluster, or opens the profile of an earlier `--join`, unless the flags name the members.
    fn prepare(&self) -> Result<Start, SetupError> {
        if !self.members.is_empty() {
            return Ok(Start::Here(None));
        }
        // The unit would not get these flags.
        let has_flags = self.listen != LISTEN_DEFAULT
            || self.metrics.is_some()
            || self.lease != LEASE_SECONDS_DEFAULT
            || self.verbose;
        // systemd sets the variable for the unit's own process.
        let named = self
            .state_dir
            .clone()
            .or_else(|| std::env::var_os("STATE_DIRECTORY").map(PathBuf::from));
        let is_service = self.join.is_some()
            && named.is_none()
            && !self.foreground
            && Service::AGENT.is_available();
        if is_service && has_flags {
            let why = "the systemd unit takes its options from /etc/beanpole/agent.env: set OPTIONS there, or pass --foreground";
            return Err(SetupError::Invalid(why.to_owned()));
        }
        let dir = named
            .or_else(|| if is_service { Some(Service::AGENT.dir()) } else { state_dir("agent") });
        let missing = || {
            SetupError::Invalid(
                "no cluster specified: pass --join TOKEN or --members HOST:PORT,..".to_owned(),
            )
        };
        let homeless =
            || SetupError::Invalid("there is no home directory: pass --state-dir DIR".to_owned());
        if let Some(access) = self.declared.access()? {
            return block_on(join_declared(&dir.ok_or_else(homeless)?, &access, self.force));
        }
        let Some(token) = &self.join else {
            let dir = dir.filter(|dir| Profile::exists(dir)).ok_or_else(missing)?;
            return Ok(Start::Here(Some(Profile::open(dir)?)));
        };
        let dir = dir.ok_or_else(homeless)?;
        let token = JoinToken::read(token, Role::Agent)?;
        let is_new = !Profile::has_used(&dir, &token);
        let profile = block_on(Profile::join_or_move(dir.clone(), &token, self.force))?;
        match is_service {
            true => Service::AGENT.start(&dir).map(|()| Start::Service),
            false if is_new && profile.is_followed() => Ok(Start::Running),
            false => Ok(Start::Here(Some(profile))),
        }
    }

    /// Serves client libraries until SIGTERM or SIGINT. Then all sessions are closed, so that their reserved jobs
    /// are ready again at once. `metrics` is the value of `BEANPOLE_METRICS`. A `profile` replaces the members, the
    /// TLS files and the token, and is kept up to date.
    pub(crate) fn serve(
        &self,
        metrics: Option<OsString>,
        profile: Option<Profile>,
    ) -> Result<(), AgentError> {
        // Other variables may be those of a server on the same machine.
        let variable = metrics.map(|address| ("BEANPOLE_METRICS".into(), address));
        let metrics = metrics_of_server(self.metrics.clone(), variable.into_iter(), None)?;
        open_files::raise_limit();
        let runtime = task::runtime()
            .map_err(|source| AgentError::System { what: "start the runtime", source })?;
        task::block_on(&runtime, self.serve_until_signal(metrics, profile))
    }

    async fn serve_until_signal(
        &self,
        metrics: Option<String>,
        profile: Option<Profile>,
    ) -> Result<(), AgentError> {
        let options = Options { lease: Duration::from_secs(self.lease), ..Options::default() };
        let mut signals = Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])
            .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
        let listen = |source| AgentError::Listen { address: self.listen.clone(), source };
        let (listener, address) = Listener::bind(&self.listen).await.map_err(listen)?;
        let tls = self.tls_files().map(Tls::open).transpose()?.map(Arc::new);
        let tls = profile.as_ref().map(|it| Arc::clone(&it.tls)).or(tls);
        tls.iter().flat_map(|tls| tls.warnings()).for_each(|text| tracing::warn!("{text}"));
        reload::start(tls.as_ref(), None, &beanpole_config::AddedSettings::default())
            .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
        let mut security = Security::default();
        if let Some(tls) = &tls {
            security = security.tls(Arc::clone(tls));
        }
        if let Some(path) = &self.token_file {
            let token = read_token(path)
                .map_err(|FileError { path, why }| AgentError::Token { path, why })?;
            security = security.credentials(token);
        }
        let mut members = self.members.clone();
        let _follower = profile.as_ref().and_then(Profile::announce_follower);
        if let Some(profile) = &profile {
            profile.find_generation().await;
            (members, security) = (profile.client_addresses(), profile.security());
        }
        let client = Client::connect_with(members.clone(), options, security)?;
        // The profile's certificate is for a client only, so metrics are served without TLS.
        let tls = tls.filter(|_| profile.is_none());
        drop(profile.map(|profile| task::spawn(profile.follow(client.clone()))));
        let libraries = Arc::new(Libraries::default());
        if let Some(address) = metrics {
            let board = Arc::new(Board::of_agent(Arc::new(SystemClock::new(None))));
            MetricsPort::bind(&address)
                .and_then(|port| {
                    port.start(Arc::clone(&board), tls.as_ref().and_then(tls_of_agent), None)
                })
                .map_err(|source| AgentError::Listen { address, source })?;
            let figures = Figures::new(client.clone(), Arc::clone(&libraries));
            drop(task::spawn(figures.keep_posted(board)));
        }
        tracing::info!(
            target: "beanpole",
            members = members.join(","),
            "ready, listening on {address}"
        );
        beanpole_agent::serve(listener, client, libraries, Box::pin(signals.next())).await;
        Ok(())
    }

    /// The files of TLS; `None` without it.
    pub(crate) fn tls_files(&self) -> Option<Files> {
        self.tls_authority.is_some().then(|| Files {
            own: self.tls_certificate.clone().zip(self.tls_key.clone()),
            authority: self.tls_authority.clone(),
            revoked: self.tls_revoked.clone(),
        })
    }
}

/// The first process of a container ignores the signals that it does not handle, and this wait can be long.
async fn join_declared(
    dir: &Path,
    access: &DeclaredAccess,
    is_forced: bool,
) -> Result<Start, SetupError> {
    let mut signals = stop_signals()
        .map_err(|error| SetupError::Refused(format!("cannot install signal handlers: {error}")))?;
    tokio::select! {
        biased;
        () = signals.next() => Ok(Start::Stopped),
        profile = Profile::declare_patiently(dir, access, true, is_forced) => Ok(Start::Here(Some(profile?))),
    }
}
