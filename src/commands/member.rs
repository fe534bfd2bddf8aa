//! `beanpole member`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures_util::future::BoxFuture;

use super::connection::block_on;
use super::exit::{
    EXIT_ADDRESS, Step, backup_failed, data_dir_status, end, failed, keep_files_private, print,
    usage,
};
use super::preflight;
use super::server::server_failed;
use crate::http::MetricsPort;
use crate::logging;
use crate::server::{self, Declared, Reexec, RunError};
use crate::signals::stop_signals;
use beanpole_admin::AdminSocket;
use beanpole_config::{
    Loaded, LogFormat, MemberFlags, PORT_DEFAULT, Settings, check_declared_member,
    metrics_of_server, path_parser, read_declaration, review_declaration,
};
use beanpole_declared::{Declaration, Fate, Peers};
use beanpole_metrics::Board;
use beanpole_protocol::admin::{Administrator, ClusterStatus, PHASE_WAITING, Reply, Request};
use beanpole_protocol::parse_seconds;
use beanpole_raft::{REPAIR_WAIT_MAX, StartError};
use beanpole_server::access::Names;
use beanpole_server::{Address, ServerError};
use beanpole_setup::{DeclaredMember, HostLock, MemberAddress, SetupError};
use beanpole_system::clock::SystemClock;
use beanpole_system::disk::RealDisk;
use beanpole_system::{open_files, task};
use beanpole_tools::backup;

/// The process has to be started again (EX_TEMPFAIL of sysexits).
const EXIT_RESTART: u8 = 75;

/// With this many directories `previous-N`, a member with a damaged log no longer replaces itself, which would add one.
const PREVIOUS_MAX: usize = 3;

/// The peers must report a leader twice, this far apart. The first report may rest on the vote of this member's last process.
const QUORUM_RECHECK: Duration = Duration::from_secs(5);

/// How often the declaration is read again. A change applies when two reads agree.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);

/// Run a member of a cluster that forms and repairs itself from a peer list
#[derive(Debug, Args)]
#[command(
    after_help = "Start each host with the same declaration, in any order. See docs/deploy/declared.md.\n\
                  Exit status: as the server's, and 75 if the member starts over and has to be restarted."
)]
pub(super) struct Arguments {
    /// The file with the peers and their secret, which is read again when it changes
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    declaration: PathBuf,

    /// This host, as the peer list has it (default: its host name)
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<String>,

    /// The data directory (default: BEANPOLE_DATA_DIR, or ~/.local/state/beanpole/member)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    data_dir: Option<PathBuf>,

    /// Delay a stop for up to this time while it would cost the quorum, or leave an agent without a member. A second signal ends the delay
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = duration)]
    stop_wait: Duration,

    /// For a member after the third in the list, spend this much of that time waiting for a new list to remove it
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = duration)]
    leave_wait: Duration,

    /// Check the declaration, its secrets and these options, and exit
    #[arg(long)]
    check_config: bool,

    /// Check only what would keep a running member from starting again, and exit
    #[arg(long, hide = true)]
    check_restart: bool,

    /// Check only what would make a start fail, including the data directory, and exit
    #[arg(long, hide = true)]
    check_start: bool,

    #[command(flatten)]
    flags: MemberFlags,
}

/// Answers the admin socket while the data directory is empty.
struct Waiting(Arc<Peers>);

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        if self.leave_wait > self.stop_wait {
            return Err(usage("--leave-wait is a part of --stop-wait, and cannot be longer"));
        }

        let declaration = read_declaration(&self.declaration, &[]).map_err(usage)?;
        let member = self.member(&declaration)?;
        let peers = Peers::new(member.address.member(), declaration);
        let early = self.flags.before_file(std::env::vars_os()).map_err(usage)?;
        let metrics = metrics_of_server(early.metrics, std::iter::empty(), None).map_err(usage)?;
        // Before a new member takes an id, with which it could not start.
        let (life, mut config) =
            check_declared_member(&self.flags, std::env::vars_os()).map_err(usage)?;
        logging::start(early.verbose, early.log_format.unwrap_or(LogFormat::Text));
        if self.check_restart {
            return check_tokens(&member).and_then(|()| member.check_keys().map_err(usage));
        }
        if self.check_start {
            return self.check_start(&member, &peers.declaration());
        }
        let mistakes = review(&self.declaration, &peers.declaration());
        if self.check_config {
            self.check(&member, &peers.declaration(), mistakes)?;
            config.server.data_dir = Some(member.layout.data_dir.clone());
            config.server.listen = Address::Unix(PathBuf::new());
            preflight::warn(&config, Some(&member.address.member_listen()));
            print("The declaration is valid for this host.\n");
            return Ok(());
        }
        // A running cluster may have such a declaration, and its members must be able to restart.
        mistakes.iter().for_each(|it| tracing::warn!(target: "beanpole", "{it}"));
        // The unit retries while another server has the directory, which is futile if the start would then fail.
        if matches!(HostLock::require_no_server(&member.layout), Err(SetupError::Refused(_))) {
            self.check_start(&member, &peers.declaration())?;
        }
        open_files::raise_limit();
        block_on(async {
            let mut stop = stop_signals().map_err(failed)?;
            let host = Arc::new(lock(&member)?);
            // All hosts have the same mistake, so refusing to restart would end in an outage.
            if let Some(why) = &peers.declaration().invalid_table {
                if !member.layout.has_data() {
                    return Err(usage(why));
                }
                let saved = member.saved_clients(&peers.declaration().secret);
                peers.declare(read_declaration(&self.declaration, &saved));
            }
            self.check_conversion(&member)?;
            prepare_data(&host, &member, &peers).await?;
            task::spawn(reload(Arc::clone(&peers), self.declaration.clone()));
            tokio::select! {
                () = stop.next() => return Ok(()),
                ready = bootstrap(&host, &member, &peers, metrics) => ready?,
            }
            match member.write_files(&host, life, self.flags.values()) {
                // A full disk must not keep a member from starting.
                Err(error) if member.layout.config.exists() => {
                    tracing::warn!(target: "beanpole", "starting with the flags of the last start: {error}");
                }
                prepared => prepared.map_err(unusable)?,
            }
            task::spawn(async move { host.wait_for_server().await });
            task::spawn(save_clients(Arc::clone(&peers), member.clone()));
            let (stop_wait, leave_wait) = (self.stop_wait, self.leave_wait);
            self.serve(member, Declared { peers, stop, stop_wait, leave_wait }).await
        })
    }

    fn member(&self, declaration: &Declaration) -> Step<DeclaredMember> {
        let known = known_address(self.address.as_deref());
        let is_unnamed = known.is_none();
        let address = MemberAddress::of_peer(&known.unwrap_or_else(host_name), PORT_DEFAULT)
            .map_err(usage)?;
        let mut member = DeclaredMember::at(self.data_dir.clone(), address).map_err(unusable)?;
        if is_unnamed && !declaration.peers.contains(&member.address.member()) {
            let why =
                "this host has no name yet: wait for it, or pass --address (ADDRESS= for the unit)";
            member.address = member.last_address().ok_or_else(|| end(EXIT_RESTART, why))?;
        }
        Ok(member)
    }

    /// Changes nothing, and takes no lock.
    fn check(
        &self,
        member: &DeclaredMember,
        declaration: &Declaration,
        mut mistakes: Vec<String>,
    ) -> Step {
        let (address, peers) = (member.address.member(), &declaration.peers);
        mistakes.extend(declaration.invalid_table.clone());
        if !peers.contains(&address) {
            mistakes.push(format!(
                "{address} is not in the peer list: {}. List it, or correct --address",
                peers.join(", ")
            ));
        }
        if !mistakes.is_empty() {
            return Err(usage(mistakes.join("\n")));
        }
        self.check_start(member, declaration)
    }

    /// The part of [`Self::check`] that a start does not tolerate.
    fn check_start(&self, member: &DeclaredMember, declaration: &Declaration) -> Step {
        if let Some(why) = &declaration.invalid_table
            && !member.layout.has_data()
        {
            return Err(usage(why));
        }
        if HostLock::is_interrupted(&member.layout.data_dir) {
            tracing::warn!(target: "beanpole", "the data directory was not checked: the next start has to finish replacing it");
            return Ok(());
        }
        check_tokens(member)?;
        let is_alone = declaration.peers.len() == 1;
        member.check(is_alone).map_err(refused)?;
        member.check_keys().map_err(usage)?;
        self.check_conversion(member)
    }

    /// A created member must not silently lose its settings.
    fn check_conversion(&self, member: &DeclaredMember) -> Step {
        let Some(config) = member.converted_config().map_err(usage)? else { return Ok(()) };
        match self.flags.lacking(&config, |name| std::env::var_os(name).is_some()).join(", ") {
            keys if keys.is_empty() => Ok(()),
            keys => Err(usage(format!(
                "a declared member does not read {}, which sets {keys}: pass these as flags or BEANPOLE_* variables \
                 (in /etc/beanpole/member.env for the unit), or remove them there",
                config.display()
            ))),
        }
    }

    async fn serve(&self, member: DeclaredMember, declared: Declared) -> Step {
        let layout = &member.layout;
        let flags = Settings { data_dir: Some(layout.data_dir.clone()), ..Settings::default() };
        let variables = self.flags.remaining(std::env::vars_os()).into_iter();
        let mut loaded = Loaded::read(Some(&layout.config), &flags, variables).map_err(usage)?;
        let check = super::reread::RereadDeclaration(self.declaration.clone());
        loaded.config.server.settings_check = Some(Arc::new(check));
        loaded.warnings.iter().for_each(|warning| tracing::warn!(target: "beanpole", "{warning}"));
        let peers = Arc::clone(&declared.peers);
        let restart = Reexec::new(std::env::args_os().skip(1).collect(), "--check-restart");
        let inherited = crate::activation::inherited_socket().map_err(failed)?;
        let Err(error) = server::run(loaded.config, inherited, Some(declared), restart).await
        else {
            return Ok(());
        };
        let RunError::Server(ended) = &error else { return Err(server_failed(&error)) };
        let fate = match (ended, member.identity()) {
            (ServerError::Expelled(_), Some(identity)) => {
                peers.fate(identity, member.is_rolled_back()).await
            }
            (ServerError::Start(StartError::Open(cause)), Some(identity))
                if cause.is_damaged_log() =>
            {
                let mut stop = stop_signals().map_err(failed)?;
                tokio::select! {
                    fate = fate_of_damaged_log(&member, &peers, identity, cause) => fate,
                    () = stop.next() => return Ok(()),
                }
            }
            // The others refuse a copy to a member that was rolled back or removed.
            (ServerError::Start(StartError::Open(cause)), Some(identity))
                if cause.is_repairable() =>
            {
                peers.fate(identity, member.is_rolled_back()).await
            }
            _ => None,
        };
        let Some(fate) = fate else { return Err(server_failed(&error)) };
        member.record(fate).map_err(unusable)?;
        tracing::warn!(target: "beanpole", "{fate}: exiting, and starting over at the next start");
        Err(ExitCode::from(EXIT_RESTART))
    }
}

/// The value of `--address`, or else the host's name. `None` early in the boot of a host that DHCP names.
pub(super) fn known_address(typed: Option<&str>) -> Option<String> {
    let typed = typed.filter(|it| !it.is_empty()).map(str::to_owned);
    typed.or_else(|| Some(host_name()).filter(|it| it.split('.').next() != Some("localhost")))
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().replace("(none)", "localhost")
}

/// A running member keeps its last valid tokens after a wrong edit of their file, but a start refuses that file.
fn check_tokens(member: &DeclaredMember) -> Step {
    let settings = beanpole_config::read_file(&member.layout.config).ok();
    let tokens = settings.and_then(|it| it.tokens).filter(|path| path.exists());
    tokens.as_deref().map(Names::open).transpose().map(drop).map_err(usage)
}

/// Waits until the other peers have a quorum, which proves that they have every job.
async fn fate_of_damaged_log(
    member: &DeclaredMember,
    peers: &Peers,
    identity: (u128, u64),
    cause: impl Error,
) -> Option<Fate> {
    let others_can_have_quorum = peers.declaration().peers.len() > 2;
    if !others_can_have_quorum {
        return None;
    }
    if member.previous_count() >= PREVIOUS_MAX {
        tracing::error!(
            target: "beanpole",
            "this member has started over {PREVIOUS_MAX} times, so its disk may be failing. Replace the disk. To use it \
             again, delete the directories previous-N in {} once the other peers have a quorum, and start this member",
            member.layout.data_dir.display()
        );
        return None;
    }
    tracing::error!(target: "beanpole", "{cause}. This member replaces itself as soon as the other peers have a quorum");
    let decided = async {
        let mut was_led = false;
        loop {
            // Like a member that was rolled back, it has lost what it has acknowledged.
            was_led = match peers.fate(identity, true).await {
                Some(Fate::RolledBack) if was_led => return Fate::DamagedLog,
                Some(Fate::RolledBack) => true,
                Some(other) => return other,
                None => false,
            };
            tokio::time::sleep(QUORUM_RECHECK).await;
        }
    };
    tokio::time::timeout(REPAIR_WAIT_MAX, decided).await.ok()
}

/// Logs the warnings about a declaration, and returns its mistakes.
fn review(path: &Path, declaration: &Declaration) -> Vec<String> {
    let review = review_declaration(path, declaration);
    review.warnings.iter().for_each(|it| tracing::warn!(target: "beanpole", "{it}"));
    review.mistakes
}

fn lock(member: &DeclaredMember) -> Step<HostLock> {
    let locked =
        HostLock::require_no_server(&member.layout).and_then(|()| HostLock::take(&member.layout));
    locked.map_err(|error| match error {
        // The unit retries after this status, and the other process may be about to end.
        SetupError::Refused(_) => end(EXIT_ADDRESS, error),
        _ => unusable(error),
    })
}

/// Refuses data that cannot serve here, and does what the last process has recorded for it.
async fn prepare_data(host: &HostLock, member: &DeclaredMember, peers: &Peers) -> Step {
    let (fate, identity) =
        (member.recorded().map_err(unusable)?, member.identity().unwrap_or_default());
    let may_recover = fate == Some(Fate::Recover) && peers.may_still_recover(identity).await;
    let is_alone = peers.declaration().peers.len() == 1;
    let plan =
        host.plan_declared_start(&member.address, is_alone, may_recover).await.map_err(refused)?;
    let log = |text: &str| tracing::warn!(target: "beanpole", "{text}");
    if plan.needs_queue() {
        let (draft, word) = (host.new_draft().map_err(failed)?, backup::confirmation(identity.0));
        log(&backup::recover_in_place(&member.layout.data_dir, &draft, Some(&word), &log)
            .map_err(backup_failed)?
            .text);
    }
    let previous = host.carry_out(&plan, 0).map_err(unusable)?.previous;
    let Some(fate) = fate else { return Ok(()) };
    if fate == Fate::Recover && !may_recover {
        log("not recovering: the word was removed, or the other peers have a quorum");
        return Ok(());
    }
    let place = previous.map(|it| format!("in {}", it.display()));
    tracing::warn!(target: "beanpole", "{fate}: its previous data is {}", place.as_deref().unwrap_or("deleted"));
    Ok(())
}

/// Never completes.
async fn reload(peers: Arc<Peers>, path: PathBuf) {
    let mut last = None;
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let (file, before) = (path.clone(), peers.declaration());
        // The disk may hang.
        if let Ok(read) = task::blocking(move || read_declaration(&file, &before.clients)).await {
            // A file that is being written can be valid without its last tables.
            if last.replace(read.clone()).as_ref() == Some(&read) {
                let (file, changed) =
                    (path.clone(), read.clone().ok().filter(|it| *it != *peers.declaration()));
                peers.declare(read);
                if let Some(new) = changed {
                    let mistakes =
                        task::blocking(move || review(&file, &new)).await.unwrap_or_default();
                    mistakes.iter().for_each(|it| tracing::warn!(target: "beanpole", "{it}"));
                }
            }
        }
    }
}

/// Never completes. It is apart from `reload`, so that a hung data disk does not delay a revocation.
async fn save_clients(peers: Arc<Peers>, member: DeclaredMember) {
    let mut saved = None;
    loop {
        let declaration = peers.declaration();
        if !saved.as_ref().is_some_and(|it| Arc::ptr_eq(it, &declaration)) {
            let (member, new) = (member.clone(), Arc::clone(&declaration));
            // The server reports a full or failing disk, and the next round retries.
            let result = task::blocking(move || member.save_clients(&new)).await;
            saved = matches!(result, Ok(Ok(()))).then_some(declaration);
        }
        tokio::time::sleep(RELOAD_INTERVAL).await;
    }
}

/// Waits until the data directory belongs to a cluster, and meanwhile answers health checks and `cluster status`.
async fn bootstrap(
    host: &Arc<HostLock>,
    member: &DeclaredMember,
    peers: &Arc<Peers>,
    metrics: Option<String>,
) -> Step {
    let keys = |origin| -> BoxFuture<'static, Result<(), String>> {
        let (host, member, declaration) = (Arc::clone(host), member.clone(), peers.declaration());
        Box::pin(async move {
            member
                .receive_keys(&host, origin, &declaration.secret)
                .await
                .map_err(|it| it.to_string())
        })
    };
    let (dir, listen) = (&member.layout.data_dir, member.address.member_listen());
    let joined = async {
        let joined = peers.bootstrap(&listen, (Arc::new(RealDisk), dir), &keys).await;
        joined.map_err(|error| match error.kind() {
            std::io::ErrorKind::AddrInUse | std::io::ErrorKind::AddrNotAvailable => {
                cannot_listen(&listen, &error)
            }
            _ => end(data_dir_status(&error), format!("cannot use {}: {error}", dir.display())),
        })
    };
    if member.layout.has_data() {
        return joined.await;
    }

    let metrics = metrics.unwrap_or_else(|| member.address.default_metrics());
    let port = MetricsPort::bind(&metrics).map_err(|error| cannot_listen(&metrics, &error))?;
    let board = Arc::new(Board::new(Arc::new(SystemClock::new(None))));
    board.enter(PHASE_WAITING);
    let socket = AdminSocket::bind(dir).map_err(unusable)?;
    let answering = async {
        drop(tokio::join!(port.show(board), socket.run(Arc::new(Waiting(Arc::clone(peers))))));
        std::future::pending::<!>().await
    };
    tokio::select! {
        joined = joined => joined,
        never = answering => match never {},
    }
}

impl Administrator for Waiting {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        let problems = self.0.problems();
        let advice = if problems.is_empty() {
            "asking the other peers".to_owned()
        } else {
            problems.join("; ").replace("waiting: ", "")
        };
        let reply = match request {
            Request::Status => Reply::Status(ClusterStatus {
                phase: PHASE_WAITING.to_owned(),
                advice: Some(advice),
                ..ClusterStatus::default()
            }),
            _ => Reply::refused(format!("this peer is not a member yet: {advice}")),
        };
        Box::pin(async move { reply })
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    parse_seconds(text)
        .map(|seconds| Duration::from_secs(seconds.into()))
        .map_err(|error| error.to_string())
}

fn refused(error: SetupError) -> ExitCode {
    if matches!(error, SetupError::Invalid(_)) { usage(error) } else { unusable(error) }
}

fn unusable(error: impl Error + 'static) -> ExitCode {
    end(data_dir_status(&error), error)
}

fn cannot_listen(address: &str, error: &std::io::Error) -> ExitCode {
    end(
        EXIT_ADDRESS,
        format!(
            "cannot listen on {address}: {error}. Stop the program that has this port, or change it in `peers` or with --metrics"
        ),
    )
}
