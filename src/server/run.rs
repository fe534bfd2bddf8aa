//! Runs the server, from the checked settings to a clean stop.

use std::path::Path;
use std::sync::Arc;

use nix::unistd::{Gid, Uid, User};
use socket2::Socket;

use super::process::{Declared, RunError, ServerSignals};
use super::restart::Reexec;
use crate::http::{CONNECTIONS_MAX, MetricsPort, include_file_metrics};
use beanpole_config::Config;
use beanpole_console::Console;
use beanpole_server::{Address, BindError, Machine, Server, ServerBuilder, ServerError, Settings};
use beanpole_system::clock::Clock;
use beanpole_system::disk::may_pass;
use beanpole_system::task;

/// Descriptors for the runtime of the metrics port, its listener and its connections.
const METRICS_FILES: u64 = 8 + CONNECTIONS_MAX as u64;

/// Only root may bind a lower port.
const UNPRIVILEGED_PORT_MIN: u16 = 1024;

/// Serves clients in the current runtime, until a signal stops the process. A member uses `restart` to repair
/// damaged files.
///
/// When it returns `Ok`, all accepted commands are answered, unless a client did not read its replies, or the
/// member was not part of a majority.
///
/// # Errors
///
/// [`RunError`]. None of them loses an acknowledged job.
pub(crate) async fn run(
    config: Config,
    inherited: Option<Socket>,
    declared: Option<Declared>,
    restart: Arc<Reexec>,
) -> Result<(), RunError> {
    let peers = declared.as_ref().map(|it| Arc::clone(&it.peers));
    let signals = ServerSignals::new(&config, declared)
        .map_err(ServerError::cannot("install signal handlers"))?;
    restart.watch_signals().map_err(ServerError::cannot("install signal handlers"))?;
    // Under a limit of threads, this one must exist before optional ones take the rest. The runtime keeps it.
    drop(task::blocking(|| ()).await);
    let machine = Machine::default();
    let clock = Arc::clone(&machine.clock);
    let settings =
        Settings { peers, restart: Some(Arc::clone(&restart) as _), ..settings(&config) };
    let mut builder = ServerBuilder::from(settings).machine(machine);
    let own_address = inherited.is_none().then_some(&config.server.listen);
    if let Some(socket) = inherited {
        builder = builder.inherited_socket(restart.keep(socket).map_err(BindError::Inherited)?);
    }
    // These come first: a start that fails here must not have replaced a running server's Unix socket.
    let user = config.user.as_deref().map(find_user).transpose()?;
    let metrics = metrics_port(&config)?;
    let bound = builder.bind().await?;
    if let Some(User { name, uid, gid, .. }) = user {
        if uid != Uid::current() && !can_bind_again(&config, own_address, uid) {
            restart.forbid("the user of -u may not open its ports or its socket");
        }
        drop_to(uid, gid).map_err(|source| RunError::Become { user: name, source })?;
    }
    // It does not run before the next `await`, so health checks are answered while it opens its directory.
    let server = bound.spawn();
    if let Some(mut port) = metrics {
        let console = config.console.then(|| console(&config, &server, clock));
        (port.names, port.allows_plaintext) = (config.server.names, config.metrics_plaintext);
        port.start(server.board(), config.server.tls, console)
            .map_err(ServerError::cannot("serve metrics"))?;
    } else {
        include_file_metrics(&server.board(), config.server.tls);
    }
    Ok(signals.control(server, &restart).await?)
}

/// Completes the server's settings with what follows from the other ports of this process.
fn settings(config: &Config) -> Settings {
    let mut settings = config.server.clone();
    // Without an admin socket or a console, nobody could read the records.
    if settings.data_dir.is_none() && !config.console {
        settings.finished_memory = Some(0);
    }
    // Monitors and remote consoles read them on the member port.
    settings.posts_metrics =
        config.metrics.is_some() || settings.cluster.is_some() && settings.names.is_some();
    settings.other_files = if config.metrics.is_some() { METRICS_FILES } else { 0 };
    settings
}

/// The console is connected only when the server runs: until then, its pages need not wait for the server's thread.
fn console(config: &Config, server: &Server, clock: Arc<dyn Clock>) -> Arc<Console> {
    let console = Arc::new(Console::new(server.board(), clock, config.console_password.clone()));
    let (connected, running, administrator) =
        (Arc::clone(&console), server.running(), server.administrator());
    drop(task::spawn(async move {
        running.await;
        connected.connect(administrator);
    }));
    console
}

/// Binds the port for metrics, if there is to be one.
fn metrics_port(config: &Config) -> Result<Option<MetricsPort>, RunError> {
    let Some(address) = &config.metrics else { return Ok(None) };
    let bound = MetricsPort::bind(address);
    Ok(Some(bound.map_err(|source| BindError::Bind { address: address.clone(), source })?))
}

/// Whether a new process of this user could listen where this one does. `listen` is `None` for an inherited socket.
fn can_bind_again(config: &Config, listen: Option<&Address>, user: Uid) -> bool {
    let is_allowed = |port: u16| port == 0 || port >= UNPRIVILEGED_PORT_MIN;
    let is_owned = |dir: &Path| {
        rustix::fs::stat(Path::new(".").join(dir)).is_ok_and(|it| it.st_uid == user.as_raw())
    };
    let can_listen = listen.is_none_or(|address| match address {
        Address::Tcp { port, .. } => is_allowed(*port),
        Address::Unix(path) => path.parent().is_some_and(is_owned),
    });
    let others = [
        config.metrics.as_ref(),
        config.server.cluster.as_ref().map(|it| &it.listen),
        config.server.tls.as_ref().and_then(|it| it.listen.as_ref()),
    ];
    let mut ports =
        others.into_iter().flatten().filter_map(|it| it.rsplit(':').next()?.parse::<u16>().ok());
    can_listen && ports.all(is_allowed)
}

fn find_user(name: &str) -> Result<User, RunError> {
    match User::from_name(name).map_err(std::io::Error::from) {
        Ok(Some(user)) => Ok(user),
        // The units give up after an unknown user, but a directory service can return.
        Err(error) if may_pass(&error) => {
            Err(ServerError::cannot("look up the user")(error).into())
        }
        _ => Err(RunError::NoSuchUser(name.to_owned())),
    }
}

fn drop_to(uid: Uid, gid: Gid) -> nix::Result<()> {
    if uid == Uid::current() && gid == Gid::current() {
        return Ok(());
    }
    nix::unistd::setgroups(&[gid])?;
    nix::unistd::setgid(gid)?;
    nix::unistd::setuid(uid)
}
