//! Connects a member to `beanpole_declared`, which makes it follow a declaration.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use subtle::ConstantTimeEq;

use crate::access::{Rights, hash};
use crate::operator::jobs::rule_checks::pattern_rules;
use crate::operator::state::Operator;
use beanpole_declared::{DeclaredClient, MEMBER_TOKEN_NAME, Member, PROBE_BYTE, Peers};
use beanpole_link::Guests;
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{ClusterStatus, PatternRules};
use beanpole_tls::Stream;

/// Takes the questions of peers on the member port, and passes other guests on.
#[derive(Debug)]
pub(crate) struct Probes {
    peers: Arc<Peers>,
    others: Option<Arc<dyn Guests>>,
    /// Unset while the member starts.
    operator: OnceLock<Weak<Operator>>,
}

impl Probes {
    pub(crate) fn new(peers: Arc<Peers>, others: Option<Arc<dyn Guests>>) -> Arc<Self> {
        Arc::new(Self { peers, others, operator: OnceLock::new() })
    }

    /// The result follows the declaration, and never completes.
    pub(crate) fn answer_with(&self, operator: &Arc<Operator>) -> impl Future<Output = ()> + use<> {
        self.peers.admit_clients(&**operator);
        self.operator.get_or_init(|| Arc::downgrade(operator));
        Arc::clone(&self.peers).follow(Arc::clone(operator) as _)
    }
}

impl Guests for Probes {
    fn accepts(&self, first_byte: u8) -> bool {
        first_byte == PROBE_BYTE || self.others.as_ref().is_some_and(|it| it.accepts(first_byte))
    }

    fn receive(self: Arc<Self>, stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let is_probe = stream.first_byte().await.is_ok_and(|it| it == Some(PROBE_BYTE));
            match (self.operator.get().and_then(Weak::upgrade), self.others.clone()) {
                (Some(operator), _) if is_probe => self.peers.answer(stream, &*operator).await,
                (_, Some(others)) if !is_probe => others.receive(stream).await,
                _ => {}
            }
        })
    }
}

impl Member for Operator {
    fn local_status(&self) -> ClusterStatus {
        self.member.local_status()
    }

    fn ca(&self) -> (String, u64) {
        let keys = self.current_enrolment();
        keys.map(|it| (it.issuer.certificate().to_owned(), it.issuer.generation()))
            .unwrap_or_default()
    }

    fn log_end(&self) -> (u64, u64) {
        self.member.log_end()
    }

    fn is_removed(&self, member: u64) -> bool {
        self.member.is_removed(member)
    }

    fn local_rules(&self) -> Vec<PatternRules> {
        self.member.read(|queue, _| pattern_rules(queue.rules()))
    }

    fn has_old_rules(&self) -> bool {
        self.member.has_old_rules()
    }

    fn set_old_rules(&self, has_old_rules: bool) -> BoxFuture<'_, ()> {
        Box::pin(self.member.set_old_rules(has_old_rules))
    }

    fn enrol(&self) -> BoxFuture<'_, Result<u64, String>> {
        Box::pin(async { self.member.enrol().await.map_err(|refusal| refusal.to_string()) })
    }

    fn admit(&self, clients: &[DeclaredClient]) {
        let token = |it: &DeclaredClient| {
            let rights = Rights::read(it.allow.split_whitespace()).unwrap_or_default();
            (it.name.clone(), hash(&it.secret.token()), rights)
        };
        self.names().inspect(|names| names.declare(clients.iter().map(token)));
    }

    fn note_replacement(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.note_replaced_queue())
    }

    fn refuse_puts(&self, refuses: bool) {
        self.server.await_peers(refuses);
    }

    fn expel(&self, reason: &str) {
        self.member.expel(reason);
    }
}

impl Operator {
    /// Whether the credentials prove the bootstrap secret.
    pub(in crate::operator) fn is_declared_peer(&self, credentials: &Credentials) -> bool {
        let is_its = |peers: &Arc<Peers>| {
            hash(&peers.declaration().secret.token()).ct_eq(&hash(credentials.token())).into()
        };
        credentials.name() == MEMBER_TOKEN_NAME && self.peers.as_ref().is_some_and(is_its)
    }
}
