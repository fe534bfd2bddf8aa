//! Logs rejected connections, without filling the log.

use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::net::SocketAddr;

use parking_lot::Mutex;

use super::handshake::Rejection;
use beanpole_system::throttle::Throttle;

/// Logs one line a second for each reason.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<HashMap<Discriminant<Rejection>, Throttle>>);

impl Refusals {
    /// Logs a line, unless there was one for the same reason within the last second.
    pub(super) fn tell(&self, address: SocketAddr, rejection: &Rejection) {
        let due = self.0.lock().entry(discriminant(rejection)).or_default().due();
        let Some(suppressed) = due else { return };
        match concerns_operator(rejection) {
            true => {
                tracing::warn!(%address, suppressed, "rejected a connection to the member port: {rejection}")
            }
            false => {
                tracing::debug!(%address, suppressed, "rejected a connection to the member port: {rejection}")
            }
        }
    }
}

/// Whether an operator should look into it. Probes, port scanners, and members that start, stop or
/// give up an attempt are harmless.
fn concerns_operator(rejection: &Rejection) -> bool {
    !matches!(
        rejection,
        Rejection::NotAMember | Rejection::Left | Rejection::TooSlow | Rejection::Io(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_of_the_port_is_no_warning_and_a_wrong_secret_is() {
        for rejection in [Rejection::NotAMember, Rejection::Left, Rejection::TooSlow] {
            assert!(!concerns_operator(&rejection), "{rejection}");
        }
        for rejection in [Rejection::BadProof, Rejection::Crowded] {
            assert!(concerns_operator(&rejection), "{rejection}");
        }
    }
}
