//! Logs rejected connections, without filling the log.

use std::net::SocketAddr;

use super::handshake::Rejection;
use beanpole_system::throttle::Throttle;

/// The number of variants of [`Rejection`].
const REASONS: usize = 13;

/// Logs one line a second for each reason.
#[derive(Debug, Default)]
pub(super) struct Refusals([Throttle; REASONS]);

impl Refusals {
    /// Logs a line, unless there was one for the same reason within the last second.
    pub(super) fn tell(&self, address: SocketAddr, rejection: &Rejection) {
        let Some(suppressed) = self.0[number(rejection)].due() else { return };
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

fn number(rejection: &Rejection) -> usize {
    match rejection {
        Rejection::NotAMember => 0,
        Rejection::Version { .. } => 1,
        Rejection::BadProof => 2,
        Rejection::WrongCluster { .. } => 3,
        Rejection::WrongMember { .. } => 4,
        Rejection::NotAMemberYet { .. } => 5,
        Rejection::UnknownPurpose { .. } => 6,
        Rejection::Left => 7,
        Rejection::TooSlow => 8,
        Rejection::Crowded => 9,
        Rejection::Io(_) => 10,
        Rejection::Tls(_) => 11,
        Rejection::InTheClear => 12,
    }
}

/// Whether an operator should look into it. Probes, port scanners, and members that start, stop or
/// give up an attempt are harmless.
fn concerns_operator(rejection: &Rejection) -> bool {
    match rejection {
        Rejection::Version { .. }
        | Rejection::BadProof
        | Rejection::WrongCluster { .. }
        | Rejection::WrongMember { .. }
        | Rejection::NotAMemberYet { .. }
        | Rejection::UnknownPurpose { .. }
        | Rejection::Tls(_)
        | Rejection::InTheClear
        | Rejection::Crowded => true,
        Rejection::NotAMember | Rejection::Left | Rejection::TooSlow | Rejection::Io(_) => false,
    }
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
