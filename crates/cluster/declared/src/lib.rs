//! Forms and repairs a cluster from a [`Declaration`]: a list of peers, and a secret that they share.
//!
//! Each process asks the listed peers for their `report` once a second, through the authenticated messages of `wire`.
//! Pure functions decide on those reports, and a loop carries out each decision:
//!
//! | Process | Decides | Acts |
//! |---|---|---|
//! | Empty data directory | `formation` | `bootstrap` |
//! | Any member | `fate`, and the rule in `stop` | `running`, `stop` |
//! | The leader | `plan`, `exemptions` | `running`, `rules` |
//!
//! [`Peers`] is the state that those share. It knows neither Raft nor the cluster's keys, which travel over TLS.

mod bootstrap;
mod declaration;
mod exemptions;
mod fate;
mod formation;
mod member;
mod peers;
mod plan;
mod report;
mod rules;
mod running;
mod stop;
#[cfg(test)]
mod tests;
mod wire;

pub use bootstrap::{Keys, Origin};
pub use declaration::{Declaration, DeclaredClient, DeclaredSecret, MEMBER_TOKEN_NAME};
pub use fate::Fate;
pub use member::Member;
pub use peers::Peers;
pub use report::Introduction;
#[doc(hidden)]
pub use wire::decode_for_fuzzing;
pub use wire::{PROBE_BYTE, introduction, report_replacement};
