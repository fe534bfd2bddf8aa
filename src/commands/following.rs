//! What `console` and `monitor` share: they serve a loopback port through a profile, which they keep up to date.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::SignalKind;
use tokio::sync::watch;
use tokio::time::sleep;

use super::exit::{EXIT_ADDRESS, Step, end, failed};
use crate::http::LoopbackPort;
use crate::signals::Signals;
use beanpole_admin::Remote;
use beanpole_setup::{DeclaredAccess, Profile, SetupError};

/// The pause between two refreshes.
const INTERVAL: Duration = Duration::from_secs(5);

/// Selects the addresses to publish.
type Addresses = fn(&Profile) -> Vec<String>;

/// Publishes the members and the credentials of a profile.
pub(super) struct Follower {
    dir: PathBuf,
    addresses: Addresses,
    cluster: watch::Sender<Arc<Remote>>,
    access: Option<DeclaredAccess>,
}

impl Follower {
    /// `profile` is the one in `dir`.
    pub(super) fn new(dir: PathBuf, profile: &Profile, addresses: Addresses) -> Self {
        let cluster = watch::Sender::new(cluster_of(profile, addresses));
        Self { dir, addresses, cluster, access: None }
    }

    /// With a declared secret, it also follows a cluster that has a new CA, as after a restore without the recovery key.
    pub(super) fn rejoining_with(self, access: Option<DeclaredAccess>) -> Self {
        Self { access, ..self }
    }

    pub(super) fn cluster(&self) -> watch::Receiver<Arc<Remote>> {
        self.cluster.subscribe()
    }

    /// The profile is read again each time, because other commands change it too.
    pub(super) async fn refresh(&self) -> Result<(), SetupError> {
        let mut profile = Profile::open(self.dir.clone())?;
        let refreshed = profile.refresh().await;
        self.publish(&profile);
        refreshed
    }

    /// Never completes.
    pub(super) async fn follow(&self) {
        let mut logged = String::new();
        loop {
            let error = self.refresh().await.err().map(|it| it.to_string()).unwrap_or_default();
            if !error.is_empty() && error != logged {
                tracing::warn!(target: "beanpole", "cannot update the members and the certificate: {error}");
            }
            if let Some(access) = self.access.as_ref().filter(|_| !error.is_empty()) {
                // The next refresh reports what is still wrong.
                drop(self.rejoin(access).await);
            }
            logged = error;
            sleep(INTERVAL).await;
        }
    }

    async fn rejoin(&self, access: &DeclaredAccess) -> Result<(), SetupError> {
        self.publish(&Profile::open(self.dir.clone())?.rejoin_with(access).await?);
        Ok(())
    }

    fn publish(&self, profile: &Profile) {
        let old = self.cluster.send_replace(cluster_of(profile, self.addresses));
        let members = (self.addresses)(profile);
        if old.addresses() != members {
            tracing::info!(target: "beanpole", members = members.join(","), "the members have changed");
        }
    }
}

pub(super) async fn listen(address: SocketAddr) -> Step<LoopbackPort> {
    let bound = LoopbackPort::bind(address).await;
    bound.map_err(|error| {
        end(
            EXIT_ADDRESS,
            format!("cannot listen on {address}: {error}. Choose another address with --listen"),
        )
    })
}

/// Runs `work` until SIGTERM or SIGINT.
pub(super) async fn until_signal(work: impl Future<Output = Step>) -> Step {
    let mut signals = Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])
        .map_err(|error| failed(format!("cannot install signal handlers: {error}")))?;
    tokio::select! {
        () = signals.next() => Ok(()),
        ended = work => ended,
    }
}

fn cluster_of(profile: &Profile, addresses: Addresses) -> Arc<Remote> {
    let (tls, credentials) = (Arc::clone(&profile.tls), profile.credentials.clone());
    Arc::new(Remote::new(addresses(profile), tls, credentials))
}
