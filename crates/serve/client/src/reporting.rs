//! Sends a proxy's reports as notes. Nothing is sent while all is well.

use std::sync::atomic::Ordering;

use beanpole_protocol::trunk::{ChannelNumber, Note};
use beanpole_system::clock::since_boot;

use super::state::{Members, Trunk};

impl Members {
    /// Tells every member about a change of the unreached ones or of the certificate, and one member about new refusals.
    pub(super) fn send_reports(&self) {
        let Some(reports) = &self.reports else { return };
        let mut trunks = self.roster.lock().trunks.clone();
        let connected = Vec::from_iter(trunks.iter().map(|trunk| trunk.id));
        let failing_addresses =
            self.sessions().iter().filter(|(_, sessions)| sessions.is_none()).count();
        trunks.retain(|trunk| !trunk.is_silent());
        let mut missing = self.view.borrow().members.clone();
        missing.retain(|member| !connected.contains(&member.id));
        if trunks.is_empty() {
            // The view is out of date, and the whole cluster may be down.
            missing.iter_mut().for_each(|member| member.is_up = false);
        }
        let unreached = reports.lock().unreached(&missing, failing_addresses, since_boot());
        let has_expired = self.security.borrow().has_expired();
        for trunk in &trunks {
            if trunk.has_reported_expiry.swap(has_expired, Ordering::Relaxed) != has_expired {
                trunk.send_note(&Note::Certificate { has_expired });
            }
            let before = std::mem::replace(&mut *trunk.reported.lock(), unreached.clone());
            if before != unreached {
                trunk.send_note(&Note::Unreached(unreached.clone()));
            }
        }
        if let Some(trunk) = trunks.iter().max_by_key(|trunk| trunk.leading_term()) {
            let refusals = reports.lock().take_refusals();
            refusals.iter().for_each(|note| trunk.send_note(note));
        }
    }
}

impl Trunk {
    fn send_note(&self, note: &Note) {
        self.push(&note.frame(ChannelNumber(1)));
        self.flush();
    }
}
