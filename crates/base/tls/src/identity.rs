//! The certificate of this process and its trusted CAs, ready for connections.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::throttle::Throttle;
use parking_lot::{Mutex, RwLock};
use rustls::pki_types::UnixTime;
use rustls::{ClientConnection, ServerConfig, ServerConnection};

use super::config::Configs;
use super::failure::{Failure, seconds};
use super::files::{FileError, Files, Own, Trust};
use super::generation::{self, Generations};
use super::loaded::Loaded;
use super::stream::Stream;
use super::tenure::Tenure;
use super::validation::{Problem, Role, server_name};

/// Who may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// Everybody.
    All,
    /// Those with a certificate from a trusted CA.
    Certified,
}

/// Whether connections between members are encrypted. The default is not at all.
#[derive(Clone, Debug, Default)]
pub struct Encryption {
    /// The certificate of this member, and its trusted CAs.
    pub tls: Option<Arc<Tls>>,
    /// Members without TLS are refused.
    pub is_required: bool,
}

impl Encryption {
    /// What is offered to the other side.
    pub fn offered(&self) -> Option<&Tls> {
        self.tls.as_deref().filter(|tls| tls.is_mutual())
    }
}

/// The certificate of this process and its trusted CAs.
pub struct Tls {
    files: Files,
    clock: SystemClock,
    current: RwLock<Arc<Loaded>>,
    failures: Throttle,
    reload_error: Mutex<Option<String>>,
    generations: Arc<Generations>,
    /// A CA that is trusted beside those in the file. Locked during a reload, so that a slow one cannot bring back
    /// older files.
    next_ca: Mutex<Option<String>>,
    /// A certificate that could not be written to its file.
    unsaved: Mutex<Option<String>>,
    /// For new connections. They take it before their configuration, which is replaced before it ends.
    tenure: Mutex<Tenure>,
}

impl Tls {
    /// Reads the files of a client.
    ///
    /// # Errors
    ///
    /// [`FileError`].
    pub fn open(files: Files) -> Result<Self, FileError> {
        Self::open_as(files, Role::Client)
    }

    /// Reads the files. A certificate that peers would reject is reported by [`Self::warnings`] and is
    /// not an error: a running process can raise an alert and pick up the corrected files.
    ///
    /// # Errors
    ///
    /// [`FileError`].
    pub fn open_as(files: Files, role: Role) -> Result<Self, FileError> {
        let (own, trust) = (files.read_own(None)?, files.read_trust()?);
        Self::with(files, own, trust, role)
    }

    /// A client without a certificate that trusts the CA in a PEM text, which came from `origin`.
    ///
    /// # Errors
    ///
    /// The text is no certificate.
    pub fn trusting(origin: &str, ca: &str) -> Result<Self, FileError> {
        Self::with(Files::default(), None, Some(Trust::of_text(origin.as_ref(), ca)?), Role::Client)
    }

    fn with(
        files: Files,
        own: Option<Own>,
        trust: Option<Trust>,
        role: Role,
    ) -> Result<Self, FileError> {
        let (clock, own, trust) = (SystemClock::new(None), own.map(Arc::new), trust.map(Arc::new));
        let role = Arc::new(RwLock::new(role));
        let current = RwLock::new(Arc::new(Loaded::new(own, trust, role, now(&clock))?));
        Ok(Self {
            files,
            clock,
            current,
            failures: Throttle::default(),
            reload_error: Mutex::default(),
            generations: Arc::default(),
            next_ca: Mutex::default(),
            unsaved: Mutex::default(),
            tenure: Mutex::default(),
        })
    }

    /// Shares the highest generation with other configurations, or with later processes.
    #[must_use]
    pub fn remembering(self, generations: Arc<Generations>) -> Self {
        Self { generations, ..self }
    }

    /// The highest generation of the servers that this client has dialled; for a member, that of a cluster
    /// which has superseded its own.
    pub fn generations(&self) -> &Arc<Generations> {
        &self.generations
    }

    /// The generation in our certificate.
    pub fn own_generation(&self) -> u64 {
        self.loaded().own.as_ref().map_or(0, |own| generation::of_certificate(&own.chain[0].der))
    }

    /// Reloads the files, for new connections. Returns whether they have changed.
    ///
    /// # Errors
    ///
    /// [`FileError`]: a file is invalid, or peers would reject the new certificate. The previous
    /// certificate stays in use. New CAs and CRLs are adopted nevertheless if they work with it, so that a
    /// bad renewal does not delay a revocation.
    pub fn reload(&self) -> Result<bool, FileError> {
        let reloaded = self.adopt_files();
        *self.reload_error.lock() = reloaded.as_ref().err().map(ToString::to_string);
        reloaded
    }

    /// Why the last [reload](Self::reload) has failed, if it has.
    pub fn reload_error(&self) -> Option<String> {
        self.reload_error.lock().clone()
    }

    fn adopt_files(&self) -> Result<bool, FileError> {
        let next_ca = self.next_ca.lock();
        let (current, now) = (self.loaded(), now(&self.clock));
        let trust = match next_ca.as_deref() {
            None => self.files.reread_trust(current.trust.as_ref())?,
            Some(ca) => {
                self.files.read_trust()?.map(|it| it.with_text(ca)).transpose()?.map(Arc::new)
            }
        };
        let adopt = |own| {
            let Some(next) = current.successor(own, trust.clone(), now)? else { return Ok(false) };
            *self.current.write() = Arc::new(next);
            Ok(true)
        };
        let adopted = self
            .files
            .read_own(self.unsaved.lock().clone())
            .and_then(|own| adopt(own.map(Arc::new)));
        if adopted.is_err() && matches!(adopt(current.own.clone()), Ok(true)) {
            tracing::info!(target: "beanpole", "reloaded only the CA and CRL files");
        }
        adopted
    }

    /// From the next reload, trusts the CA in a PEM text beside those in the file. `None` ends that.
    pub fn trust_also(&self, ca: Option<&str>) {
        *self.next_ca.lock() = ca.map(str::to_owned);
    }

    /// From the next reload, presents the certificate in a PEM text instead of the file's. `None` ends that.
    pub fn use_unsaved(&self, certificate: Option<&str>) {
        *self.unsaved.lock() = certificate.map(str::to_owned);
    }

    /// Ends all connections, and the handshakes that have begun, after a reload has withdrawn a CA.
    pub fn end_connections(&self) {
        std::mem::take(&mut *self.tenure.lock()).end();
    }

    /// Sets the address, HOST:PORT, that the membership has for this member. Peers dial that one, and it
    /// can differ from the configured one.
    pub fn set_member_address(&self, address: &str) {
        *self.loaded().role.write() = Role::Member { address: Some(address.to_owned()) };
    }

    /// Seconds until our certificate or one of its intermediates expires; negative afterwards.
    pub fn seconds_left(&self) -> Option<i64> {
        Some(self.loaded().expiry? - seconds(now(&self.clock)))
    }

    /// Whether peers would accept the certificate in use on a new connection.
    pub fn is_valid(&self) -> bool {
        let loaded = self.loaded();
        loaded.verify(now(&self.clock), |problem| loaded.may_be_accepted_despite(problem)).is_ok()
    }

    /// Verifies the chain, dates, key usage and revocation status of our certificate, but not its host:
    /// that is uncertain until [`Self::set_member_address`].
    ///
    /// # Errors
    ///
    /// [`FileError`], with the text of one of the [`Self::warnings`].
    pub fn verify_chain(&self) -> Result<(), FileError> {
        self.loaded().verify(now(&self.clock), Problem::is_wrong_host)
    }

    /// The current problems of the certificate, key, CAs and CRLs in use.
    pub fn warnings(&self) -> Vec<String> {
        self.loaded().warnings(now(&self.clock))
    }

    /// Whether mutual TLS is possible, which needs a certificate and a CA.
    pub fn is_mutual(&self) -> bool {
        self.current.read().configs.accept_certified.is_some()
    }

    /// Logs a failed handshake, at most once a second.
    pub fn tell(&self, what: &str, address: impl fmt::Display, error: &io::Error) {
        if Failure::is_cause_of(error)
            && let Some(suppressed) = self.failures.due()
        {
            tracing::warn!(%address, suppressed, "{what}: {error}");
        }
    }

    /// Encrypts a connection that was accepted.
    ///
    /// # Errors
    ///
    /// A [`Failure`], or the connection has ended.
    pub async fn accept(&self, stream: &mut Stream, clients: Clients) -> io::Result<()> {
        self.accept_with(stream, |configs| match clients {
            Clients::All => configs.accept.clone(),
            Clients::Certified => configs.accept_certified.clone(),
        })
        .await
    }

    /// Like [`Self::accept`], but a client certificate is optional. The caller must check
    /// [`Stream::has_peer_certificate`].
    ///
    /// # Errors
    ///
    /// As [`Self::accept`], also for a certificate that is not trusted.
    pub async fn accept_optional(&self, stream: &mut Stream) -> io::Result<()> {
        self.accept_with(stream, |configs| configs.accept_optional.clone()).await
    }

    /// Encrypts a connection that was made to `address`, a host and a port. The certificate of the other side
    /// must be for the host. A client also refuses a generation below the highest that it has seen.
    ///
    /// # Errors
    ///
    /// A [`Failure`], or the connection has ended.
    pub async fn dial(&self, stream: &mut Stream, address: &str) -> io::Result<()> {
        self.enlist(stream);
        let config = self.current.read().configs.dial.clone();
        let config = config.ok_or_else(|| io::Error::other("no CA is configured"))?;
        let name = server_name(address).map_err(io::Error::other)?;
        let connection = ClientConnection::new(config, name).map_err(Failure)?;
        stream.encrypt(connection.into()).await?;
        // Members tell each other's clusters apart by their ids.
        let is_client = *self.loaded().role.read() == Role::Client;
        if is_client { self.generations.admit(stream.peer_generation()) } else { Ok(()) }
    }

    async fn accept_with(
        &self,
        stream: &mut Stream,
        choose: impl FnOnce(&Configs) -> Option<Arc<ServerConfig>>,
    ) -> io::Result<()> {
        self.enlist(stream);
        let config = choose(&self.current.read().configs);
        let config =
            config.ok_or_else(|| io::Error::other("no certificate or CA is configured"))?;
        let connection = ServerConnection::new(config).map_err(Failure)?;
        stream.encrypt(connection.into()).await?;
        if let Some(verifiers) = &self.loaded().configs.verifiers {
            verifiers.verify_resumed(&stream.resumed_chain(), now(&self.clock)).map_err(Failure)?;
        }
        Ok(())
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.current.read())
    }

    fn enlist(&self, stream: &mut Stream) {
        stream.tenure = Some(self.tenure.lock().clone());
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("files", &self.files).finish_non_exhaustive()
    }
}

fn now(clock: &SystemClock) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_nanos(clock.wall_nanos()))
}
