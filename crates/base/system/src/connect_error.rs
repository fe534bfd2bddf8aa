//! Interprets the errors of a dial to a name with several addresses.

use std::io::{self, ErrorKind};

use rustix::io::Errno;

/// True if this host cannot send to the address at all, as to an IPv6 address without an IPv6 route or stack. Such an
/// error says nothing about the peer.
pub fn is_unroutable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable)
        || Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT)
}

/// A sort key that is lowest for the error that best explains a failed dial. A name often has addresses at which no
/// server listens, and others to which this host has no route.
pub fn vagueness(error: &io::Error) -> u8 {
    match error.kind() {
        _ if is_unroutable(error) => 2,
        ErrorKind::ConnectionRefused => 1,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_route_explains_less_than_a_refusal() {
        let errors = [
            Errno::CONNRESET,
            Errno::CONNREFUSED,
            Errno::NETUNREACH,
            Errno::ADDRNOTAVAIL,
            Errno::AFNOSUPPORT,
        ];
        assert_eq!(errors.map(|errno| vagueness(&errno.into())), [0, 1, 2, 2, 2]);
    }
}
