//! The transport for openraft's outgoing RPCs, which `inbound` receives.
//!
//! Entries and snapshots use dedicated links, which are closed when a response times out. Votes and
//! heartbeats use a pooled link.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::BasicNode;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::append_stream::{
    AppendStream, COMMIT_DELAY_MAX, Halves, Progress, Rpc, failed, rolled_back,
};
use super::messages::{self, Heartbeat, HeartbeatAnswer, Renewal, kind};
use super::throttle::Throttle;
use crate::cluster::Cluster;
use crate::encoding;
use crate::log_store::LogStore;
use crate::types::{SnapshotData, SnapshotOf, TypeConfig, Vote};
use beanpole_coordination::awaited_commits::AwaitedCommits;
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::failure_detector::Liveness;
use beanpole_coordination::rollbacks::Rollbacks;
use beanpole_datadir::snapshot::{self, Call, CallError};
use beanpole_link::{DialError, Frame, Link, LinkError, LinkPool, LinkReader, LinkWriter, Purpose};
use beanpole_queue::Level;
use beanpole_system::clock::since_boot;
use beanpole_system::simulated::reached;

/// The backoff after a failed attempt to connect for a snapshot.
const DIAL_PAUSE: Duration = Duration::from_millis(50);

/// The backoff after a failed attempt to replicate. It does not grow, because the cluster tolerates no other failure
/// until a returning member has caught up.
const APPEND_PAUSE: Duration = Duration::from_millis(50);

/// Creates openraft's RPC clients.
#[derive(Clone)]
pub(crate) struct Network {
    links: LinkPool,
    clock: Arc<LogicalClock>,
    log: LogStore,
    awaited: Arc<AwaitedCommits>,
    pub(crate) rollbacks: Arc<Rollbacks>,
    /// Answers the pings that heartbeats bring back. It can be made only after openraft has started.
    cluster: Arc<OnceLock<Weak<Cluster>>>,
}

/// openraft's RPC client for one member and one purpose.
pub(crate) struct MemberClient {
    network: Network,
    target: u64,
    address: String,
    purpose: Purpose,
    /// The link of the previous replication stream, if that ended cleanly. openraft opens a stream
    /// for each step of its search for the last matching entry, and a new link costs several round
    /// trips.
    idle: Option<Halves>,
    /// What the next heartbeat carries.
    renewal: Option<Renewal>,
}

impl Network {
    pub(crate) fn new(
        links: &LinkPool,
        clock: &Arc<LogicalClock>,
        log: &LogStore,
        awaited: &Arc<AwaitedCommits>,
    ) -> Self {
        Self {
            links: links.clone(),
            clock: Arc::clone(clock),
            log: log.clone(),
            awaited: Arc::clone(awaited),
            rollbacks: Arc::default(),
            cluster: Arc::default(),
        }
    }

    pub(crate) fn serve(&self, cluster: &Arc<Cluster>) {
        self.cluster.get_or_init(|| Arc::downgrade(cluster));
    }

    fn cluster(&self) -> Option<Arc<Cluster>> {
        self.cluster.get()?.upgrade()
    }

    fn client(&self, target: u64, node: &BasicNode, purpose: Purpose) -> MemberClient {
        let address = node.addr.clone();
        MemberClient { network: self.clone(), target, address, purpose, idle: None, renewal: None }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        self.client(target, node, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        self.client(target, node, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        self.client(target, node, Purpose::Snapshot)
    }
}

impl MemberClient {
    async fn dial(&self, purpose: Purpose) -> Result<Link, DialError> {
        self.network.links.dial(self.target, &self.address, purpose).await
    }

    /// Sends one request, on which the member may `work` that long, and waits for the response. The pool limits that wait.
    async fn call(&self, kind: u8, body: Vec<u8>, work: Duration) -> Rpc<Frame> {
        // A rolled-back member must not stand for election in the moment before it exits.
        if self.network.rollbacks.contains(self.network.links.own_member()) {
            return Err(unreachable(io::Error::other("this member was rolled back")));
        }
        let target = (self.target, self.address.as_str());
        let answer =
            self.network.links.ask_for_work(target, Purpose::Heartbeat, (kind, body), work).await;
        let answer = answer.filter(|answer| answer.kind != kind::REFUSED);
        answer.ok_or_else(|| unreachable(io::Error::from(io::ErrorKind::NotConnected)))
    }

    /// Notes the complaint in the `answer` to a heartbeat, and those of the members that cannot send one: the target, if only
    /// its pings arrive, and the silent ones, if the target hears a member ask for votes.
    fn note_complaints(&self, answer: Option<&Frame>, sent_at: Duration) {
        let Some(cluster) = self.network.cluster() else { return };
        let (now, tick) = (since_boot(), cluster.lease.tick());
        let is_alive = |member: u64| cluster.liveness(member, tick) == Liveness::Alive;
        let is_overdue = now >= sent_at + cluster.timing.link_silence_max();
        let note = |member: u64| cluster.complaints.lock().note(member, now);
        match answer.map(|it| it.kind) {
            None if is_overdue && is_alive(self.target) => note(self.target),
            Some(kind::NEGLECTED) => note(self.target),
            Some(kind::NEGLECTED_AND_ASKED) => {
                let others = cluster.others().into_iter().map(|(member, _)| member);
                others.filter(|it| *it == self.target || !is_alive(*it)).for_each(note);
            }
            _ => {}
        }
    }

    /// Takes the place of the heartbeat of a stalled leader, which would keep the others from electing a better one. A pre-vote
    /// changes nothing, and its answer shows whether they have.
    async fn look_for_successor(&self, own: Vote) -> Rpc<AppendResult<TypeConfig>> {
        let body = messages::ask_vote(&VoteRequest::new(own, None));
        let answer = self.call(kind::PRE_VOTE, body, Duration::ZERO).await?;
        match messages::read_voted(&answer.body).map_err(failed)?.vote {
            higher if higher > own => Ok(Err(AppendError::HigherVote(higher))),
            _ => Err(unreachable(io::Error::other("this leader commits nothing"))),
        }
    }

    /// Sends a heartbeat that is encoded as `append`, and answers the ping that comes back with it.
    async fn heartbeat(&mut self, append: Vec<u8>) -> Rpc<AppendResult<TypeConfig>> {
        let read = |appended: &[u8]| messages::read_appended(appended).map_err(failed);
        // A leader that was upgraded too early must reach the older members, so that it can hand over to one.
        if self.network.cluster().is_none_or(|it| it.level() < Level::CARRIED_PINGS) {
            return read(&self.call(kind::APPEND, append, Duration::ZERO).await?.body);
        }
        let body = messages::bytes(&Heartbeat { renewal: self.renewal.take(), append: &append });
        let sent_at = since_boot();
        let frame = self.call(kind::HEARTBEAT, body, Duration::ZERO).await;
        self.note_complaints(frame.as_ref().ok(), sent_at);
        let frame = frame?;
        let answer: HeartbeatAnswer = messages::read(&frame.body).map_err(failed)?;
        if let (Some(ping), Some(cluster)) = (answer.ping, self.network.cluster()) {
            let pong = cluster.answer_ping(self.target, &ping);
            let has_no_news = pong.leads && !pong.differs && !pong.removed;
            self.renewal = has_no_news.then_some(Renewal { sent: pong.sent, slows: pong.slows });
        }
        read(answer.appended)
    }
}

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = SnapshotData;

    fn backoff(&self) -> Option<Backoff> {
        (self.purpose == Purpose::Append).then(|| Backoff::new(std::iter::repeat(APPEND_PAUSE)))
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        if self.network.cluster().is_some_and(|it| it.standing().is_stalled) {
            return self.look_for_successor(request.vote).await;
        }
        let mut body = Vec::new();
        messages::append(&request, self.network.clock.leader_time(), &mut body);
        match self.heartbeat(body).await? {
            // The response to a heartbeat names no entry.
            Ok(_) => Ok(Ok(request.prev_log_id)),
            // Only heartbeats take this path. Their `prev_log_id` is an entry that the member has
            // acknowledged, so a conflict means that it was rolled back.
            Err(AppendError::Conflict { .. }) => {
                Err(rolled_back(&self.network.rollbacks, self.target).await)
            }
            Err(higher_vote) => Ok(Err(higher_vote)),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        // openraft sends heartbeats one at a time.
        if self.purpose == Purpose::Heartbeat {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let (reader, writer) = match self.idle.take() {
                Some(halves) => halves,
                None => self.dial(Purpose::Append).await.map_err(unreachable)?.split(),
            };
            // A new leader may need this member for its first commit. Unless the member can apply the earlier entries
            // meanwhile, it makes no checkpoint, and its log may not have the space for all of them.
            let committed = self.network.cluster().and_then(|it| it.last_committed());
            let input = input.map(move |request| AppendEntriesRequest {
                leader_commit: request.leader_commit.max(committed),
                ..request
            });
            let appends = AppendStream {
                member: self.target,
                input,
                reader,
                writer,
                clock: &self.network.clock,
                throttle: Throttle::new(self.network.log.clone()),
                awaited: &self.network.awaited,
                rollbacks: &self.network.rollbacks,
                progress: Progress::default(),
                commit_due: Box::pin(tokio::time::sleep(COMMIT_DELAY_MAX)),
                idle: &mut self.idle,
            };
            Ok(futures_util::stream::unfold(appends, AppendStream::next).boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let body = messages::ask_vote(&request);
        let answer = self.call(kind::VOTE, body, option.hard_ttl()).await?;
        messages::read_voted(&answer.body).map_err(failed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Own(source) = snapshot.snapshot else {
            let error = io::Error::from(io::ErrorKind::NotFound);
            return Err(StreamingError::Unreachable(Unreachable::new(&error)));
        };
        // Not logged as a warning: other tasks report a member that is down.
        let link = match self.dial(Purpose::Snapshot).await {
            Ok(link) => link,
            Err(error) => {
                tokio::time::sleep(DIAL_PAUSE).await;
                return Err(StreamingError::Unreachable(Unreachable::new(&error)));
            }
        };
        tracing::info!(member = self.target, "sending a snapshot");
        let (term, last) = (vote.leader_id.term, snapshot.meta.last_log_id);
        let vote = encoding::plain_vote(&vote);
        let (reader, writer) = link.split();
        let throttle = Throttle::new(self.network.log.clone());
        let cluster =
            self.network.cluster().filter(|it| it.roster().all_voters().contains(&self.target));
        let snapshots = cluster.map(|it| Arc::downgrade(&it.snapshots_under_way));
        let mut link = SnapshotLink {
            reader,
            writer,
            throttle,
            asked: 0,
            answered: 0,
            snapshots,
            under_way: None,
        };
        let answer = snapshot::send(&source, vote, &mut link, cancel).await;
        let vote = answer.map_err(|error| {
            tracing::warn!(member = self.target, %error, "snapshot transfer failed");
            StreamingError::Unreachable(Unreachable::new(&io::Error::other(error.to_string())))
        })?;
        reached("snapshot installed");
        tracing::info!(member = self.target, "the snapshot is installed");
        if let Some(last) = last.filter(|_| vote.term == term) {
            self.network.rollbacks.acknowledged(self.target, term, last.index);
        }
        Ok(SnapshotResponse::new(encoding::raft_vote(vote)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let body = messages::transfer(&request);
        let answer = self.call(kind::TRANSFER, body, option.hard_ttl()).await?;
        messages::read_transferred(&answer.body).map_err(failed)
    }
}

/// Adapts a link to the request and response interface of the snapshot sender.
struct SnapshotLink {
    reader: LinkReader,
    writer: LinkWriter,
    throttle: Throttle,
    /// The ids of the last request and of the last response.
    asked: u64,
    answered: u64,
    /// It is set if the receiver is a voter.
    snapshots: Option<Weak<()>>,
    /// It is taken when the receiver has answered more than the offer, which passes even if no data can.
    under_way: Option<Arc<()>>,
}

impl Call for SnapshotLink {
    async fn send(&mut self, request: Vec<u8>) -> Result<(), CallError> {
        self.asked += 1;
        self.writer.feed(kind::SNAPSHOT, self.asked, &request);
        self.writer.flush().await.map_err(io::Error::other)?;
        self.throttle.wait_after(request.len()).await;
        Ok(())
    }

    async fn answer(&mut self, limit: Duration) -> Result<Bytes, CallError> {
        let frame = self.reader.next_within(limit).await.map_err(io::Error::other)?;
        let frame = frame.ok_or(LinkError::Closed).map_err(io::Error::other)?;
        self.answered += 1;
        if frame.id != self.answered {
            let (asked, answered) = (self.answered, frame.id);
            return Err(io::Error::other(LinkError::Misanswered { asked, answered }).into());
        }
        if self.answered > 1 {
            self.under_way = self.snapshots.as_ref().and_then(Weak::upgrade);
        }
        Ok(frame.body)
    }
}

fn unreachable(error: impl std::error::Error + 'static) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&error))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use beanpole_datadir::LogFound;
    use beanpole_link::{self as link, LocalIdentity, MemberPort, PoolLimits, Secret};
    use beanpole_queue::LogicalTime;
    use beanpole_system::clock::SystemClock;
    use beanpole_tls::Encryption;

    /// A member of one cluster.
    fn member(member: u64) -> Arc<LocalIdentity> {
        let secret = Secret::new(b"correct horse battery staple").expect("it is long enough");
        Arc::new(LocalIdentity { cluster: 7, member, secret, encryption: Encryption::default() })
    }

    #[tokio::test]
    async fn one_link_carries_a_stream_of_entries_after_the_other() {
        let port = MemberPort::bind("127.0.0.1:0").await.expect("the system has a port");
        let node = BasicNode::new(port.local_addr().to_string());
        let opened = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&opened);
        let welcome = move |_, link| {
            count.fetch_add(1, Ordering::Relaxed);
            let answer = |frame: Frame| async move { (frame.kind, messages::appended(&Ok(None))) };
            drop(tokio::spawn(link::serve(link, answer)));
        };
        let serving = tokio::spawn(port.run(member(2), Arc::new(welcome)));
        let clock = Arc::new(SystemClock::new(None));
        let clock = Arc::new(LogicalClock::resume(clock, None, LogicalTime(0)));
        let log = LogStore::new(&LogFound::default(), Arc::clone(&clock), 1 << 20);
        let limits = PoolLimits { dial: Duration::from_secs(5), silence: Duration::from_secs(5) };
        let pool = LinkPool::new(&member(1), limits, |_, _| {});
        let mut client =
            Network::new(&pool, &clock, &log, &Arc::default()).new_client(2, &node).await;
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        for _ in 0..3 {
            let requests = futures_util::stream::iter(vec![request.clone(); 2]);
            let option = RPCOption::new(Duration::from_secs(1));
            let answers = client.stream_append(requests, option).await.expect("it is there");
            assert_eq!(answers.filter_map(async |answer| answer.ok()).count().await, 2);
        }
        assert_eq!(opened.load(Ordering::Relaxed), 1);
        serving.abort();
    }
}
