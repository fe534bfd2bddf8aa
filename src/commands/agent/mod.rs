//! `beanpole agent`: the process around `beanpole_agent`, with its files, ports and signals.

mod fail_after;
mod port;
mod reach;
mod shared;
mod stopping;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use futures_util::FutureExt;
use sd_notify::NotifyState;

use self::fail_after::FailAfter;
use self::port::Port;
pub(super) use self::shared::SharedHost;
use self::shared::warn_of_enabled_servers;
use self::stopping::stop_requests;
use super::connection::{block_on, read_token};
use super::declared::DeclaredArguments;
use super::demo::end_with_parent;
use super::exit::{EXIT_ADDRESS, Step, end, failed, print, say_now, setup_failed, usage};
use super::replaced_profile::warn_if_replaced;
use super::values::{TOKEN_HELP, seconds_up_to};
use super::without_root::confirm_client;
use crate::http::MetricsPort;
use crate::{logging, reload};
use beanpole_agent::{Admission, Figures, Libraries};
use beanpole_client::{Client, Options, OptionsError, Security};
use beanpole_config::{
    ConfigError, LogFormat, SharedAgent, metrics_of_server, path_parser, read_dialled,
    read_listened, read_shared_agent, tls_of_agent,
};
use beanpole_metrics::Board;
use beanpole_protocol::parse_seconds;
use beanpole_setup::{DeclaredAccess, JoinToken, Profile, Role, Service, SetupError, state_dir};
use beanpole_system::clock::SystemClock;
use beanpole_system::open_files;
use beanpole_system::task;
use beanpole_tls::{FileError, Files, Tls};

const LISTEN_DEFAULT: &str = "127.0.0.1:11300";

/// The flags of an agent's manual set-up.
const MANUAL: [&str; 6] =
    ["members", "tls_authority", "tls_certificate", "tls_key", "tls_revoked", "token_file"];

/// Run a local proxy that keeps client sessions alive during failover
#[derive(Debug, Args)]
#[command(
    next_display_order = 1,
    group = ArgGroup::new("by_secret").args(["peers"]).conflicts_with_all(MANUAL).conflicts_with("join"),
    group = ArgGroup::new("setup").args(["join", "declaration"])
)]
pub(super) struct Arguments {
    /// The address that client libraries connect to (default: 127.0.0.1:11300, or that of the shared agent)
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = read_listened)]
    pub(super) listen: Option<String>,

    /// Give this host's jobs to other workers once it has been cut off for this long, from 1s to 60s (default: each
    /// job stays until its TTR ends)
    #[arg(long, value_name = "SECONDS", value_parser = seconds_up_to::<60>)]
    pub(super) lease: Option<u64>,

    /// Refuse puts with DRAINING once no member has served for TIME. With `off`, clients wait. --join saves it
    /// (default: the saved value, or 5s)
    #[arg(long, value_name = "TIME", value_parser = FailAfter::parse)]
    fail_after: Option<FailAfter>,

    /// After SIGTERM, wait at most this long for workers to finish their jobs (default: until each job's time is up)
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    drain_timeout: Option<u32>,

    /// Serve metrics and health checks by HTTP at ADDR: HOST:PORT, or a port of 127.0.0.1 (default:
    /// BEANPOLE_METRICS, or off)
    #[arg(long, value_name = "ADDR")]
    metrics: Option<String>,

    /// Connect with TLS, and verify members with the CA certificates in FILE
    #[arg(long = "tls-ca", visible_alias = "tls-authority", value_name = "FILE", value_parser = path_parser())]
    tls_authority: Option<PathBuf>,

    /// The certificate of this agent, for mutual TLS
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires_all = ["tls_authority", "tls_key"])]
    tls_certificate: Option<PathBuf>,

    /// The private key of that certificate
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "tls_certificate")]
    tls_key: Option<PathBuf>,

    /// Reject certificates that are revoked by the CRLs in FILE
    #[arg(long = "tls-crl", visible_alias = "tls-revoked", value_name = "FILE", value_parser = path_parser(), requires = "tls_authority")]
    tls_revoked: Option<PathBuf>,

    /// Authenticate with the token in FILE, as printed by `beanpole token new`
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "tls_authority")]
    token_file: Option<PathBuf>,

    /// Log each connection
    #[arg(long, short = 'V')]
    verbose: bool,

    /// The format of the log (default: text)
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    log_format: Option<LogFormat>,

    /// The client addresses of the members, separated by commas
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', display_order = 0,
          value_parser = read_dialled)]
    pub(super) members: Vec<String>,

    #[arg(long, value_name = "TOKEN", help = TOKEN_HELP, conflicts_with_all = MANUAL)]
    join: Option<String>,

    #[command(flatten)]
    declared: DeclaredArguments,

    /// On a running member, add or change its shared agent, as `--shared-agent` of `cluster create` and `join` does
    #[arg(long, value_name = "'ADDRESS from=NETWORK,.. PERMISSION..'", value_parser = SharedAgent::read, exclusive = true)]
    shared: Option<SharedAgent>,

    /// Be the shared agent of this declaration. On a host with systemd, the unit beanpole-member runs this for you
    #[arg(long, value_name = "FILE", value_parser = path_parser(), conflicts_with_all = MANUAL,
          conflicts_with_all = ["join", "peers", "listen"])]
    declaration: Option<PathBuf>,

    /// For the unit: this host, as the declaration's peer list has it
    #[arg(long, value_name = "HOST[:PORT]", hide = true, requires = "declaration")]
    address: Option<String>,

    /// Where --join saves the credentials and the members, for later starts without it (default: that of the package,
    /// or ~/.local/state/beanpole/agent)
    #[arg(long, value_name = "DIR", value_parser = path_parser(), conflicts_with_all = MANUAL)]
    state_dir: Option<PathBuf>,

    /// With --join or --declaration, run the agent in this process, even if the systemd unit is installed
    #[arg(long, requires = "setup")]
    foreground: bool,

    /// Move to an unrelated cluster even while this agent's own cluster is running
    #[arg(long, conflicts_with_all = MANUAL)]
    force: bool,

    /// Check these options and the files that they name, and exit
    #[arg(long, hide = true)]
    check_start: bool,

    // The process with which the agent exits.
    #[arg(long = "end-with-parent", value_name = None, hide = true)]
    parent: Option<i32>,
}

/// Why an agent cannot run.
#[derive(Debug, thiserror::Error)]
enum AgentError {
    /// The members or the lease cannot be used.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The address for metrics cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file of TLS, or that of the token, cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The agent cannot join, or cannot use its profile.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The address cannot be bound.
    #[error(
        "cannot listen on {address}: {source}. Stop and disable the program that has this port, after you have moved any jobs out of it, or choose another address with --listen (for metrics, with --metrics)"
    )]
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

/// Where an agent gets its members and credentials.
enum Source {
    /// The flags of a manual set-up.
    Flags,
    Saved(PathBuf),
    Declared(PathBuf, DeclaredAccess),
    Token(PathBuf, JoinToken),
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        if let Some(parent) = self.parent {
            end_with_parent(parent).map_err(failed)?;
        }
        self.check_listen_address().map_err(usage)?;
        let result = if self.check_start { self.check() } else { self.start() };
        result.inspect_err(|_| Port::release()).map_err(|error| match error {
            AgentError::Setup(error) => setup_failed(error),
            AgentError::Listen { .. } => end(EXIT_ADDRESS, error),
            AgentError::Options(_) | AgentError::Config(_) => usage(error),
            AgentError::File(_) | AgentError::System { .. } => failed(error),
        })
    }

    /// The saved profile is left out, because only the unit itself can reach its directory.
    fn check(&self) -> Result<(), AgentError> {
        self.declared.access()?;
        self.tls_files().map(Tls::open).transpose()?;
        self.token_file.as_deref().map(read_token).transpose()?;
        self.metrics_address()?;
        Ok(())
    }

    fn metrics_address(&self) -> Result<Option<String>, AgentError> {
        // Other variables may be those of a server on the same machine.
        let variable = std::env::vars_os().filter(|(name, _)| name == "BEANPOLE_METRICS");
        Ok(metrics_of_server(self.metrics.clone(), variable, None)?)
    }

    fn start(&self) -> Result<(), AgentError> {
        if let Some(agent) = &self.shared {
            return Ok(SharedHost::start_on_member(agent)?);
        }
        logging::start(u8::from(self.verbose), self.log_format.unwrap_or(LogFormat::Text));
        let host = self.host()?;
        let is_service = host.as_ref().is_some_and(|it| it.is_service);
        if let (Some(host), Some(declaration)) = (&host, &self.declaration) {
            if is_service {
                return Ok(host.follow(declaration, self.address.as_deref())?);
            }
            let missing = format!("{} has no shared_agent", declaration.display());
            let declared = read_shared_agent(declaration).and_then(|it| it.ok_or(missing));
            host.declare(&declared.map_err(SetupError::Invalid)?)?;
        }
        let source = self.source(host.as_ref())?;
        // Flags that name other credentials also have other permissions than the line.
        let is_own = self.members.is_empty() && self.declared.peers.is_empty();
        let shared = host.filter(|_| is_own).map(|it| it.saved()).transpose()?.flatten();
        if let Source::Token(dir, token) = &source {
            let is_running = !Profile::has_used(dir, token) && Profile::has_follower(dir);
            if is_service || is_running {
                return self.join_for_other_process(dir, token, is_service);
            }
        }
        let fail_after = match (self.fail_after, &source) {
            (None, Source::Saved(dir) | Source::Token(dir, _)) => FailAfter::saved_in(dir)?,
            (flag, _) => flag.unwrap_or_default(),
        };
        self.launch(shared, fail_after, &source)
    }

    /// Joins for the systemd unit, which it starts, or else for an agent that is running.
    fn join_for_other_process(
        &self,
        dir: &Path,
        token: &JoinToken,
        is_service: bool,
    ) -> Result<(), AgentError> {
        let before = FailAfter::saved_in(dir).ok();
        let replaced = Profile::open(dir.to_owned()).ok();
        let profile = block_on(Profile::join(dir.to_owned(), token, self.force))?;
        warn_if_replaced(replaced, &profile, "this agent's access", "invite this host again");
        self.fail_after.map(|it| it.save_in(dir)).transpose()?;
        let warning = reach::probe(&profile)?;
        if is_service {
            Service::AGENT.start(dir)?;
            print(match warning {
                None => "The agent is running as the systemd unit beanpole-agent.\n",
                Some(_) => {
                    "The systemd unit beanpole-agent has started, and keeps trying to connect.\n"
                }
            });
            print(&Service::AGENT.status_line());
            warn_of_enabled_servers();
        } else {
            print("The running agent takes the new credentials within seconds.\n");
            if before != FailAfter::saved_in(dir).ok() {
                print("--fail-after takes effect when it is restarted.\n");
            }
        }
        if let Some(warning) = warning {
            say_now(&format!("warning: {warning}"));
        }
        Ok(())
    }

    /// Refuses an agent that would connect to itself.
    pub(super) fn check_listen_address(&self) -> Result<(), String> {
        let listen = self.listen.as_deref().unwrap_or(LISTEN_DEFAULT);
        if !self.members.iter().any(|it| it == listen) {
            return Ok(());
        }
        Err(format!(
            "the agent's listen address {listen} is one of --members: choose another --listen"
        ))
    }

    /// The state directory and who runs the agent; `None` without a home directory.
    fn host(&self) -> Result<Option<SharedHost>, SetupError> {
        // The unit would not get these flags.
        let has_flags = self.listen.as_ref().is_some_and(|it| it != LISTEN_DEFAULT)
            || self.metrics.is_some()
            || self.lease.is_some()
            || self.drain_timeout.is_some()
            || self.log_format.is_some()
            || self.verbose;
        // systemd sets the variable for the unit's own process.
        let named = self
            .state_dir
            .clone()
            .or_else(|| std::env::var_os("STATE_DIRECTORY").map(PathBuf::from));
        let is_setup = self.join.is_some() || self.declaration.is_some();
        let is_meant_for_unit = is_setup && named.is_none() && !self.foreground;
        let is_service = is_meant_for_unit && Service::AGENT.is_available();
        if is_service && has_flags {
            let why = "the systemd unit takes its options from /etc/beanpole/agent.env: set OPTIONS there, or pass --foreground";
            return Err(SetupError::Invalid(why.to_owned()));
        }
        let dir = named
            .or_else(|| if is_service { Some(Service::AGENT.dir()) } else { state_dir("agent") });
        if is_meant_for_unit && let Some(dir) = &dir {
            confirm_client(Service::AGENT, dir)?;
        }
        Ok(dir.map(|dir| SharedHost { dir, is_service }))
    }

    fn source(&self, host: Option<&SharedHost>) -> Result<Source, SetupError> {
        if !self.members.is_empty() {
            return Ok(Source::Flags);
        }
        let invalid = |why: &str| SetupError::Invalid(why.to_owned());
        let missing = "no cluster specified: pass --join TOKEN or --members HOST:PORT,..";
        let homeless = "there is no home directory: pass --state-dir DIR";
        let dir = |why| host.map(|it| it.dir.clone()).ok_or_else(|| invalid(why));
        if let Some(token) = &self.join {
            host.map(SharedHost::require_no_shared_agent).transpose()?;
            return Ok(Source::Token(dir(homeless)?, JoinToken::read(token, Role::Agent)?));
        }
        let saved = || host.map_or(Ok(None), SharedHost::declared_access);
        match self.declared.access()?.map_or_else(saved, |it| Ok(Some(it)))? {
            Some(access) => Ok(Source::Declared(dir(homeless)?, access)),
            None if Profile::exists(&dir(missing)?) => dir(missing).map(Source::Saved),
            None => Err(invalid(missing)),
        }
    }

    /// Joins the cluster, or opens the profile of an earlier `--join`, unless the flags name the members.
    async fn profile(&self, source: &Source) -> Result<Option<Profile>, SetupError> {
        Ok(Some(match source {
            Source::Flags => return Ok(None),
            Source::Saved(dir) => Profile::open(dir.clone())?,
            Source::Declared(dir, access) => {
                Profile::declare(dir, access, true, self.force).await?
            }
            Source::Token(dir, token) => {
                let profile = Profile::join(dir.clone(), token, self.force).await?;
                if let Some(Err(error)) = self.fail_after.map(|it| it.save_in(dir)) {
                    tracing::warn!(target: "beanpole", %error, "--fail-after is not saved, so pass it at each start");
                }
                profile
            }
        }))
    }

    /// Serves client libraries until a signal. The port opens before the agent looks for
    /// its cluster, so that producers get their answers meanwhile, and systemd can start the workers.
    fn launch(
        &self,
        shared: Option<SharedAgent>,
        fail_after: FailAfter,
        source: &Source,
    ) -> Result<(), AgentError> {
        let listen = self.listen.as_ref().or(shared.as_ref().map(|it| &it.listen));
        let listen = listen.map_or(LISTEN_DEFAULT, String::as_str).to_owned();
        let cannot_listen = |source| AgentError::Listen { address: listen.clone(), source };
        let port = Port::inherited(&listen).map_err(cannot_listen)?;
        let metrics = self.metrics_address()?;
        open_files::raise_limit();
        let runtime = task::runtime()
            .map_err(|source| AgentError::System { what: "start the runtime", source })?;
        task::block_on(&runtime, async {
            let (drain, stop) =
                stop_requests(self.parent.is_none()).map_err(cannot_handle_signals)?;
            let limit = self.drain_timeout.map(|it| Duration::from_secs(it.into()));
            let drain = drain.map(move |()| limit).boxed();
            let port = port.map_or_else(|| Port::bind(&listen), Ok);
            let (listener, address) = port.and_then(Port::into_listener).map_err(cannot_listen)?;
            if let Some(shared) = &shared {
                tracing::info!(target: "beanpole", networks = shared.networks(), "this is a shared agent");
            } else if address.parse::<SocketAddr>().is_ok_and(|it| !it.ip().is_loopback()) {
                tracing::warn!(target: "beanpole", "every host that can reach {address} has this agent's permissions, without TLS or a password");
            }
            let lease = self.lease.map_or(Options::default().lease, Duration::from_secs);
            let client = Client::for_proxy(Options { lease, ..Options::default() }, fail_after.0)?;
            let libraries = Arc::new(Libraries::default());
            let status = format!("Applications connect to {address}.");
            drop(sd_notify::notify(&[NotifyState::Status(&status), NotifyState::Ready]));
            let served = beanpole_agent::serve(
                listener,
                shared.map(|it| Box::new(move |client| it.admits(client)) as Admission),
                client.clone(),
                Arc::clone(&libraries),
                drain,
                stop,
            );
            let connected = async {
                let profile = self.profile(source).await?;
                let _follower = profile.as_ref().and_then(Profile::announce_follower);
                let members = self.connect((&client, libraries), profile, metrics).await?;
                tracing::info!(target: "beanpole", members, "ready, listening on {address}");
                if let Some(warning) = reach::warning(&client).await {
                    tracing::warn!(target: "beanpole", "{warning}");
                }
                std::future::pending().await
            };
            tokio::select! {
                biased;
                failure = connected => failure,
                () = served => Ok(()),
            }
        })
    }

    /// Connects the client and opens the metrics port. A `profile` replaces the members, the TLS files and the token,
    /// and is kept up to date. Returns the members.
    async fn connect(
        &self,
        (client, libraries): (&Client, Arc<Libraries>),
        profile: Option<Profile>,
        metrics: Option<String>,
    ) -> Result<String, AgentError> {
        let tls = self.tls_files().map(Tls::open).transpose()?.map(Arc::new);
        let tls = profile.as_ref().map(|it| Arc::clone(&it.tls)).or(tls);
        tls.iter().flat_map(|tls| tls.warnings()).for_each(|text| tracing::warn!("{text}"));
        reload::start(tls.as_ref(), None).map_err(cannot_handle_signals)?;
        let mut security = Security::default();
        if let Some(tls) = &tls {
            security = security.tls(Arc::clone(tls));
        }
        if let Some(path) = &self.token_file {
            security = security.credentials(read_token(path)?);
        }
        let mut members = self.members.clone();
        if let Some(profile) = &profile {
            profile.find_generation().await;
            (members, security) = (profile.client_addresses(), profile.security());
        }
        client.set_security(security);
        client.set_members(&members)?;
        // The profile's certificate is for a client only, so metrics are served without TLS.
        let tls = tls.filter(|_| profile.is_none());
        drop(profile.map(|profile| task::spawn(profile.follow(client.clone()))));
        if let Some(address) = metrics {
            let board = Arc::new(Board::of_agent(Arc::new(SystemClock::new(None))));
            MetricsPort::bind(&address)
                .and_then(|port| {
                    port.start(Arc::clone(&board), tls.as_ref().and_then(tls_of_agent), None)
                })
                .map_err(|source| AgentError::Listen { address, source })?;
            let figures = Figures::new(client.clone(), libraries);
            drop(task::spawn(figures.keep_posted(board)));
        }
        Ok(members.join(","))
    }

    /// The files of TLS; `None` without it.
    fn tls_files(&self) -> Option<Files> {
        self.tls_authority.is_some().then(|| Files {
            own: self.tls_certificate.clone().zip(self.tls_key.clone()),
            authority: self.tls_authority.clone(),
            revoked: self.tls_revoked.clone(),
        })
    }
}

fn cannot_handle_signals(source: io::Error) -> AgentError {
    AgentError::System { what: "install signal handlers", source }
}
