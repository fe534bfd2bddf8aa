//! The payload by which a client reports reservations that never reached its worker.
//!
//! It travels in a `do` frame just before `close`.

use std::fmt::Write;

use bytes::Bytes;

/// The most jobs in one report. With more, it would not fit into a command line.
pub const UNRECEIVED_JOBS_MAX: usize = 8;

/// `unreceived <may_be_read> [<id> ..]`: no worker got these jobs, nor any job that a command after the frame's
/// `<answered>` has reserved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreceivedReport {
    /// At most [`UNRECEIVED_JOBS_MAX`] job ids.
    pub jobs: Vec<u64>,
    /// The worker has half-closed its connection, and may still read the replies.
    pub may_be_read: bool,
}

impl UnreceivedReport {
    /// The payload of a report.
    #[must_use]
    pub fn payload(jobs: &[u64], may_be_read: bool) -> Bytes {
        let mut line = format!("unreceived {}", u8::from(may_be_read));
        for job in jobs {
            write!(line, " {job}").expect("a string takes any text");
        }
        (line + "\r\n").into()
    }

    /// Reads a payload. `None` if it is not a valid report.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let line = payload.strip_prefix(b"unreceived ")?.strip_suffix(b"\r\n")?;
        let mut words = std::str::from_utf8(line).ok()?.split(' ');
        let may_be_read = words.next()? == "1";
        let jobs = words.take(UNRECEIVED_JOBS_MAX).map(|word| word.parse().ok());
        let jobs: Vec<u64> = jobs.collect::<Option<_>>()?;
        // This rejects other flags, surplus ids, signs and leading zeros.
        (Self::payload(&jobs, may_be_read) == payload).then_some(Self { jobs, may_be_read })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::LINE_BYTES_MAX;

    #[test]
    fn the_longest_report_is_one_line_for_an_older_member() {
        let jobs = vec![u64::MAX; UNRECEIVED_JOBS_MAX];
        let payload = UnreceivedReport::payload(&jobs, true);
        assert!(payload.len() <= LINE_BYTES_MAX);
        let expected = UnreceivedReport { jobs, may_be_read: true };
        assert_eq!(UnreceivedReport::parse(&payload), Some(expected));
    }

    #[test]
    fn only_the_canonical_form_is_a_report() {
        assert!(UnreceivedReport::parse(b"unreceived 0\r\n").is_some());
        for rest in ["", "2", "0 ", "0 07", "0 +7", "0 x", "0 1 2 3 4 5 6 7 8 9"] {
            let payload = format!("unreceived {rest}\r\n");
            assert_eq!(UnreceivedReport::parse(payload.as_bytes()), None, "{rest}");
        }
    }
}
