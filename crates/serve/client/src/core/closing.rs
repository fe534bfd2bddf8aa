//! Reports the reservations of a closing session that never reached its user, so that they count neither as attempts
//! nor as failures.

use beanpole_protocol::trunk::{ChannelNumber, ClientFrame, UNRECEIVED_JOBS_MAX, UnreceivedReport};

use super::entry::Entry;
use super::{SessionCore, Unreceived};

impl SessionCore {
    /// Notes jobs that the user has taken, but could not pass on to its worker.
    pub(crate) fn set_unreceived(&mut self, jobs: Vec<u64>, may_be_read: bool) {
        if !jobs.is_empty() {
            self.unreceived =
                Some(Box::new(Unreceived { jobs, may_be_read, ..Default::default() }));
        }
    }

    /// Prepares the report, if one is needed. Must precede the removal of the unanswered commands.
    pub(super) fn prepare_report(&mut self) {
        if self.unreceived.is_some() || self.entries.iter().any(Entry::may_have_reserved) {
            let answered = self.answered();
            self.unreceived.get_or_insert_default().answered = Some(answered);
        }
    }

    /// The next frame of the report. There is at least one, because it also covers the unanswered commands.
    pub(super) fn next_report(&mut self, channel: ChannelNumber) -> Option<ClientFrame> {
        let answered = self.answered();
        let unreceived = self.unreceived.as_mut()?;
        let jobs = match unreceived.jobs.chunks(UNRECEIVED_JOBS_MAX).nth(unreceived.frames_sent) {
            None if unreceived.frames_sent > 0 => return None,
            jobs => jobs.unwrap_or_default(),
        };
        let payload = UnreceivedReport::payload(jobs, unreceived.may_be_read);
        unreceived.frames_sent += 1;
        self.next_number += 1;
        Some(ClientFrame::Do { channel, number: self.next_number - 1, answered, payload })
    }
}
