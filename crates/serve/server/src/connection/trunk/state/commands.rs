//! Accepts, postpones or drops the commands of a trunk's channels.

use std::sync::Arc;
use std::time::Duration;

use beanpole_coordination::versions::ClientTooOld;
use beanpole_protocol::trunk::{ChannelNumber, LocalAnswer, Note, RefusedDo, UnreceivedReport};
use beanpole_protocol::{Command, Reply, Request};
use beanpole_queue::{ConnectionNumber, Numbered};

use super::super::channel::{ROOM_PAUSE, RawCommand, Stage, asks_for_body, request_of};
use super::super::sequence::Sequence;
use super::{Breach, TrunkState};
use crate::connection::pipeline::Identity;
use crate::context::TRUNK_OUTPUT_BYTES_MAX;

impl TrunkState {
    /// Accepts the payload of a `do` frame.
    pub(super) fn accept_command(
        &mut self,
        channel: ChannelNumber,
        raw: RawCommand,
    ) -> Result<(), Breach> {
        if let Some(LocalAnswer::Counted(name)) = LocalAnswer::parse(&raw.payload) {
            self.server.local.count(name);
            return Ok(());
        }
        if let Some(note) = Note::parse(&raw.payload) {
            match (note, self.find(channel)) {
                (Note::Peer(address), Some(found)) => found.peer = Some(Box::new(address)),
                (Note::Version(version), _) => {
                    // Only now is it an agent: a balancer's check opens a trunk too, and reports nothing.
                    self.contact.set_sessions(self.channels.len());
                    self.contact.set_version(&version);
                    ClientTooOld::check(Some(self.version.insert(version)))?;
                }
                (Note::Leaving, _) => self.is_given_up = true,
                (Note::Unreached(members), _) => self.contact.set_unreached(members),
                (Note::Certificate { has_expired }, _) => self.contact.set_expired(has_expired),
                (Note::Refused { reason, commands, puts }, _) => {
                    self.server.local.refusals.count_reported(&reason, commands, puts);
                }
                _ => {}
            }
            return Ok(());
        }
        let is_full = self.server.clients.is_full();
        // The channel may have ended before the command arrived.
        let Some(found) = self.find(channel) else { return Ok(()) };
        let number = found.number;
        match &mut found.stage {
            Stage::Attaching(early) if early.is_full() => return Err(Breach::Early(channel.0)),
            Stage::Attaching(early) if is_full => early.commands = None,
            Stage::Attaching(early) => early.keep(raw),
            Stage::Attached(attached) => match UnreceivedReport::parse(&raw.payload) {
                Some(report) => attached.report(&report, raw.numbered.answered),
                None => return self.command(number, raw),
            },
            Stage::Closing { .. } => return Ok(()),
        }
        self.channel_changed(number);
        Ok(())
    }

    /// Refuses a command whose payload was dropped for lack of memory. It must have been a put, because no other
    /// command is that long.
    pub(in super::super) fn refuse(&mut self, refused: RefusedDo) -> Result<(), Breach> {
        let RefusedDo { channel, number: place, answered } = refused;
        let server = Arc::clone(&self.server);
        let Some(found) = self.find(channel) else { return Ok(()) };
        let number = found.number;
        match &mut found.stage {
            Stage::Attaching(early) => early.commands = None,
            Stage::Attached(attached) if attached.sequence.drops(place) => {}
            Stage::Attached(attached) => {
                check_number(channel, place, &attached.sequence)?;
                if attached.pipeline.is_full(false) {
                    self.put_off(number, place, ROOM_PAUSE);
                } else {
                    attached.begin(Numbered { number: place, answered });
                    server.admission.refuse_for_connections(server.uptime());
                    attached.pipeline.refused_put(Reply::OutOfMemory, &server.local);
                }
            }
            Stage::Closing { .. } => {}
        }
        self.channel_changed(number);
        Ok(())
    }

    /// Accepts or postpones a command of an attached channel.
    pub(super) fn command(
        &mut self,
        number: ConnectionNumber,
        raw: RawCommand,
    ) -> Result<(), Breach> {
        let has_room_for_body = self.has_room_for_body();
        let server = &self.server;
        let found = self.channels.get_mut(&number).expect("the caller has found the channel");
        let (channel, peer) = (found.channel, found.peer.take());
        let attached = found.attached().expect("the caller has found its session");
        if let (Some(peer), Identity::Unasked) = (peer, &attached.pipeline.identity) {
            attached.pipeline.identity = Identity::Relayed(peer);
        }
        let RawCommand { numbered, payload } = raw;
        let place = numbered.number;
        if attached.sequence.drops(place) {
            return Ok(());
        }
        if std::mem::take(&mut attached.needs_retry) {
            self.put_off(number, place, Duration::ZERO);
            return Ok(());
        }
        let (predicted, payload) = match LocalAnswer::parse(&payload) {
            Some(LocalAnswer::Predicted { reply, command }) => (Some(reply), command),
            _ => (None, payload),
        };
        let breach = || Breach::Payload { channel: channel.0, number: place };
        let (key, request) = request_of(payload, server.job_size_max()).ok_or_else(breach)?;
        if !matches!(request, Request::Command(Command::Peek(_))) {
            check_number(channel, place, &attached.sequence)?;
        }
        let is_short = server.clients.is_short() && !attached.pipeline.is_idle();
        let has_room = !is_short
            && !attached.pipeline.is_full(false)
            && (has_room_for_body || !asks_for_body(&request));
        let pause = match predicted {
            _ if !has_room => Ok(Some(ROOM_PAUSE)),
            Some(predicted) => attached.accept_predicted(server, numbered, request, &predicted),
            None => attached.accept(server, numbered, (key, request)),
        };
        if let Some(pause) = pause.map_err(|()| breach())? {
            self.put_off(number, place, pause);
        }
        self.channel_changed(number);
        Ok(())
    }

    /// Whether a command whose reply has a body may be accepted. The memory limit always allows one per trunk.
    fn has_room_for_body(&self) -> bool {
        let has_room = self.output.len() < TRUNK_OUTPUT_BYTES_MAX;
        has_room && (self.bodies == 0 || self.server.clients.has_room_for_body())
    }
}

/// Checks that the next command may have this number.
fn check_number(channel: ChannelNumber, number: u64, sequence: &Sequence) -> Result<(), Breach> {
    match sequence.admits(number) {
        true => Ok(()),
        false => Err(Breach::Number { channel: channel.0, number, last: sequence.last() }),
    }
}
