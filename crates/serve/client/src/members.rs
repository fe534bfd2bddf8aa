//! The members of a client: keeps a connection to each, and shares out the sessions.
//!
//! Sessions go to the leader while it has room, because a follower adds a round trip to most commands. After an election,
//! each follows with its next command, so idle ones stay where they are.
//!
//! There is a connection to each member that can be reached, whether it carries sessions or not. So a
//! session that has to move does not wait for one to be made.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::error::End;
use super::pace::Backoff;
use super::security::Security;
use super::state::{Detached, Members, Record, Roster, SharedSession, Trunk};
use super::trunk::{DialError, Dialled, TrunkEnd, dial};
use beanpole_system::clock::since_boot;
use beanpole_system::endpoint::Endpoint;
use beanpole_system::random::{self, jittered};
use beanpole_system::task;
use tokio::sync::watch;

/// The most sessions that one member is asked to carry at a time.
const ASKING_MAX: usize = 256;

/// The time between two rounds of [`Members::watch`].
const ROUND: Duration = Duration::from_secs(1);

/// How many rounds sessions wait while the members reject the token. A new token may take a moment to reach them.
const DENIED_ROUNDS: u64 = 2;

/// A member must have been connected for so many rounds before sessions of others move to it.
const ROUNDS_BEFORE_MOVES: u32 = 3;

/// How long sessions avoid a member whose connection has fallen silent. It may answer pings, and lose only large packets.
const SHUNNED_FOR: Duration = Duration::from_secs(4);

/// The most sessions that move in one round to a member that has returned.
const MOVES_PER_ROUND_MAX: usize = 64;

/// The clients of a member spread their redials over this time for each of them.
const REDIAL_PER_TRUNK: Duration = Duration::from_micros(500);

/// A client that another member serves spreads its redial over this many times as long, so a member gets about 125 per
/// second. At the full rate, a slow member would miss pings, lose more connections, and never catch up.
const UNHURRIED_TURNS_MAX: u64 = 16;

/// The background tasks of a client. They end when this is dropped.
#[derive(Debug)]
pub(super) struct Tasks {
    pub(super) members: Arc<Members>,
    /// The watcher, and then one for each place.
    handles: Mutex<Vec<AbortHandle>>,
}

impl Tasks {
    /// Starts the tasks: one for each connection, and one that watches them all.
    pub(super) fn start(members: Members) -> Self {
        let members = Arc::new(members);
        let watched = Arc::clone(&members);
        let watch =
            task::spawn(async move { tokio::join!(watched.watch(), watched.time_outages()) })
                .abort_handle();
        let tasks = Self { members, handles: Mutex::new(vec![watch]) };
        tasks.keep_all();
        tasks
    }

    /// Replaces the addresses. A connection to one that is left out stays until it ends.
    pub(super) fn set_addresses(&self, wanted: &[String]) {
        self.members.addresses.send_modify(|places| {
            places.iter_mut().filter(|it| !wanted.contains(it)).for_each(String::clear);
            for address in wanted {
                let is_free =
                    |at: &usize| places[*at].is_empty() && !self.members.is_connected(*at);
                match (0..places.len()).find(is_free) {
                    _ if places.contains(address) => {}
                    Some(at) => places[at].clone_from(address),
                    None => places.push(address.clone()),
                }
            }
        });
        self.keep_all();
    }

    fn keep_all(&self) {
        let mut handles = self.handles.lock();
        let places = self.members.addresses.borrow().len();
        for at in handles.len() - 1..places {
            handles.push(task::spawn(Arc::clone(&self.members).keep(at)).abort_handle());
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.handles.get_mut().iter().for_each(AbortHandle::abort);
        self.members.shut();
    }
}

impl Members {
    /// How many sessions each member carries, in the order of the addresses; `None` if it is not connected.
    pub(super) fn sessions(&self) -> Vec<(String, Option<usize>)> {
        let (places, roster) = (self.addresses.borrow().clone(), self.roster.lock());
        let of = |member| roster.trunks.iter().find(|trunk| trunk.member == member);
        let places = places.into_iter().enumerate().filter(|(_, address)| !address.is_empty());
        places.map(|(member, address)| (address, of(member).map(|it| it.sessions()))).collect()
    }

    fn is_connected(&self, member: usize) -> bool {
        self.roster.lock().trunks.iter().any(|trunk| trunk.member == member)
    }

    /// Whether any member answers in time.
    pub(super) fn has_answering(&self) -> bool {
        self.roster.lock().trunks.iter().any(|trunk| !trunk.is_silent())
    }

    /// Attaches a session to a member as soon as possible.
    pub(super) fn carry(&self, session: Arc<SharedSession>) {
        let mut roster = self.roster.lock();
        if roster.is_shut {
            drop(roster);
            return session.end(End::Closed);
        }
        roster.detached.push_back(Detached::new(session));
        drop(roster);
        self.settle();
    }

    /// Attaches detached sessions, as far as members may be asked at the moment.
    pub(super) fn settle(&self) {
        while let Some((detached, trunk)) = self.next_to_settle() {
            if detached.session.attach(&trunk).is_err() {
                // The task of the connection is about to remove it, and calls this again.
                self.roster.lock().detached.push_front(detached);
                return;
            }
        }
    }

    /// Moves a session that is between two commands to the leader, or else away from a member that refuses puts.
    pub(super) fn move_to_better(&self, session: &Arc<SharedSession>, trunk: &Arc<Trunk>) {
        let roster = self.roster.lock();
        let accepts_puts = |other: &Trunk| other.asking() < ASKING_MAX && !other.refuses_puts();
        let refuge = || trunk.refuses_puts().then(|| roster.least_loaded(accepts_puts))?;
        let better = roster.inviting_leader().cloned().or_else(refuge);
        drop(roster);
        if let Some(better) = better.filter(|it| !Arc::ptr_eq(it, trunk)) {
            self.move_session(session, trunk, &better);
        }
    }

    fn move_session(&self, session: &Arc<SharedSession>, from: &Arc<Trunk>, to: &Arc<Trunk>) {
        if session.move_from(from) && session.attach(to).is_err() {
            self.carry(Arc::clone(session));
        }
    }

    /// Keeps a connection to the member in this place. Never completes.
    async fn keep(self: Arc<Self>, member: usize) {
        let mut places = self.addresses.subscribe();
        loop {
            let address =
                places.wait_for(|it| !it[member].is_empty()).await.map(|it| it[member].clone());
            self.keep_at(member, &address.expect("`self` has the sender")).await;
        }
    }

    /// Keeps a connection to `address`, for as long as it is in this place.
    async fn keep_at(self: &Arc<Self>, member: usize, address: &str) {
        let endpoint = Endpoint::new(address);
        let (mut backoff, round_trip) = (Backoff::new(), Mutex::default());
        // So that one line is logged for each reason, and not one for each attempt.
        let mut said = String::new();
        // The id of the member that was last found here.
        let mut id = None;
        let mut shunned_until = Duration::ZERO;
        while self.addresses.borrow()[member] == address {
            let mut changes = self.security.subscribe();
            let security = changes.borrow_and_update().clone();
            let mut hint = self.hint(id);
            let dialled = tokio::select! {
                biased;
                dialled = dial(&endpoint, hint, (self.options.dial_timeout, &round_trip), &security) => dialled,
                () = self.hint_changed(id, hint) => {
                    self.wait_for_turn().await;
                    continue;
                }
            };
            self.dial_failures.fetch_add(u64::from(dialled.is_err()), Ordering::Relaxed);
            if dialled.as_ref().is_err_and(DialError::is_tls_failure) && !self.has_answering() {
                self.cut_off_by_tls.notify_waiters();
            }
            match &dialled {
                // A member that is rejecting many clients closes the surplus without a reply.
                Err(DialError::Io(error)) if error.kind() == ErrorKind::UnexpectedEof => {}
                _ => self.set_denied(member, matches!(dialled, Err(DialError::Denied))),
            }
            match dialled {
                Ok(dialled) => {
                    said.clear();
                    (backoff, id) = (Backoff::new(), Some(dialled.member));
                    let record = Record { round_trip: *round_trip.lock(), shunned_until };
                    if let TrunkEnd::Silent =
                        self.serve(member, address, (dialled, record), changes).await
                    {
                        shunned_until = since_boot() + SHUNNED_FOR;
                    }
                    hint = self.hint(id);
                    // The cached address is as old as the connection. DNS can answer during the backoff.
                    endpoint.refresh();
                }
                Err(error) if error.to_string() == said => {
                    tracing::debug!(%address, %error, "a member is still unreachable");
                }
                Err(error) => {
                    said = error.to_string();
                    tracing::warn!(%address, %error, "a member is unreachable, retrying");
                }
            }
            tokio::select! {
                biased;
                () = sleep(self.outage.redial_pause(backoff.next())) => {}
                () = self.hint_changed(id, hint) => backoff = Backoff::new(),
            }
            self.wait_for_turn().await;
        }
        self.set_denied(member, false);
    }

    /// Carries sessions over a new connection until it ends.
    async fn serve(
        self: &Arc<Self>,
        member: usize,
        address: &str,
        (dialled, record): (Dialled, Record),
        security: watch::Receiver<Security>,
    ) -> TrunkEnd {
        tracing::info!(%address, member = dialled.member, "connected to a member");
        self.job_size_max.store(dialled.job_size_max, Ordering::Relaxed);
        let (trunk, rest) = Trunk::new(member, dialled, record, self);
        self.add(&trunk);
        let end = trunk.serve_while_trusted(self, rest, security).await;
        let sessions = trunk.sessions();
        tracing::warn!(%address, sessions, "disconnected from a member, failing over its sessions: {end}");
        self.remove(&trunk);
        task::spawn(trunk.give_up());
        end
    }

    /// All clients lose a member or get a hint at the same time, and their TLS handshakes together would stall it.
    async fn wait_for_turn(&self) {
        // Sessions without a member must resume well within their lease.
        let turn = (REDIAL_PER_TRUNK * self.fleet_size()).min(self.options.lease / 8);
        for _ in 0..=random::number() % UNHURRIED_TURNS_MAX {
            sleep(jittered(turn)).await;
            let is_serving = |trunk: &Arc<Trunk>| !trunk.is_silent() && !trunk.refuses_puts();
            if !self.roster.lock().trunks.iter().any(is_serving) {
                break;
            }
        }
    }

    fn set_denied(&self, member: usize, is_denied: bool) {
        let denying = &mut self.roster.lock().denying;
        match is_denied {
            true => denying.insert(member),
            false => denying.remove(&member),
        };
    }

    /// Whether no member is connected, and most have rejected the token.
    fn is_locked_out(&self) -> bool {
        let members = self.addresses.borrow().iter().filter(|it| !it.is_empty()).count();
        let roster = self.roster.lock();
        roster.trunks.is_empty() && roster.denying.len() * 2 > members
    }

    /// Ends sessions that were detached for too long, and moves some to members with few. Never completes.
    pub(super) async fn watch(&self) {
        let mut denied_rounds = 0;
        loop {
            self.thaws.tick();
            sleep(jittered(ROUND)).await;
            denied_rounds = if self.is_locked_out() { denied_rounds + 1 } else { 0 };
            for session in self.expired(denied_rounds > DENIED_ROUNDS) {
                session.end(End::Unavailable);
            }
            self.settle();
            self.evacuate();
            self.spread();
            self.lower_fleet_size();
            self.send_reports();
        }
    }

    /// Ends all sessions and connections, without telling the members.
    pub(super) fn shut(&self) {
        let mut roster = self.roster.lock();
        roster.is_shut = true;
        let trunks = std::mem::take(&mut roster.trunks);
        let detached = std::mem::take(&mut roster.detached);
        drop(roster);
        let carried = trunks.iter().flat_map(|trunk| trunk.close());
        for session in carried.chain(detached.into_iter().map(|it| it.session)) {
            session.end(End::Closed);
        }
    }

    fn next_to_settle(&self) -> Option<(Detached, Arc<Trunk>)> {
        if self.outage.avoids_silent_members() {
            return None;
        }
        let mut roster = self.roster.lock();
        if roster.detached.is_empty() {
            return None;
        }
        let leader = roster.inviting_leader().cloned();
        let trunk = leader.or_else(|| roster.least_loaded(|trunk| trunk.asking() < ASKING_MAX))?;
        Some((roster.detached.pop_front()?, trunk))
    }

    fn add(&self, trunk: &Arc<Trunk>) {
        self.roster.lock().trunks.push(Arc::clone(trunk));
        self.note_service(Duration::ZERO);
        self.settle();
    }

    fn remove(&self, trunk: &Arc<Trunk>) {
        self.losses.fetch_add(1, Ordering::Relaxed);
        self.roster.lock().trunks.retain(|other| !Arc::ptr_eq(other, trunk));
        self.wake_keepalives();
        self.note_service(Duration::ZERO);
        let orphans: Vec<_> =
            trunk.close().into_iter().filter(|session| session.lose(trunk)).collect();
        orphans.iter().for_each(SharedSession::follow_outage);
        let detached = orphans.into_iter().map(Detached::new);
        self.roster.lock().detached.extend(detached);
        self.settle();
    }

    /// Removes the detached sessions that have ended, and returns those that must wait no longer.
    fn expired(&self, is_denied: bool) -> Vec<Arc<SharedSession>> {
        let is_impatient = is_denied || self.outage.is_dismissing();
        let patience = if is_impatient { Duration::ZERO } else { self.options.patience };
        // Not under the lock: it must be free when that of a session is taken.
        let detached = std::mem::take(&mut self.roster.lock().detached);
        let (mut waiting, mut expired) = (VecDeque::new(), Vec::new());
        for mut detached in detached.into_iter().filter(|it| !it.session.has_ended()) {
            detached.session.follow_outage();
            // The rounds have jitter, so their number is no measure of time.
            let now = since_boot();
            detached.waits_since = match detached.session.outlasts_outage() {
                true => None,
                false => detached.waits_since.or(Some(now)),
            };
            let is_late = detached.waits_since.is_some_and(|it| now.saturating_sub(it) >= patience);
            match is_late && (is_denied || !detached.session.waits_on_for_jobs()) {
                true => expired.push(detached.session),
                false => waiting.push_back(detached),
            }
        }
        let mut roster = self.roster.lock();
        waiting.append(&mut roster.detached);
        roster.detached = waiting;
        expired
    }

    /// Moves idle sessions away from members that refuse puts, before their next put fails.
    fn evacuate(&self) {
        let trunks = self.roster.lock().trunks.clone();
        for trunk in trunks.iter().filter(|trunk| trunk.refuses_puts()) {
            trunk.some_sessions(ASKING_MAX).iter().for_each(|it| self.move_to_better(it, trunk));
        }
    }

    /// Moves some sessions from the member that carries most to the one that carries fewest. The leader takes no part,
    /// because its active sessions would return.
    fn spread(&self) {
        let mut settled = self.roster.lock().trunks.clone();
        settled.retain(|trunk| {
            let is_in_trouble = trunk.is_in_trouble();
            trunk.next_round() >= ROUNDS_BEFORE_MOVES
                && !is_in_trouble
                && trunk.leading_term().is_none()
                && !trunk.refuses_puts()
        });
        let most = settled.iter().max_by_key(|trunk| trunk.sessions());
        let least = settled.iter().min_by_key(|trunk| trunk.sessions());
        let (Some(most), Some(least)) = (most, least) else { return };
        let surplus = most.sessions().saturating_sub(least.sessions()) / 2;
        for session in most.some_sessions(surplus.min(MOVES_PER_ROUND_MAX)) {
            self.move_session(&session, most, least);
        }
    }
}

impl Detached {
    fn new(session: Arc<SharedSession>) -> Self {
        Self { session, waits_since: Some(since_boot()) }
    }
}

impl Roster {
    /// The connection to the leader, if that can take another session now. A deposed leader may not know it yet.
    fn inviting_leader(&self) -> Option<&Arc<Trunk>> {
        let leader = self.trunks.iter().max_by_key(|trunk| trunk.leading_term())?;
        let has_room = leader.offer().has_room;
        (has_room && !leader.is_in_trouble() && leader.asking() < ASKING_MAX).then_some(leader)
    }

    /// The suitable connection that carries the fewest sessions. Members that do not answer in time, or have
    /// refused a session, count only if there are no others.
    fn least_loaded(&self, will_do: impl Fn(&Trunk) -> bool) -> Option<Arc<Trunk>> {
        // Starts at a random one, or all clients of a new cluster would choose the first.
        let first = random::number() as usize % self.trunks.len().max(1);
        let (behind, from) = self.trunks.split_at(first);
        let all = || from.iter().chain(behind);
        let is_any_good = all().any(|trunk| !trunk.is_in_trouble());
        let is_good = |trunk: &&Arc<Trunk>| trunk.is_in_trouble() != is_any_good && will_do(trunk);
        // A leader without room has the sessions of other clients too.
        let load =
            |it: &&Arc<Trunk>| (it.refuses_puts(), it.leading_term().is_some(), it.sessions());
        all().filter(is_good).min_by_key(load).cloned()
    }
}
