//! Faults that can be installed in a cluster, and healed.
//!
//! Each kind of fault has a file, which installs the fault, checks that it is in effect, and knows how to heal
//! it. `kind` lists all kinds, `target` chooses the members, and `scene` has the types that all share. A fault
//! that is not healed ends with the cluster. Only processes that the cluster has started get signals.

mod clock_jump;
mod cut;
mod dns;
mod error;
mod flip;
mod freeze;
mod full_disk;
mod kill;
mod kind;
mod membership;
mod out_of_memory;
mod power_loss;
mod probe;
mod renewal;
mod reset;
mod revocation;
mod scene;
mod slow_way;
mod spoilt_sync;
mod target;
mod terminate;
mod transfer;
mod up;
mod vm_snapshot;

pub use cut::patterns;
pub use error::FaultError;
pub use kind::Kind;
pub use probe::probe;
pub use scene::{Installed, Plan, heal_all};
pub use target::Target;
pub use up::UP_WITHIN;

use beanpole_testbed::{Cluster, Random};
use scene::Scene;

/// Installs a fault.
///
/// # Errors
///
/// [`FaultError::Missing`] if this machine or cluster cannot have the fault, and [`FaultError::Hindered`] if the
/// members are not in a state for it: nothing was done. [`FaultError::NotTaken`] if the fault may be in
/// effect or not: then stop using the cluster, or [`recover`] it.
pub fn install(
    plan: &Plan,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let members = plan.target.choose(cluster, random)?;
    let install = match plan.kind {
        Kind::Kill => kill::install,
        Kind::Restart => kill::install_restart,
        Kind::Terminate => terminate::install,
        Kind::Freeze => freeze::install,
        Kind::CutOneWay => cut::install_one_way,
        Kind::CutTwoWays => cut::install_two_ways,
        Kind::Refuse => cut::install_refusal,
        Kind::Isolate => cut::install_isolation,
        Kind::CutPattern => cut::install_pattern,
        Kind::Delay => slow_way::install_delay,
        Kind::SlowLine => slow_way::install_narrowness,
        Kind::Loss => slow_way::install_loss,
        Kind::Reset => reset::install,
        Kind::PowerLoss => power_loss::install,
        Kind::TornWrite => power_loss::install_torn_write,
        Kind::FailedSync => spoilt_sync::install_failure,
        Kind::HungDisk => spoilt_sync::install_hang,
        Kind::SlowDisk => spoilt_sync::install_delay,
        Kind::FullDisk => full_disk::install,
        Kind::FlipLog => flip::install_in_log,
        Kind::FlipRun => flip::install_in_run,
        Kind::FlipCheckpoint => flip::install_in_checkpoint,
        Kind::OomKill => out_of_memory::install,
        Kind::ClockJump => clock_jump::install,
        Kind::Transfer => transfer::install,
        Kind::Replace => membership::install_replacement,
        Kind::Grow => membership::install_growth,
        Kind::DnsSlow | Kind::DnsDown | Kind::DnsError | Kind::DnsStale => dns::install,
        Kind::Renewal => renewal::install_good,
        Kind::BadRenewal => renewal::install_bad,
        Kind::Revocation => revocation::install,
        Kind::Rollback => vm_snapshot::install_rollback,
        Kind::Clone => vm_snapshot::install_clone,
    };
    install(&Scene { plan: *plan, members }, cluster, random)
}

/// Undoes all faults that can be undone, and starts members that are down. To be called after a fault was only
/// partly installed, or not healed.
///
/// # Errors
///
/// The members that do not serve after that.
pub fn recover(cluster: &mut Cluster) -> Result<(), FaultError> {
    up::recover(cluster)
}
