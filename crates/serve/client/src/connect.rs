//! [`Client`]: connects to the members of a cluster, and opens sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use beanpole_protocol::TubeName;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::{ClientError, End};
use super::members::Tasks;
use super::options::{Options, OptionsError};
use super::security::Security;
use super::session::Session;
use super::state::{Members, Outage, Proxy, SharedSession};

/// A client of one cluster.
///
/// Clones are cheap and share the same connections, which stay open until every clone and every
/// [`Session`] has been dropped.
#[derive(Clone, Debug)]
pub struct Client(Arc<Tasks>);

impl Client {
    /// Creates a client. `addresses` are the members' client ports, each as `HOST:PORT`.
    ///
    /// Returns immediately: the client connects in the background, and reconnects when a connection
    /// is lost. Must be called in a tokio runtime with time and I/O enabled.
    ///
    /// # Errors
    ///
    /// [`OptionsError`] if there are no addresses or more than [`MEMBERS_MAX`](super::MEMBERS_MAX),
    /// or if an option is out of range.
    pub fn connect<A: Into<String>>(
        addresses: impl IntoIterator<Item = A>,
        options: Options,
    ) -> Result<Self, OptionsError> {
        Self::connect_with(addresses, options, Security::default())
    }

    /// Like [`Self::connect`], with TLS, token authentication or both.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::connect`].
    pub fn connect_with<A: Into<String>>(
        addresses: impl IntoIterator<Item = A>,
        options: Options,
        security: Security,
    ) -> Result<Self, OptionsError> {
        let addresses: Vec<String> = addresses.into_iter().map(Into::into).collect();
        options.check(addresses.len())?;
        let (addresses, security) = (watch::Sender::new(addresses), watch::Sender::new(security));
        let members = Members { addresses, options, security, ..Members::default() };
        Ok(Self(Arc::new(Tasks::start(members))))
    }

    /// Creates the client of a proxy, which may have to accept connections before it knows its cluster.
    /// [`Self::set_security`] and [`Self::set_members`] connect it.
    ///
    /// Once no member has served for `fail_after`, its [proxy sessions](Self::proxy_session) answer `use` themselves.
    /// They refuse a put with `DRAINING` if it will never be carried out, and with `INTERNAL_ERROR` if that is unknown.
    /// A session that has received a job waits instead. With or without that limit, an idle session that has neither watched nor
    /// reserved outlasts any outage, and keeps its tube.
    ///
    /// The client tells the cluster which members it has failed to reach for 30 s.
    ///
    /// # Errors
    ///
    /// [`OptionsError`] if an option is out of range.
    pub fn for_proxy(options: Options, fail_after: Option<Duration>) -> Result<Self, OptionsError> {
        options.check(1)?;
        let outage = Arc::new(Outage { fail_after, ..Outage::default() });
        let members =
            Members { options, outage, reports: Some(Mutex::default()), ..Members::default() };
        Ok(Self(Arc::new(Tasks::start(members))))
    }

    /// Whether any member answers at the moment.
    #[must_use]
    pub fn is_served(&self) -> bool {
        self.0.members.has_answering()
    }

    /// Whether input that this process has read at this boot time may have waited for seconds, because the process was frozen.
    #[doc(hidden)]
    #[must_use]
    pub fn may_have_been_frozen(&self, read_at: Duration) -> bool {
        self.0.members.thaws.may_have_delayed(read_at)
    }

    /// Whether all members that answer refuse puts, while another one is running and might accept them.
    #[must_use]
    pub fn may_refuse_needlessly(&self) -> bool {
        let mut trunks = self.0.members.roster.lock().trunks.clone();
        trunks.retain(|it| !it.is_silent());
        let is_reached = |id| trunks.iter().any(|it| it.id == id);
        trunks.iter().all(|it| it.refuses_puts())
            && self.0.members.view.borrow().members.iter().any(|it| it.is_up && !is_reached(it.id))
    }

    /// Makes it one of a few proxies among which users choose. While it [fails fast](Self::is_failing_fast), it ends the
    /// waiting sessions that hold no job, instead of keeping them for [`Options::patience`]. It also redials promptly.
    pub fn share(&self) {
        self.0.members.outage.is_shared.store(true, Ordering::Relaxed);
    }

    /// Whether an outage has reached the limit that [`Self::for_proxy`] has set.
    #[must_use]
    pub fn is_failing_fast(&self) -> bool {
        self.0.members.outage.is_failing()
    }

    /// Lets the cluster count a command that a proxy has refused by itself. `reason` is a label of the members' metrics.
    /// It has no effect unless the client is from [`Self::for_proxy`].
    pub fn report_refusal(&self, reason: &'static str, is_put: bool) {
        if let Some(reports) = &self.0.members.reports {
            reports.lock().count_refusal(reason, is_put);
        }
    }

    /// The name of the token with which the client authenticates.
    #[must_use]
    pub fn token_name(&self) -> Option<String> {
        self.0.members.security.borrow().credentials.as_ref().map(|it| it.name().to_owned())
    }

    /// Opens a session on the leader. If that is unknown or has no room, it takes the member with
    /// the fewest of this client's sessions.
    ///
    /// Waits until a member is reachable. Cancel-safe: dropping the future leaves no session
    /// behind.
    ///
    /// # Errors
    ///
    /// [`ClientError::Ended`] if no member is reachable within [`Options::patience`], if most
    /// members reject the token, or if a cluster limit is reached.
    pub async fn session(&self) -> Result<Session, ClientError> {
        self.open(None).await
    }

    /// Opens a session for one connection of a proxy, such as the agent. It saves round trips: it
    /// may take commands before a member has confirmed it, and answers those about its own tubes,
    /// and `stats-job` for the job that it has just reserved, itself.
    ///
    /// The proxy sessions of one client see each other's changes and ends in order. Other clients
    /// can see a `use`, `watch` or `ignore` a moment after its reply.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::session`], but they may surface with the first command instead.
    pub async fn proxy_session(&self) -> Result<Session, ClientError> {
        self.open(Some(Proxy::new(&self.0.members))).await
    }

    async fn open(&self, proxy: Option<Proxy>) -> Result<Session, ClientError> {
        let members = &self.0.members;
        let (shared, begun) = SharedSession::new(members.options.lease_millis(), proxy);
        let session = Session { shared: Arc::clone(&shared), tasks: Arc::clone(&self.0) };
        members.carry(Arc::clone(&shared));
        shared.follow_outage();
        begun.await.unwrap_or(Err(End::Closed))?;
        Ok(session)
    }

    /// The maximum job size in bytes, as reported by the most recently connected member. It is 0
    /// until the first connection is established.
    #[must_use]
    pub fn job_size_max(&self) -> u32 {
        self.0.members.job_size_max.load(Ordering::Relaxed)
    }

    /// The largest body in bytes that any answering member accepts; `None` during an outage. Members differ while a
    /// rolling restart changes their limit.
    #[must_use]
    pub fn largest_job_size(&self) -> Option<u32> {
        let roster = self.0.members.roster.lock();
        roster.trunks.iter().filter(|it| !it.is_silent()).map(|it| it.job_size_max).max()
    }

    /// Whether an answering member has said that the client lacks the permission `look` for this tube. A change of
    /// the permissions shows after the next keepalive.
    #[must_use]
    pub fn lacks_look(&self, tube: &TubeName) -> bool {
        let roster = self.0.members.roster.lock();
        roster.trunks.iter().any(|it| !it.is_silent() && it.offer().forbids_look(tube))
    }

    /// The number of this client's sessions on each member, in the order of [`Self::members`].
    /// `None` for a member that is not connected.
    #[must_use]
    pub fn sessions(&self) -> Vec<Option<usize>> {
        self.members().into_iter().map(|(_, sessions)| sessions).collect()
    }

    /// Each member's address and the number of this client's sessions on it, or `None` if it is not
    /// connected.
    #[must_use]
    pub fn members(&self) -> Vec<(String, Option<usize>)> {
        self.0.members.sessions()
    }

    /// Replaces the list of members, without interrupting sessions. A session on a member that is
    /// no longer listed moves when that member closes its connection. Must be called in a tokio
    /// runtime.
    ///
    /// # Errors
    ///
    /// [`OptionsError::Members`] if there are no addresses or more than
    /// [`MEMBERS_MAX`](super::MEMBERS_MAX).
    pub fn set_members(&self, addresses: &[String]) -> Result<(), OptionsError> {
        self.0.members.options.check(addresses.len())?;
        self.0.set_addresses(addresses);
        Ok(())
    }

    /// Replaces the TLS and authentication settings, and reconnects to all members with them.
    /// Sessions move as in a failover.
    pub fn set_security(&self, security: Security) {
        self.0.members.security.send_replace(security);
    }

    /// Whether the list of members may need an update: the cluster has a running member that is not connected, or
    /// fewer members than the list. If no connected member reports on the others, it is true while any is disconnected.
    #[must_use]
    pub fn may_have_stale_members(&self) -> bool {
        self.0.members.may_be_stale()
    }

    /// How many agents and other clients share the members, including this one; 0 if none has said. The more there are,
    /// the less often each should poll the cluster. The number rises at once, up to 4,000. It falls over minutes, and
    /// only while a member is connected.
    #[must_use]
    pub fn fleet_size(&self) -> u32 {
        self.0.members.fleet_size()
    }

    /// Completes when a connection attempt next fails with a TLS error while no member answers. That happens after a
    /// key rotation, and sessions continue only if the client gets a new certificate within their lease.
    pub async fn cut_off_by_tls(&self) {
        self.0.members.cut_off_by_tls.notified().await;
    }

    /// The number of failed connection attempts so far, across all members.
    #[must_use]
    pub fn dial_failures(&self) -> u64 {
        self.0.members.dial_failures.load(Ordering::Relaxed)
    }

    /// The number of established connections that have been lost so far, across all members.
    #[must_use]
    pub fn losses(&self) -> u64 {
        self.0.members.losses.load(Ordering::Relaxed)
    }
}
