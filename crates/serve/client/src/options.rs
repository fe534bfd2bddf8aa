//! The client's options and their validation.

use std::time::Duration;

use beanpole_protocol::trunk::{LEASE_MILLIS_MAX, LEASE_MILLIS_MIN, LEASE_MILLIS_UNSET};

/// The maximum number of member addresses of a client.
pub const MEMBERS_MAX: usize = 16;

/// The client's timeouts. They are fixed when the client is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long a session survives without contact with any member. When the lease expires, the
    /// session's reserved jobs become ready again. From 1 to 60 s inclusive, truncated to
    /// milliseconds.
    ///
    /// The default, 10,001 ms, stands for no choice: a session without contact then keeps each job
    /// until its TTR ends. If its process ends, that is an ordinary lease.
    pub lease: Duration,
    /// The timeout for connecting to a member, besides the measured round trips. At least 1 ms; 1 s by default.
    pub dial_timeout: Duration,
    /// Fail over after this long and a round trip without a response, if another member is reachable. At least
    /// 10 ms; 500 ms by default.
    pub ping_limit: Duration,
    /// How long a session waits while no member is reachable, before it ends with
    /// [`End::Unavailable`](super::End::Unavailable). At least 1 s; 60 s by default. With the default
    /// [`lease`](Self::lease), a session that holds jobs waits without a limit, so that it can finish them.
    pub patience: Duration,
}

/// An invalid option or list of members.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum OptionsError {
    /// There are no addresses, or more than [`MEMBERS_MAX`].
    #[error("invalid number of members, {count}: expected 1 to {MEMBERS_MAX}")]
    Members {
        /// The number of addresses that was given.
        count: usize,
    },
    /// [`Options::lease`] is out of range.
    #[error("invalid lease {lease:?}: expected {LEASE_MILLIS_MIN} to {LEASE_MILLIS_MAX} ms")]
    Lease {
        /// The lease that was given.
        lease: Duration,
    },
    /// A timeout is below its minimum.
    #[error("invalid {name} {time:?}: the minimum is {time_min:?}")]
    TooShort {
        /// The name of the field in [`Options`].
        name: &'static str,
        /// The value that was given.
        time: Duration,
        /// The minimum.
        time_min: Duration,
    },
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lease: Duration::from_millis(LEASE_MILLIS_UNSET.into()),
            dial_timeout: Duration::from_secs(1),
            ping_limit: Duration::from_millis(500),
            patience: Duration::from_secs(60),
        }
    }
}

impl Options {
    /// Validates the options, and the number of members.
    pub(super) fn check(&self, count: usize) -> Result<(), OptionsError> {
        if !(1..=MEMBERS_MAX).contains(&count) {
            return Err(OptionsError::Members { count });
        }
        let leases = u128::from(LEASE_MILLIS_MIN)..=u128::from(LEASE_MILLIS_MAX);
        if !leases.contains(&self.lease.as_millis()) {
            return Err(OptionsError::Lease { lease: self.lease });
        }
        for (name, time, time_min) in [
            ("dial_timeout", self.dial_timeout, Duration::from_millis(1)),
            ("ping_limit", self.ping_limit, Duration::from_millis(10)),
            ("patience", self.patience, Duration::from_secs(1)),
        ] {
            if time < time_min {
                return Err(OptionsError::TooShort { name, time, time_min });
            }
        }
        Ok(())
    }

    /// The lease in milliseconds, once it is checked.
    pub(super) fn lease_millis(&self) -> u32 {
        u32::try_from(self.lease.as_millis()).expect("a lease that was checked is short")
    }
}
