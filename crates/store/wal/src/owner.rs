//! The owner of a data directory.

use std::fmt::{self, Display, Formatter};

/// The member that a data directory belongs to. The files in it name it, so that no member reads
/// those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster: a random number that was chosen when it was formed.
    pub cluster: u128,
    /// The member of that cluster.
    pub member: u64,
}

impl Display for Owner {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "member {} of cluster {:032x}", self.member, self.cluster)
    }
}
