//! Serves inbound links from other members. A link's [`Purpose`] selects its handler.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::errors::Fatal;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::raft::{AppendError, AppendResult};
use tokio::sync::mpsc;

use super::messages::{
    self, ClockMessage, Heartbeat, HeartbeatAnswer, LevelMessage, Ping, Pong, ReadIndexMessage,
    RemovedMessage, SequencedMessage, TermClockMessage, kind,
};
use crate::cluster::Cluster;
use crate::encoding;
use crate::offload;
use crate::state_machine::received_snapshot;
use crate::types::{Entry, Payload, TypeConfig};
use beanpole_coordination::early::Scope;
use beanpole_coordination::inbox::Offer;
use beanpole_coordination::lease::ticks;
use beanpole_datadir::snapshot::{self, Response};
use beanpole_link::{self as link, Frame, Link, LinkError, LinkReader, LinkWriter, Peer, Purpose};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{LogicalTime, MemberId, Part};
use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;

/// The most AppendEntries requests per link that are queued for openraft. Each holds at most the
/// result of one log read.
const APPENDS_MAX: usize = 8;

/// How long a new forwarding link waits for this member to take over as leader.
const LEAD_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the response to a snapshot waits for the log's fsync.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a chunk waits for an earlier one. Otherwise a hung disk would keep one more link open with each attempt.
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a response that repeats the previous one is buffered. A request that only advances the
/// commit index gets such a response, which would wake the leader for nothing.
const REPEATED_ANSWER_DELAY: Duration = Duration::from_millis(5);

type Append = openraft::raft::AppendEntriesRequest<TypeConfig>;

pub(in crate::cluster) async fn serve(cluster: Arc<Cluster>, peer: Peer, link: Link) {
    let Some(link) = cluster.screen(peer, link).await else { return };
    let (member, purpose) = (peer.member, peer.purpose);
    tracing::debug!(member, ?purpose, "link opened");
    cluster.reachability.linked(member);
    let ended = match purpose {
        Purpose::Append => serve_appends(&cluster, link).await,
        Purpose::Heartbeat => link::serve(link, |frame| answer_vote(&cluster, peer, frame)).await,
        Purpose::Control => serve_control(&cluster, member, link).await,
        Purpose::Ops => serve_ops(&cluster, MemberId(member), link).await,
        Purpose::Snapshot => link::serve(link, |frame| answer_snapshot(&cluster, frame)).await,
        Purpose::Join => Ok(()),
    };
    cluster.reachability.unlinked(member);
    cluster.want_beat.notify_one();
    match ended {
        Ok(()) => tracing::debug!(member, ?purpose, "link ended"),
        Err(error) => tracing::debug!(member, ?purpose, %error, "link broken"),
    }
}

/// Streams AppendEntries requests to openraft, and sends its responses back in order.
async fn serve_appends(cluster: &Cluster, link: Link) -> Result<(), LinkError> {
    let (reader, mut writer) = link.split();
    let (sender, mut requests) = mpsc::channel(APPENDS_MAX);
    let reading = read_appends(cluster, reader, sender);
    let requests = futures_util::stream::poll_fn(move |context| requests.poll_recv(context));
    let mut answers = std::pin::pin!(cluster.raft.stream_append(requests));
    let answering = async {
        let mut last_sent = None;
        while let Some(answer) = next_answer(&mut writer, &mut answers).await? {
            writer.feed(kind::APPEND, 0, &messages::appended(&answer));
            let answer = answer.ok();
            if answer.is_none() || answer != last_sent {
                writer.flush().await?;
            }
            last_sent = answer;
        }
        writer.flush().await
    };
    tokio::select! {
        ended = reading => ended,
        ended = answering => ended,
    }
}

/// openraft's next response; `None` after the last. Flushes `writer` if none arrives within
/// [`REPEATED_ANSWER_DELAY`].
async fn next_answer<S>(
    writer: &mut LinkWriter,
    answers: &mut S,
) -> Result<Option<AppendResult<TypeConfig>>, LinkError>
where
    S: Stream<Item = Result<AppendResult<TypeConfig>, Fatal<TypeConfig>>> + Unpin,
{
    if writer.buffered() > 0 {
        match tokio::time::timeout(REPEATED_ANSWER_DELAY, answers.next()).await {
            Ok(next) => return Ok(next.and_then(Result::ok)),
            Err(_) => writer.flush().await?,
        }
    }
    Ok(answers.next().await.and_then(Result::ok))
}

async fn read_appends(
    cluster: &Cluster,
    mut reader: LinkReader,
    requests: mpsc::Sender<Append>,
) -> Result<(), LinkError> {
    let earlier = cluster.log.last_index();
    while let Some(frame) = reader.next().await? {
        let read = offload::run(frame.body.len(), move || messages::read_append(&frame.body));
        let Ok((request, now)) = read.await else {
            tracing::error!("received log entries that this version cannot decode");
            return Ok(());
        };
        cluster.follow(&request, now);
        if !cluster.may_take(&request, earlier).await {
            return Ok(());
        }
        if let Err(error) = cluster.mark_for(&request.entries).await {
            tracing::error!("cannot accept log entries: {}", Chain(&error));
            return Ok(());
        }
        if cluster.has_withdrawn() || requests.send(request).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

async fn answer_vote(cluster: &Cluster, peer: Peer, frame: Frame) -> (u8, Vec<u8>) {
    // A clone may have connected while its original was down.
    if cluster.is_superseded(peer) {
        return cluster.reject_clone(peer, &frame);
    }
    let complains = frame.kind == kind::HEARTBEAT && cluster.standing().is_neglected;
    let kind = match complains {
        true if cluster.elections.hears_candidate(since_boot()) => kind::NEGLECTED_AND_ASKED,
        true => kind::NEGLECTED,
        false => frame.kind,
    };
    answered(kind, vote(cluster, peer, &frame).await)
}

async fn vote(cluster: &Cluster, peer: Peer, frame: &Frame) -> Result<Vec<u8>, String> {
    match frame.kind {
        kind::PROBE => Ok(cluster.answer_probe(peer, &messages::read(&frame.body).map_err(text)?)),
        _ if cluster.has_withdrawn() => Err("this member was rolled back".to_owned()),
        kind::APPEND => Ok(messages::appended(&heartbeat(cluster, &frame.body).await?)),
        kind::HEARTBEAT => {
            let Heartbeat { renewal, append } = messages::read(&frame.body).map_err(text)?;
            let answer = heartbeat(cluster, &frame.body.slice_ref(append)).await?;
            let ping = answer.is_ok().then(|| cluster.carried_ping(peer.member, renewal)).flatten();
            Ok(messages::bytes(&HeartbeatAnswer { ping, appended: &messages::appended(&answer) }))
        }
        kind::VOTE | kind::PRE_VOTE if cluster.awaits_probe_of(peer.member) => {
            Err("this member is starting".to_owned())
        }
        kind::VOTE | kind::PRE_VOTE => {
            let asked = messages::read_ask_vote(&frame.body).map_err(text)?;
            Ok(messages::voted(&match frame.kind {
                kind::VOTE => cluster.answer_vote(asked).await?,
                _ => cluster.answer_pre_vote(&asked),
            }))
        }
        kind::LINK_CHECK => {
            let request = messages::read(&frame.body).map_err(text)?;
            Ok(messages::bytes(&cluster.check_own_links(&request).await))
        }
        kind::TRANSFER => {
            let request = messages::read_transfer(&frame.body).map_err(text)?;
            Ok(messages::transferred(&cluster.answer_transfer(request).await?))
        }
        other => Err(unknown(other)),
    }
}

/// The kind and body of the response to a request of `kind`. An error becomes `REFUSED`.
fn answered(kind: u8, answer: Result<Vec<u8>, String>) -> (u8, Vec<u8>) {
    match answer {
        Ok(body) => (kind, body),
        Err(reason) => (kind::REFUSED, reason.into_bytes()),
    }
}

fn unknown(kind: u8) -> String {
    format!("unknown request {kind}")
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn heartbeat(cluster: &Cluster, body: &Bytes) -> Result<AppendResult<TypeConfig>, String> {
    const SAVING: &str = "this member is saving a vote";
    // Requests must not pile up in openraft's queue, nor block the link, while the disk is slow.
    if cluster.log.is_saving_vote() {
        return Err(SAVING.to_owned());
    }
    let (request, now) = messages::read_append(body).map_err(text)?;
    cluster.follow(&request, now);
    cluster.mark_for(&request.entries).await.map_err(text)?;
    let answer =
        tokio::time::timeout(cluster.timing.election_max, cluster.raft.append_entries(request));
    let answer = answer.await.map_err(|_| SAVING)?.map_err(text)?;
    // A heartbeat's `prev_log_id` is the last entry that this member acknowledged to that leader,
    // so a conflict means that this member was rolled back.
    if let Err(AppendError::Conflict { .. }) = answer {
        cluster.withdraw();
    }
    Ok(answer.map(|_| None))
}

/// Handles one chunk of a snapshot. All links share one receiver.
async fn answer_snapshot(cluster: &Cluster, frame: Frame) -> (u8, Vec<u8>) {
    cluster.lease.note_snapshot();
    let Ok(mut receiver) = tokio::time::timeout(RECEIVER_TIMEOUT, cluster.receiver.lock()).await
    else {
        return (kind::SNAPSHOT, snapshot::refused(&"this member's disk is stalled"));
    };
    let Some(receiver) = receiver.as_mut() else {
        let why = "cannot accept a snapshot without a data directory";
        return (kind::SNAPSHOT, snapshot::refused(&why));
    };
    let answer = match receiver.handle(frame.body).await {
        Response::Answer(answer) => answer,
        Response::Install(received) => {
            install(cluster, *received).await.unwrap_or_else(|why| snapshot::refused(&why))
        }
    };
    (kind::SNAPSHOT, answer)
}

async fn install(cluster: &Cluster, received: snapshot::Received) -> Result<Vec<u8>, String> {
    let (vote, index) = (encoding::raft_vote(received.vote), received.meta.applied.index);
    let installing = cluster.raft.install_full_snapshot(vote, received_snapshot(received));
    let response = installing.await.map_err(text)?;
    // openraft skips a snapshot whose entries are already in the log, even if they are not synced.
    // The sender will treat them as durable, so they must be synced first.
    if cluster.log.synced_index() < index {
        let synced =
            tokio::time::timeout(cluster.pace().allow(SYNC_TIMEOUT), cluster.log.sync_all()).await;
        synced.map_err(|_| "this member's disk is stalled".to_owned())?.map_err(text)?;
    }
    Ok(snapshot::installed(&encoding::plain_vote(&response.vote)))
}

async fn serve_control(cluster: &Arc<Cluster>, member: u64, link: Link) -> Result<(), LinkError> {
    let detector = &cluster.failure_detector;
    detector.connected(member);
    let answer =
        |frame: Frame| async move { answered(frame.kind, control(cluster, member, &frame).await) };
    let served = link::serve(link, answer).await;
    detector.disconnected(member);
    served
}

async fn control(cluster: &Arc<Cluster>, member: u64, frame: &Frame) -> Result<Vec<u8>, String> {
    match frame.kind {
        kind::PING => {
            let ping = messages::read(&frame.body).map_err(text)?;
            Ok(messages::bytes(&cluster.answer_ping(member, &ping)))
        }
        kind::READ_INDEX => {
            let scope = messages::read(&frame.body).map_err(text)?;
            let answer =
                cluster.own_read_index(scope).await.ok_or("this member is not the leader")?;
            cluster.replica.awaited.note(member, answer.index);
            Ok(messages::bytes(&answer))
        }
        kind::TERM_CLOCK => Ok(messages::bytes(&cluster.clock_for(member)?)),
        kind::HELLO => {
            let info = messages::read(&frame.body).map_err(text)?;
            cluster.failure_detector.hello(member, info);
            match cluster.too_old(member) {
                None => Ok(Vec::new()),
                Some(too_old) => {
                    tracing::error!(target: "beanpole", "{too_old}");
                    Err(text(too_old))
                }
            }
        }
        kind::LEVEL => {
            let LevelMessage { level } = messages::read(&frame.body).map_err(text)?;
            cluster.mark_directory(level).await.map_err(text)?;
            Ok(Vec::new())
        }
        kind::REMOVED => {
            let is_removed = cluster.is_removed(member);
            Ok(messages::bytes(&RemovedMessage { is_removed }))
        }
        kind::GOODBYE => {
            cluster.failure_detector.goodbye(member);
            cluster.want_beat.notify_one();
            Ok(Vec::new())
        }
        kind::SPACE => {
            let report = messages::read(&frame.body).map_err(text)?;
            Ok(messages::bytes(&cluster.answer_space_report(member, report)))
        }
        kind::TIMER_ROOM => {
            let lacks_room = messages::read(&frame.body).map_err(text)?;
            cluster.shortages.timer_room.lock().note(member, lacks_room, since_boot());
            Ok(Vec::new())
        }
        kind::LEAN_CHECKPOINT => {
            cluster.store.state.want_lean_checkpoint(messages::read(&frame.body).map_err(text)?);
            Ok(Vec::new())
        }
        kind::REPAIR => {
            let request = messages::read(&frame.body).map_err(text)?;
            Ok(messages::bytes(&cluster.answer_repair(member, request).await))
        }
        kind::ADMIN => {
            let reply = cluster.serve_admin(&frame.body).await;
            Ok(reply.ok_or("this version does not support the request")?)
        }
        other => Err(unknown(other)),
    }
}

impl Cluster {
    /// Adopts the leader's logical time. A leader of a stale term is ignored, because its clock
    /// kept running while the cluster had no leader. Until a new leader has a time, its entries give one.
    fn follow(&self, request: &Append, now: LogicalTime) {
        let term = self.with_metrics(|metrics| metrics.current_term);
        let leaders = request.vote.leader_id.term;
        if Some(request.vote) >= self.log.vote() {
            self.elections.contact(leaders, since_boot());
        }
        if leaders > term || (leaders == term && !self.leads()) {
            self.clock.follow_in(leaders, now);
            if now.0 == 0 {
                self.follow_entries(&request.entries);
            }
        }
    }

    /// Adopts the time of the last entry that has one. The clock already accounts for those in this member's log.
    fn follow_entries(&self, entries: &[Entry]) {
        let end = self.log.end();
        for entry in entries.iter().rev() {
            let id = encoding::entry_id(&entry.log_id);
            if let Payload::Normal(command) = &entry.payload
                && (id.term, id.index) > end
            {
                return self.clock.follow_entry(id.term, command.batch().now);
            }
        }
    }

    /// This member's time for a new `leader`. It is only an estimate while this member leads or follows another, which
    /// may have been deposed long ago.
    fn clock_for(&self, leader: u64) -> Result<TermClockMessage, &'static str> {
        if self.clock.is_outdated() {
            return Err("this member's time is outdated");
        }
        let follows = self.with_metrics(|metrics| metrics.current_leader == Some(leader));
        let is_running = follows && self.clock.is_running();
        let now = if is_running { self.clock.cluster_time() } else { self.clock.now() };
        Ok(TermClockMessage { term: self.clock.term(), clock: ClockMessage { now, is_running } })
    }

    /// Records that `member` is alive, and tells it whether its lease is renewed. Only a leader
    /// with a quorum renews leases.
    pub(super) fn answer_ping(&self, member: u64, ping: &Ping) -> Pong {
        let lease_start = self.lease_start(ping.sent);
        let majority = lease_start.is_some();
        let removed =
            majority && (self.failure_detector.is_leaving(member) || !self.is_member(member));
        let leads = majority && !removed && self.too_old(member).is_none();
        if leads && !ping.declines_lease {
            self.failure_detector.heard(member, ping.incarnation, self.lease.tick());
        }
        self.failure_detector.add_digest(member, ping.applied, ping.chain);
        // A member without clients can lag without harm, so it does not slow down puts.
        let has_clients = leads && !ping.declines_lease && self.is_open(member);
        self.failure_detector.set_memory_full(member, ping.is_overfull && has_clients);
        let is_pressed = self.failure_detector.has_memory_full(self.lease.tick());
        if majority {
            self.replica.memory().set_pressed(is_pressed);
        }
        let slows = self.replica.memory().is_overfull() || is_pressed;
        let differs = leads && self.has_wrong_state(member);
        let sent = lease_start.unwrap_or(ping.sent);
        Pong { sent, now: self.clock.leader_time(), leads, slows, differs, removed }
    }

    /// True if the applied state has an open incarnation of `member`.
    fn is_open(&self, member: u64) -> bool {
        self.replica.status_of(member).is_some_and(|status| !status.is_over)
    }

    /// Serves ReadIndex as the leader: returns the commit index and the logical time. `None` if
    /// this member does not lead.
    pub(super) async fn own_read_index(&self, scope: Scope) -> Option<ReadIndexMessage> {
        if planted::is(Bug::LeaseIgnored) {
            let index = self.replica.applied_index();
            return self.leads().then(|| ReadIndexMessage { index, now: self.clock.leader_time() });
        }
        // A read must observe every disconnect that this leader has received, from any member.
        let mut ends = self.inbox.last_ends();
        ends.extend(self.outbox.last_end());
        if scope != Scope::NOTHING {
            // Lets the proposer sequence the early ops that have just arrived.
            tokio::task::yield_now().await;
            ends.extend(self.replica.with_state(|state| self.inbox.require(scope, &state.queue)));
            self.outbox.wake();
        }
        // A sole voter confirms a read without a heartbeat, which its learners still need.
        if self.leads() && self.voter_count() > 1 {
            // The current tick is partly over. Counting it would let the periodic heartbeat come up to a tick early.
            let due = self.lease.tick() + 1 + ticks(self.timing.heartbeat);
            self.heartbeat_due.store(due, Ordering::Relaxed);
        }
        let fresh = LinearizerOption::new(Some(Duration::ZERO), true);
        let (confirmed, ()) = tokio::join!(
            self.raft
                .get_read_linearizer(fresh.with_wait_timeout(self.timing.silence_max(self.pace()))),
            // The requesting member waits longer.
            self.replica.settled(&ends, self.pace().allow(self.timing.election_max)),
        );
        // The disconnects may have been applied after the index that the quorum confirmed, even in an unfinished entry.
        let confirmed = confirmed.ok()?.read_log_id().index();
        let index = confirmed.max(self.replica.with_state(|state| state.begun_index()));
        Some(ReadIndexMessage { index, now: self.clock.leader_time() })
    }
}

/// Feeds the ops that `member` forwards into the inbox, as long as this member leads.
async fn serve_ops(cluster: &Cluster, member: MemberId, link: Link) -> Result<(), LinkError> {
    let (mut reader, mut writer) = link.split();
    let Ok(mut round) =
        tokio::time::timeout(cluster.pace().allow(LEAD_TIMEOUT), first_round(cluster, member))
            .await
    else {
        return Ok(());
    };
    start(&mut writer, round).await?;
    let mut reported = None;
    loop {
        let changed = cluster.inbox.changed();
        match cluster.inbox.round(member) {
            None => return Ok(()),
            Some(now) if now != round => {
                (round, reported) = (now, None);
                start(&mut writer, round).await?;
            }
            Some(_) => {}
        }
        if let Some(last) = cluster.inbox.last_sequenced(member)
            && reported.replace(last) != Some(last)
        {
            let message =
                SequencedMessage { incarnation: last.signature.incarnation, last: last.number };
            writer.feed(kind::SEQUENCED, round, &messages::bytes(&message));
            writer.flush().await?;
        }
        let frame = tokio::select! {
            frame = reader.next() => frame?,
            () = changed => continue,
        };
        let Some(frame) = frame else { return Ok(()) };
        let Frame { id, body, .. } = frame;
        let Ok(part) = offload::run(body.len(), move || messages::read::<Part>(&body)).await else {
            tracing::error!(
                member = member.0,
                "received operations that this version cannot decode"
            );
            return Ok(());
        };
        if is_of(&part, member) && !offer(cluster, member, id, &part).await {
            return Ok(());
        }
    }
}

/// Waits until this member leads, and begins a round with `member`.
async fn first_round(cluster: &Cluster, member: MemberId) -> u64 {
    loop {
        let changed = cluster.inbox.changed();
        let round = cluster.replica.with_state(|state| cluster.inbox.connect(member, &state.queue));
        if let Some(round) = round {
            return round;
        }
        changed.await;
    }
}

/// Adds a part to the inbox, waiting for capacity. Returns false if this member no longer leads.
async fn offer(cluster: &Cluster, member: MemberId, round: u64, part: &Part) -> bool {
    loop {
        let changed = cluster.inbox.changed();
        match cluster.inbox.offer(member, round, part) {
            Offer::Taken | Offer::Restart(_) => {
                cluster.outbox.wake();
                return true;
            }
            Offer::Full => changed.await,
            Offer::Closed => return false,
        }
    }
}

async fn start(writer: &mut LinkWriter, round: u64) -> Result<(), LinkError> {
    writer.feed(kind::START, round, &[]);
    writer.flush().await
}

/// True if `part` concerns its sender. A member must not submit parts on behalf of another.
fn is_of(part: &Part, sender: MemberId) -> bool {
    match part {
        Part::Open { member, .. } | Part::Ops { member, .. } => *member == sender,
        _ => false,
    }
}
