//! Complete runs, with members, clients, faults and the verdict.
//!
//! `live`, `production`, `membership`, `upgrade`, `unhealed`, `speed`, `beanstalkd` and `planted` are the kinds of runs.
//! `stage` has the phases that they share, `schedule` chooses the faults, and `recording` writes the history.

mod agents;
mod beanstalkd;
mod bed;
mod failover;
mod live;
mod membership;
mod operator;
mod options;
mod planted;
mod production;
mod recording;
mod sampler;
mod schedule;
mod speed;
mod stage;
mod stock;
mod unhealed;
mod upgrade;
mod verdict;
mod watch;

use std::io;

use crate::check::Verdict;
use crate::faults::{self, Kind};

pub use beanstalkd::beanstalkd;
pub use live::{live, patterns};
pub use membership::membership;
pub use options::{Live, Setup, Via};
pub use planted::planted;
pub use production::production;
pub use schedule::Mix;
pub use speed::speed;
pub use stock::Stock;
pub use unhealed::{Scenario, unhealed};
pub use upgrade::upgrade;

/// Prints which faults this machine can have.
///
/// # Errors
///
/// The output cannot be written.
pub fn list_faults(out: &mut dyn io::Write) -> io::Result<Verdict> {
    for kind in Kind::ALL {
        let can = match faults::probe(kind) {
            Ok(()) => "yes".to_owned(),
            Err(why) => format!("no: {why}"),
        };
        writeln!(out, "{:16} {}\n{:16} {can}", kind.name(), kind.what(), "")?;
    }
    Ok(Verdict::Passed)
}
