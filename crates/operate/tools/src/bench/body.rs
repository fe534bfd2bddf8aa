//! The body of a job: the id of the run, the job's number, and padding.
//!
//! Jobs are recognized by their bodies, because an unanswered put has no known id, and beanstalkd reuses ids after a restart.

use bytes::Bytes;

use beanpole_system::random;

/// The size of the smallest body.
pub(super) const HEADER_BYTES: usize = 32;
const PADDING: u8 = b'.';

/// Writes and reads the bodies of one run.
pub(super) struct Bodies {
    prefix: String,
    padding: Vec<u8>,
}

impl Bodies {
    pub(super) fn new(size_bytes: usize) -> Self {
        let prefix = format!("bench {:012x} ", random::number() >> 16);
        Self { prefix, padding: vec![PADDING; size_bytes - HEADER_BYTES] }
    }

    pub(super) fn of(&self, number: u64) -> Bytes {
        let digits = HEADER_BYTES - self.prefix.len();
        let header = format!("{}{number:0digits$}", self.prefix);
        [header.as_bytes(), self.padding.as_slice()].concat().into()
    }

    /// Whether this run has put the job. No other job may be deleted.
    pub(super) fn is_own(&self, body: &[u8]) -> bool {
        body.starts_with(self.prefix.as_bytes())
    }

    /// The number of a job of this run, unless its body is damaged.
    pub(super) fn number(&self, body: &[u8]) -> Option<u64> {
        let (header, padding) = body.split_at_checked(HEADER_BYTES)?;
        let digits = header.strip_prefix(self.prefix.as_bytes())?;
        let number = str::from_utf8(digits).ok()?.parse().ok()?;
        (padding == self.padding).then_some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_body_of_the_same_run_has_a_number() {
        for size in [HEADER_BYTES, 1024] {
            let (bodies, other_run) = (Bodies::new(size), Bodies::new(size));
            let body = bodies.of(4711);
            assert_eq!((body.len(), bodies.number(&body)), (size, Some(4711)));
            assert_eq!((other_run.is_own(&body), other_run.number(&body)), (false, None));
            let cut = &body[..size - 1];
            assert_eq!((bodies.is_own(cut), bodies.number(cut)), (true, None));
        }
    }
}
