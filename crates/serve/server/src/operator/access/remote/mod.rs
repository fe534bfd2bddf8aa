//! Serves operators and joining hosts on the member port, which is open even without a quorum.
//!
//! Until it has authenticated, a connection counts as one of the port's handshakes, and may send one short line. After
//! that its requests go to the same handler as those of the admin socket, if `permission` allows them.

mod permission;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use subtle::ConstantTimeEq;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use self::permission::{Power, Standing};
use super::credentials::is_stale;
use crate::access::{CertificateRefusal, Names, hash};
use crate::context::{Contact, first_line};
use crate::operator::state::Operator;
use crate::operator::visible::Visible;
use crate::options::TlsConfig;
use crate::settings::Settings;
use beanpole_admin::{
    CA_REQUEST, FORMER_CAS_REQUEST, GREETING_WITHOUT_QUORUM, STANDING_REQUEST, answer_all,
    write_reply,
};
use beanpole_coordination::versions::ClientTooOld;
use beanpole_link::Guests;
use beanpole_metrics::Cause;
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{
    self, AccessReply, Administrator, MetricsReply, PHASE_SERVING, RefusalKind, Reply, Request,
    SetupReply,
};
use beanpole_system::task;
use beanpole_system::throttle::Throttle;
use beanpole_tls::{Clients, FIRST_BYTE, Holder, Stream};

/// The most authenticated connections. Administrators, read-only operators, joining hosts and all others each have this
/// many, so that they cannot lock each other out.
const CONNECTIONS_MAX: usize = 16;

/// How long a caller waits for a member that is reading its tokens. It is below the time limit of a handshake.
const START_WAIT: Duration = Duration::from_secs(1);

/// How often an open connection is checked for a revocation, which frees its slot.
const RECHECK: Duration = Duration::from_secs(1);

const INVALID: &str = "authentication failed: the token is wrong, revoked or expired";

pub(crate) struct Remote {
    tls: TlsConfig,
    names: Arc<Names>,
    /// Unset while the member starts.
    operator: OnceLock<Weak<Operator>>,
    administrators: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    joiners: Arc<Semaphore>,
    others: Arc<Semaphore>,
    log: Throttle,
}

/// An authenticated connection.
struct Caller {
    remote: Arc<Remote>,
    credentials: Credentials,
    is_certified: bool,
    /// The token that its certificate was issued for.
    holder: Option<Holder>,
    has_claimed_membership: AtomicBool,
    /// The release that it has reported with its first request.
    version: OnceLock<String>,
    /// `None` for a joining host.
    contact: Option<Contact>,
    /// Held while a request is carried out.
    answering: tokio::sync::Mutex<()>,
}

impl Remote {
    /// `None` unless the member has TLS and tokens.
    pub(crate) fn of(settings: &Settings) -> Option<Arc<Self>> {
        let slots = || Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Some(Arc::new(Self {
            tls: settings.tls.clone().filter(|config| config.tls.is_mutual())?,
            names: settings.names.clone()?,
            operator: OnceLock::new(),
            administrators: slots(),
            readers: slots(),
            joiners: slots(),
            others: slots(),
            log: Throttle::default(),
        }))
    }

    pub(crate) fn answer_with(&self, operator: &Arc<Operator>) {
        self.operator.get_or_init(|| Arc::downgrade(operator));
    }

    fn operator(&self) -> Option<Arc<Operator>> {
        self.operator.get()?.upgrade()
    }

    async fn greet(self: Arc<Self>, mut stream: Stream) -> Option<()> {
        let operator = self.operator()?;
        if stream.first_byte().await.ok()? != Some(FIRST_BYTE) {
            return answer_stranger(stream, &operator).await;
        }
        if !operator.server.operator_handshakes.admit(&stream).await {
            return None;
        }
        let address = stream.peer();
        if let Err(error) = self.tls.tls.accept_optional(&mut stream).await {
            self.tls.tls.tell("TLS handshake of a remote operator failed", address, &error);
            return None;
        }
        let line = first_line(&stream, &mut BytesMut::new()).await.ok()??;
        let mut caller = Caller {
            contact: None,
            version: OnceLock::new(),
            credentials: Credentials::new(&line).ok()?,
            is_certified: self.tls.clients == Clients::All || stream.has_peer_certificate(),
            holder: stream.holder(),
            has_claimed_membership: AtomicBool::new(false),
            answering: tokio::sync::Mutex::default(),
            remote: Arc::clone(&self),
        };
        let is_known = timeout(START_WAIT, self.names.known()).await.is_ok();
        if is_known && caller.standing(&operator).is_none() {
            // The token may have just been created at another member, so catch up with the leader.
            operator.current_credentials().await;
        }
        let slots = match caller.standing(&operator) {
            Some(Standing::Token { power: Power::Admin, .. }) => &self.administrators,
            Some(Standing::Token { power: Power::Read(_), .. }) => &self.readers,
            Some(Standing::Token { .. }) => &self.others,
            Some(Standing::Invitation | Standing::JoiningMember | Standing::DeclaredPeer) => {
                &self.joiners
            }
            None if !is_known => {
                let reason = CertificateRefusal::Unknown.to_string();
                let reply = Reply::Refused { reason, is_under_way: true, kind: RefusalKind::Other };
                return write_reply(&mut stream, &reply).await.ok();
            }
            None => {
                operator.server.local.refusals.count(Cause::Authentication, None);
                if let Some(suppressed) = self.log.due() {
                    tracing::warn!(
                        address,
                        suppressed,
                        "remote authentication failed: invalid token"
                    );
                }
                return write_reply(&mut stream, &Reply::refused(INVALID)).await.ok();
            }
        };
        let slot = Arc::clone(slots).acquire_owned().await.ok()?;
        caller.contact = self
            .names
            .of_token(&caller.credentials)
            .map(|it| operator.server.contacts.open(Some(it), &stream));
        let is_serving = operator.member.local_status().phase == PHASE_SERVING;
        let text = if is_serving { "authenticated" } else { GREETING_WITHOUT_QUORUM };
        write_reply(&mut stream, &Reply::Done { text: text.to_owned() }).await.ok()?;
        task::spawn(async move {
            let name = format!("{} at {address}", caller.credentials.name());
            tokio::select! {
                _ = answer_all(stream, &caller, &name) => {}
                () = caller.revoked() => {}
            }
            drop(slot);
        });
        Some(())
    }
}

impl Guests for Remote {
    fn accepts(&self, first_byte: u8) -> bool {
        [FIRST_BYTE, CA_REQUEST, FORMER_CAS_REQUEST, STANDING_REQUEST].contains(&first_byte)
    }

    fn receive(self: Arc<Self>, stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move { _ = self.greet(stream).await })
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").finish_non_exhaustive()
    }
}

impl Caller {
    /// Evaluated for each request, so that a revocation also affects open connections.
    fn standing(&self, operator: &Operator) -> Option<Standing> {
        if operator.is_declared_peer(&self.credentials) {
            return Some(Standing::DeclaredPeer);
        }
        let names = &self.remote.names;
        let book = names.book().unwrap_or_default();
        let entry = book.entries.get(self.credentials.name());
        let entry = entry.filter(|it| it.hash.ct_eq(&hash(self.credentials.token())).into());
        if let Some(access) = names.of_token(&self.credentials) {
            let power = match access.inspected() {
                Some(patterns) => Power::Read(Visible::of(patterns)),
                None if access.is_admin() => Power::Admin,
                None => Power::Nothing,
            };
            let is_invited = entry.is_some_and(|it| it.is_invited())
                || names.declared_hash(self.credentials.name()).is_some();
            let is_certified =
                self.is_certified && self.holder.iter().all(|it| names.of_holder(it).is_ok());
            let (reads_metrics, takes_backups) = (access.reads_metrics(), access.takes_backups());
            return Some(Standing::Token {
                power,
                reads_metrics,
                takes_backups,
                is_invited,
                is_certified,
            });
        }
        entry.filter(|it| it.is_invitation() && !is_stale(it, operator.wall_seconds()))?;
        Some(match self.has_claimed_membership.load(Ordering::Relaxed) {
            true => Standing::JoiningMember,
            false => Standing::Invitation,
        })
    }

    /// Completes when the caller's token is no longer valid. A request under way is answered first, because an
    /// operator may revoke their own token.
    async fn revoked(&self) {
        while self.remote.operator().is_some_and(|it| self.standing(&it).is_some()) {
            sleep(RECHECK).await;
        }
        drop(self.answering.lock().await);
    }

    async fn answer(&self, mut request: Request) -> Result<Reply, &'static str> {
        let operator = self.remote.operator().ok_or("the server has stopped")?;
        let standing = self.standing(&operator).ok_or(INVALID)?;
        let is_admin = matches!(standing, Standing::Token { power: Power::Admin, .. });
        let is_peer = standing == Standing::DeclaredPeer;
        let visible = permission::check(standing, &request)?;
        if is_peer {
            tracing::info!(target: "beanpole", "a declared peer has asked for the cluster's keys");
            return Ok(operator.member_keys().map_or_else(Reply::from, Reply::Access));
        }
        permission::sign(&mut request, self.credentials.name());
        let _answering = self.answering.lock().await;
        let is_revocable =
            self.holder.is_some() || !self.remote.names.is_in_file(self.credentials.name());
        if is_admin && is_revocable && request.properties().needs_quorum {
            // The leader trusts this member, whose log may still lack the caller's revocation.
            let current = operator.member.require_current().await;
            permission::check(self.standing(&operator).ok_or(INVALID)?, &request)?;
            if let Err(refusal) = current {
                return Ok(operator.member.administer_alone(&request, refusal).await);
            }
        }
        let mut reply = operator.answer(request, &visible).await.unwrap_or_else(Reply::from);
        if let Reply::Metrics(MetricsReply::Summary(summary)) = &mut reply {
            summary.is_read_only = !is_admin;
        }
        if matches!(reply, Reply::Access(AccessReply::Member { .. })) {
            self.has_claimed_membership.store(true, Ordering::Relaxed);
        }
        if let (Reply::Access(AccessReply::Client { .. }), Some(contact)) = (&reply, &self.contact)
            && let Some(keys) = operator.current_enrolment()
        {
            contact.set_certified_until(
                operator.wall_seconds().saturating_add(keys.issuer.life().as_secs()),
            );
        }
        if let (Reply::Access(AccessReply::Members { .. }), Some(contact)) = (&reply, &self.contact)
        {
            let server = &operator.server;
            server.contacts.note_poll(self.credentials.name(), contact, server.may_answer());
        }
        Ok(reply)
    }
}

impl Administrator for Caller {
    fn note_version(&self, version: &str) {
        self.contact.iter().for_each(|contact| contact.set_version(version));
        self.version.get_or_init(|| version.to_owned());
    }

    fn execute(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(async move {
            if let Err(too_old) = ClientTooOld::check(self.version.get().map(String::as_str)) {
                return Reply::refused(too_old.to_string());
            }
            self.answer(request).await.unwrap_or_else(|why| {
                if let Some(suppressed) = self.remote.log.due() {
                    tracing::warn!(
                        caller = self.credentials.name(),
                        suppressed,
                        "admin request refused: {why}"
                    );
                }
                Reply::refused_as(RefusalKind::Denied, format!("permission denied: {why}"))
            })
        })
    }
}

/// Answers the requests that need neither TLS nor a token.
async fn answer_stranger(mut stream: Stream, operator: &Operator) -> Option<()> {
    let (request, keys) = (stream.read_u8().await.ok()?, operator.current_enrolment()?);
    let text: String = match request {
        STANDING_REQUEST => {
            let status = operator.member.local_status();
            let standing = admin::Standing {
                cluster: status.cluster,
                generation: keys.issuer.generation(),
                has_quorum: status.phase == PHASE_SERVING,
                is_declared: operator.peers.is_some(),
            };
            return write_reply(&mut stream, &Reply::Setup(SetupReply::Standing(standing)))
                .await
                .ok();
        }
        CA_REQUEST => keys.issuer.certificate().to_owned(),
        _ => keys.issuer.predecessors().collect(),
    };
    stream.write_all(text.as_bytes()).await.ok()
}
