//! What a trunk's client is told without a command, if it has asked for that: views, offers, and the statistics of the
//! jobs that it reserves.

use beanpole_protocol::trunk::{
    ChannelNumber, ClusterView, Offer, PING_FOR_OFFERS, PING_FOR_VIEWS, ReservedStats,
};
use beanpole_queue::{ConnectionNumber, JobId, LogicalTime};
use bytes::BytesMut;

use crate::connection::authorizer::Authorizer;
use crate::context::{ServerContext, TRUNK_OUTPUT_BYTES_MAX, Views, reads};

/// The most jobs whose statistics wait for the end of a batch. For others, the client has to ask.
const RESERVED_MAX: usize = 512;

/// What the client has asked for, and has been told.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    wants_views: bool,
    wants_offers: bool,
    view: Option<ClusterView>,
    offer: Option<Offer>,
    /// The jobs that channels have reserved in the batch that is being applied, and since when they had waited.
    reserved: Vec<(ConnectionNumber, ChannelNumber, JobId, Option<LogicalTime>)>,
}

impl Subscription {
    /// Records what a ping with this number asks for.
    pub(super) fn ping(&mut self, number: u64) {
        self.wants_views |= number == PING_FOR_VIEWS;
        self.wants_offers |= number == PING_FOR_OFFERS;
    }

    /// Appends the view and the offer if they have changed. A client that is behind with reading gets them at its next
    /// ping, and so it does with a permission that it has gained.
    pub(super) fn update(
        &mut self,
        views: &Views,
        authorizer: Option<&Authorizer>,
        output: &mut BytesMut,
    ) {
        if output.len() >= TRUNK_OUTPUT_BYTES_MAX {
            return;
        }
        if self.wants_views {
            let view = views.current();
            if self.view.as_ref() != Some(&view) {
                self.view.insert(view).encode(output);
            }
        }
        if self.wants_offers {
            let mut offer = views.offer();
            authorizer.inspect(|authorizer| authorizer.restrict_offer(&mut offer));
            if self.offer.as_ref() != Some(&offer) {
                self.offer.insert(offer).encode(output);
            }
        }
    }

    /// Records that a channel has reserved a job. The queue cannot be read while it applies an entry.
    pub(super) fn reserved(
        &mut self,
        number: ConnectionNumber,
        channel: ChannelNumber,
        job: JobId,
        waits_since: Option<LogicalTime>,
    ) {
        if self.wants_offers && self.reserved.len() < RESERVED_MAX {
            self.reserved.push((number, channel, job, waits_since));
        }
    }

    /// Appends the statistics of those jobs.
    pub(super) fn push_stats(&mut self, server: &ServerContext, output: &mut BytesMut) {
        for (number, channel, job, waits_since) in self.reserved.drain(..) {
            let stats = server.try_read_local(|queue| {
                let context = server.read_context(number, queue.now());
                let (stats, times) = queue.reserved_job_stats(context.session, job)?;
                let mut stats =
                    ReservedStats::new(channel, job.0, times, reads::job_stats(&stats, &context));
                stats.waited = waits_since.map(|it| queue.now().since(it)).unwrap_or_default();
                Some(stats)
            });
            stats.inspect(|stats| stats.encode(output));
        }
    }
}
