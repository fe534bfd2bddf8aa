//! A session, shared by its user, the connection that carries it and the client.

use std::collections::VecDeque;
use std::sync::Arc;

use beanpole_protocol::trunk::{ChannelNumber, ClientFrame, MemberFrame, Token};
use beanpole_system::clock::{Clock as _, SystemClock, since_boot};
use beanpole_system::{random, task};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Duration, sleep};

use super::core::{Ask, Event, SessionCore};
use super::error::End;
use super::pace::retry_pause;
use super::state::{Asked, Attachment, Members, Proxy, SessionState, SharedSession, Trunk};

/// The most unanswered commands of a session, in units: each command is one, and one more for each
/// [`UNIT_BYTES`] of its payload. A larger command waits until all others are answered.
const ROOM_UNITS: usize = 256;

const UNIT_BYTES: usize = 1 << 10;

/// How often in a row a session may be refused or moved away before it ends, unless it keeps jobs.
const REFUSALS_MAX: u32 = 50;

/// For how long after `recent_until` the cluster knows whether a session has expired, nanoseconds. It vouches for the
/// last five minutes, which leaves a margin for half of the longest lease and for clock rates.
const INQUIRY_NANOS_MAX: u64 = 3 * 60 * 1_000_000_000;

/// A connection has ended, so the session needs another.
pub(super) struct ConnectionEnded;

impl SharedSession {
    /// A session that no member knows yet. The receiver gets whether it has begun.
    pub(super) fn new(
        lease_millis: u32,
        proxy: Option<Proxy>,
    ) -> (Arc<Self>, oneshot::Receiver<Result<(), End>>) {
        let (begins, begun) = oneshot::channel();
        let mut core = SessionCore::new(new_token(), lease_millis);
        if proxy.is_some() {
            core.enable_predictions();
        }
        let state = SessionState {
            core,
            proxy,
            attachment: None,
            asked: VecDeque::new(),
            begins: Some(begins),
            ends: None,
            end: None,
            refusals: 0,
            recent_until: None,
            opened_in: None,
            awaits_room: false,
        };
        let room = Arc::new(Semaphore::new(ROOM_UNITS));
        (Arc::new(Self { state: Mutex::new(state), room, ended: Notify::new() }), begun)
    }

    /// Waits until there is room for the command, then takes it on. The receiver gets the reply.
    ///
    /// Cancel-safe: a future that is dropped before it is ready has done nothing.
    pub(super) async fn ask(
        self: &Arc<Self>,
        ask: Ask,
    ) -> Result<oneshot::Receiver<Result<Bytes, End>>, End> {
        let units = (1 + ask.bytes() / UNIT_BYTES).min(ROOM_UNITS);
        let units = u32::try_from(units).expect("it was just bounded");
        self.wait_for_others(&ask).await;
        let room = Arc::clone(&self.room).acquire_many_owned(units).await;
        let mut state = self.state.lock();
        let (None, Ok(room)) = (state.end, room) else {
            return Err(state.end.unwrap_or(End::Closed));
        };
        let (reply, replied) = oneshot::channel();
        state.asked.push_back(Asked { reply, _room: room });
        state.push(ask);
        self.go_on(&mut state);
        Ok(replied)
    }

    /// Changes a session that has not ended, and sends and delivers what follows from that.
    pub(super) fn change(self: &Arc<Self>, change: impl FnOnce(&mut SessionCore)) {
        let mut state = self.state.lock();
        if state.end.is_none() {
            change(&mut state.core);
            self.go_on(&mut state);
        }
    }

    /// Answers what must not wait, if the proxy is failing fast.
    pub(super) fn follow_outage(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.fails_fast() && state.attachment.is_none() {
            self.send(&mut state);
        }
    }

    /// Returns whether the session has left its connection for that, and needs another.
    pub(super) fn reopen_input(&self) -> bool {
        let mut state = self.state.lock();
        state.core.reopen_input();
        state.attachment.is_some() && self.leave(&mut state)
    }

    /// Closes the session at its member. The receiver completes when the member has confirmed it.
    pub(super) fn close(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (ends, ended) = oneshot::channel();
        let mut state = self.state.lock();
        if state.end.is_none() {
            state.core.close();
            state.asked.clear();
            match state.core.is_over() {
                true => self.end_with(&mut state, End::Closed),
                false => {
                    state.ends = Some(ends);
                    self.go_on(&mut state);
                    state.track_end();
                }
            }
        }
        ended
    }

    /// Ends the session here, without telling a member.
    pub(super) fn end(&self, end: End) {
        self.end_with(&mut self.state.lock(), end);
    }

    /// Lets a connection carry the session, unless that has ended or another one does.
    pub(super) fn attach(self: &Arc<Self>, trunk: &Arc<Trunk>) -> Result<(), ConnectionEnded> {
        let mut state = self.state.lock();
        if state.end.is_some() || !state.core.is_detached() {
            return Ok(());
        }
        let channel = trunk.add(self).ok_or(ConnectionEnded)?;
        let epoch = trunk.offer().epoch;
        let opening =
            epoch.and_then(|it| state.core.open_in_epoch(channel, trunk.job_size_max, it));
        let is_usable = opening.is_some();
        let frame = opening.unwrap_or_else(|| state.core.attach(channel, trunk.job_size_max));
        if is_usable || matches!(frame, ClientFrame::Open { .. }) {
            // Half of the lease, which leaves a wide margin for clocks that run at different rates.
            let until = boot_nanos() + u64::from(state.core.lease_millis()) * 1_000_000 / 2;
            state.recent_until = Some(until);
            state.opened_in = Some(trunk.cluster);
        }
        state.attachment = Some(Attachment {
            trunk: Arc::clone(trunk),
            channel,
            began_at: since_boot(),
            is_asking: true,
            is_introduced: false,
        });
        trunk.push(&frame);
        if is_usable {
            // The proxy has a command to send, and the writer's task comes after it.
            trunk.writer.notify_one();
            state.track_changes();
            state.begin();
        } else {
            trunk.flush();
        }
        Ok(())
    }

    /// Whether a session whose patience has run out still waits for a member, because the cluster may keep jobs for it.
    /// If it is closed, it waits in order to free them, but its user waits no longer.
    pub(super) fn waits_on_for_jobs(&self) -> bool {
        let mut state = self.state.lock();
        state.ends = None;
        state.core.keeps_jobs()
    }

    /// Whether the session has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().end.is_some()
    }

    /// Completes when the session has ended. Cancel-safe.
    pub(super) async fn until_ended(&self) -> End {
        let ended = self.ended.notified();
        if !self.has_ended() {
            ended.await;
        }
        self.state.lock().end.expect("only the end notifies")
    }

    /// Whether the session is attached, and expects no reply except to a `reserve`.
    pub(super) fn is_quiet(&self) -> bool {
        self.state.lock().core.is_quiet()
    }

    /// Detaches the session from a connection that has ended. Returns whether it needs another.
    pub(super) fn lose(&self, trunk: &Arc<Trunk>) -> bool {
        let mut state = self.state.lock();
        state.channel_on(trunk).is_some() && self.leave(&mut state)
    }

    /// Detaches the session from its connection, if it does nothing but wait for jobs. Returns whether it did.
    pub(super) fn move_from(&self, trunk: &Arc<Trunk>) -> bool {
        let mut state = self.state.lock();
        state.channel_on(trunk).is_some() && state.core.is_quiet() && self.leave(&mut state)
    }

    /// Sends what had to wait for room in the connection's output.
    pub(super) fn send_more(self: &Arc<Self>, trunk: &Trunk) {
        let mut state = self.state.lock();
        if state.channel_on(trunk).is_some() {
            state.awaits_room = false;
            self.send(&mut state);
        }
    }

    /// Handles a frame about the session.
    pub(super) fn receive(
        self: &Arc<Self>,
        members: &Arc<Members>,
        trunk: &Arc<Trunk>,
        channel: ChannelNumber,
        frame: MemberFrame,
    ) {
        let mut state = self.state.lock();
        if state.channel_on(trunk) != Some(channel) {
            return;
        }
        if matches!(frame, MemberFrame::Lapsed { .. }) && state.survive_lapse(trunk) {
            return self.find_another(&mut state, members);
        }
        let is_outdated = |it: &Attachment| members.thaws.may_have_outdated(it.began_at);
        let brings_job = matches!(&frame, MemberFrame::Reply { payload, .. } if payload.starts_with(b"RESERVED "));
        if brings_job && state.attachment.as_ref().is_some_and(is_outdated) {
            // When the session resumes, a member says whether it still has that job.
            state.core.doubt_reservation();
            return self.find_another(&mut state, members);
        }
        if state.core.is_inquiring()
            && state.recent_until.is_none_or(|until| boot_nanos() >= until + INQUIRY_NANOS_MAX)
        {
            trunk.push(&ClientFrame::Close { channel });
            return self.end_with(&mut state, End::Lapsed);
        }
        match state.core.receive(frame) {
            Ok(Event::None) => {
                self.send(&mut state);
                let is_between_commands = state.core.awaits_nothing() && state.core.is_quiet();
                drop(state);
                if is_between_commands {
                    members.move_to_better(self, trunk);
                }
            }
            Ok(Event::Attached) => {
                state.refusals = 0;
                state.stop_asking();
                state.begin();
                self.send(&mut state);
                drop(state);
                members.settle();
            }
            Ok(Event::PutOff { millis }) => {
                let pause = Duration::from_millis(u64::from(millis));
                task::spawn(Arc::clone(self).resend_after(pause, Arc::clone(trunk), channel));
            }
            Ok(Event::Refused) => {
                trunk.note_refusal();
                self.find_another(&mut state, members);
            }
            Ok(Event::Moved) => self.find_another(&mut state, members),
            Ok(event @ (Event::Lapsed | Event::Closed)) => {
                let end = if event == Event::Lapsed { End::Lapsed } else { End::Closed };
                self.end_with(&mut state, end);
                drop(state);
                members.settle();
            }
            Ok(Event::TubesLost) => {
                trunk.push(&ClientFrame::Close { channel });
                self.end_with(&mut state, End::Lapsed);
            }
            Err(breach) => {
                trunk.push(&ClientFrame::Close { channel });
                self.end_with(&mut state, End::Breach(breach));
            }
        }
    }

    async fn resend_after(
        self: Arc<Self>,
        pause: Duration,
        trunk: Arc<Trunk>,
        channel: ChannelNumber,
    ) {
        sleep(pause).await;
        let mut state = self.state.lock();
        if state.channel_on(&trunk) == Some(channel) {
            state.core.resend();
            self.go_on(&mut state);
        }
    }

    /// Moves to another connection: the member has refused the session, or moved it away.
    fn find_another(self: &Arc<Self>, state: &mut SessionState, members: &Arc<Members>) {
        state.refusals = state.refusals.saturating_add(1);
        let is_wanted = self.leave(state);
        if state.refusals > REFUSALS_MAX && !state.core.keeps_jobs() {
            self.end_with(state, End::Refused);
        } else if is_wanted {
            let (session, members) = (Arc::clone(self), Arc::clone(members));
            // An election cancels openings, and a failover must not wait for that.
            let pause = if state.refusals == 1 { Duration::ZERO } else { retry_pause() };
            task::spawn(async move {
                sleep(pause).await;
                members.carry(session);
            });
        }
    }

    /// Sends and delivers all that is possible, and flushes the connection.
    fn go_on(self: &Arc<Self>, state: &mut SessionState) {
        self.send(state);
        if let Some(attachment) = &state.attachment {
            attachment.trunk.flush();
        }
    }

    /// Passes frames to the connection, and replies to those who wait for them.
    fn send(self: &Arc<Self>, state: &mut SessionState) {
        state.introduce();
        self.send_frames(state);
        // A command may have had to wait for the replies before it.
        while state.deliver() {
            self.send_frames(state);
        }
        state.track_changes();
    }

    fn send_frames(self: &Arc<Self>, state: &mut SessionState) {
        if let Some(attachment) = &state.attachment {
            while !state.awaits_room {
                if !attachment.trunk.has_room(self) {
                    state.awaits_room = true;
                    break;
                }
                let Some(frame) = state.core.next_frame() else { break };
                attachment.trunk.push(&frame);
            }
        } else if state.proxy.as_ref().is_some_and(|it| it.outage.is_failing()) {
            state.begin();
            state.core.fail_fast();
        }
    }

    /// Detaches the session. Returns whether it needs another connection.
    fn leave(&self, state: &mut SessionState) -> bool {
        state.drop_attachment();
        state.awaits_room = false;
        state.proxy.iter_mut().for_each(|proxy| proxy.reservation = None);
        state.core.detach();
        if state.core.is_over() && state.end.is_none() {
            self.end_with(state, End::Closed);
        }
        state.end.is_none()
    }

    fn end_with(&self, state: &mut SessionState, end: End) {
        if state.end.is_some() {
            return;
        }
        state.end = Some(end);
        state.drop_attachment();
        // Sending fails if the receiver was dropped.
        for asked in std::mem::take(&mut state.asked) {
            let _gone = asked.reply.send(Err(end));
        }
        if let Some(begins) = state.begins.take() {
            let _gone = begins.send(Err(end));
        }
        (state.ends, state.proxy) = (None, None);
        self.room.close();
        self.ended.notify_waiters();
    }
}

impl SessionState {
    /// The session's channel, if `trunk` carries it.
    fn channel_on(&self, trunk: &Trunk) -> Option<ChannelNumber> {
        let attachment = self.attachment.as_ref()?;
        std::ptr::eq(&raw const *attachment.trunk, trunk).then_some(attachment.channel)
    }

    /// Prepares to open the session again, or a new one in its place, if its user cannot notice that.
    fn survive_lapse(&mut self, trunk: &Trunk) -> bool {
        // A recovered cluster has the jobs of its predecessor, but none of its sessions.
        let is_same_cluster = self.opened_in.is_none_or(|it| it == trunk.cluster);
        // Only the user of a proxy that fails fast expects `INTERNAL_ERROR` instead of a closed connection.
        let may_renew = self.fails_fast() || !self.core.has_command_in_doubt();
        self.recent_until
            .is_some_and(|until| self.core.reopen(is_same_cluster && boot_nanos() < until))
            || may_renew && self.core.renew(new_token())
    }

    /// Tells the user that the session takes commands.
    fn begin(&mut self) {
        if let Some(begins) = self.begins.take() {
            // If nobody waits any more, the session was dropped, which closes it.
            let _gone = begins.send(Ok(()));
        }
    }

    /// Passes on the replies that have arrived. Returns whether there were any.
    fn deliver(&mut self) -> bool {
        let before = self.asked.len();
        while let Some(reply) = self.core.take_reply() {
            let asked = self.asked.pop_front().expect("each command was asked by somebody");
            // Sending fails if the receiver was dropped.
            let _gone = asked.reply.send(Ok(reply));
        }
        self.asked.len() < before
    }

    fn drop_attachment(&mut self) {
        self.stop_asking();
        if let Some(attachment) = self.attachment.take() {
            attachment.trunk.remove(attachment.channel);
        }
    }

    fn stop_asking(&mut self) {
        if let Some(attachment) = &mut self.attachment
            && std::mem::take(&mut attachment.is_asking)
        {
            attachment.trunk.stop_asking();
        }
    }
}

/// Unlike tokio's clock, this one keeps running while the machine is suspended.
fn boot_nanos() -> u64 {
    SystemClock::new(None).boot_nanos()
}

fn new_token() -> Token {
    let mut token = [0; 16];
    random::fill(&mut token);
    Token::new(token)
}
