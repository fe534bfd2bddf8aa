//! Everything that involves other members. A single server is a one-member cluster and runs the
//! same code.
//!
//! [`Cluster`] is the state that a member's tasks share, and [`Cluster::run`] starts those tasks.
//! Five directories add methods to it: [`rpc`] carries messages between members, [`liveness`]
//! detects failures and renews the lease, [`membership`] changes the configuration and the level,
//! [`admin`] answers operators, and [`repair`] replaces damaged files.
//!
//! Each may import from those named before it, and from the files next to this one. Methods of
//! `Cluster` are called in both directions: [`inbound`], for example, dispatches to all five.
//!
//! This module does the I/O. The decisions that need none are in [`beanpole_coordination`].

mod admin;
mod delegate;
mod known_findings;
mod liveness;
mod membership;
mod patience;
mod refusal;
mod repair;
mod repair_state;
mod rpc;
mod shared;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::{JoinHandle, JoinSet};

pub use admin::findings::MemberHealth;
pub use admin::handle::Administration;
pub use admin::report::MemberFigures;
pub use delegate::Delegate;
pub use membership::join::invited;
pub use refusal::{Refusal, until};
pub use repair::starting::REPAIR_WAIT_MAX;
pub(super) use repair::starting::Starting;
pub(super) use rpc::network::Network;
pub(super) use shared::Cluster;

use self::admin::{findings, schedules};
use self::liveness::{campaign, incarnations, pinger, probes, ticker};
use self::membership::level;
use self::rpc::{forwarder, inbound};
use beanpole_link::MemberPort;
use beanpole_system::task;

impl Cluster {
    /// Spawns this member's background tasks. With a `port`, it also accepts links from other
    /// members.
    pub(super) fn run(self: &Arc<Self>, port: Option<MemberPort>) -> Vec<JoinHandle<()>> {
        let mut tasks = vec![
            task::spawn(ticker::run(Arc::clone(self))),
            task::spawn(ticker::catch_up(Arc::clone(self))),
            task::spawn(campaign::run(Arc::clone(self))),
            task::spawn(pinger::run(Arc::clone(self))),
            task::spawn(pinger::notice_removal(Arc::clone(self))),
            task::spawn(forwarder::run(Arc::clone(self))),
            task::spawn(incarnations::run(Arc::clone(self))),
            task::spawn(level::run(Arc::clone(self))),
            task::spawn(schedules::run(Arc::clone(self))),
            task::spawn(findings::run(Arc::clone(self))),
            task::spawn(repair::running::run(Arc::clone(self))),
        ];
        if let Some(port) = port {
            self.bound.get_or_init(|| port.local_addr());
            self.check_own_directory();
            tasks.push(task::spawn(probes::exit_after_rollback(Arc::clone(self))));
            tasks.push(task::spawn(probes::run(Arc::clone(self))));
            let cluster = Arc::clone(self);
            // The port's task owns this set, so aborting it also closes every inbound link.
            let links = Mutex::new(JoinSet::new());
            let welcome = move |peer, link| {
                let mut links = links.lock();
                while links.try_join_next().is_some() {}
                task::spawn_in(&mut links, inbound::serve(Arc::clone(&cluster), peer, link));
            };
            tasks.push(task::spawn(port.run(Arc::clone(&self.identity), Arc::new(welcome))));
        }
        tasks
    }
}
