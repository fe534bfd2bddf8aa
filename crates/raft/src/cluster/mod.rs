//! What a member does because there are others. A single member runs the same code with nobody to
//! meet.
//!
//! | Duty | Files |
//! |---|---|
//! | openraft's calls to other members, and their bytes | `network`, `inbound`, `messages`, `throttle` |
//! | short requests to other members | `queries` |
//! | ops of this member's clients, to the leader | `forwarder` |
//! | whether a failover would find working links | `probes`, `link_check` |
//! | members that were started from a copy | `clones`, `probes` |
//! | what happens at every tick | `ticker` |
//! | whether this member may answer clients | `pinger`, `incarnations` |
//! | requests of an operator | `administration`, `report`, `problems`, `limits`, `backup`, `refusal` |
//! | when schedules put jobs | `schedules` |
//! | what the server needs for operators' requests about tubes and jobs | `handle`, `delegate` |
//! | changes of the membership | `membership`, `in_step`, `alone` |
//! | a new member, from both sides | `newcomer`, `join` |
//! | what all members of a mixed cluster know | `level` |
//!
//! What is decided without I/O is in [`beanpole_member`].

mod administration;
mod alone;
mod append_stream;
mod backup;
mod clones;
mod delegate;
mod forwarder;
mod handle;
mod in_step;
mod inbound;
mod incarnations;
pub(super) mod join;
mod level;
mod limits;
mod link_check;
mod membership;
mod messages;
pub(super) mod network;
mod newcomer;
mod pinger;
mod probes;
mod problems;
mod queries;
mod refusal;
mod report;
mod schedules;
mod shared;
mod throttle;
mod ticker;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::{JoinHandle, JoinSet};

pub use delegate::Delegate;
pub use handle::Administration;
pub use refusal::{Refusal, until};
pub use report::MemberFigures;
pub(super) use shared::Cluster;

use beanpole_link::MemberPort;
use beanpole_system::task;

impl Cluster {
    /// Starts the tasks of a member, and serves the others at `port` if there is one.
    pub(super) fn run(self: &Arc<Self>, port: Option<MemberPort>) -> Vec<JoinHandle<()>> {
        let mut tasks = vec![
            task::spawn(ticker::run(Arc::clone(self))),
            task::spawn(ticker::catch_up(Arc::clone(self))),
            task::spawn(pinger::run(Arc::clone(self))),
            task::spawn(pinger::notice_removal(Arc::clone(self))),
            task::spawn(forwarder::run(Arc::clone(self))),
            task::spawn(incarnations::run(Arc::clone(self))),
            task::spawn(level::run(Arc::clone(self))),
            task::spawn(schedules::run(Arc::clone(self))),
        ];
        if let Some(port) = port {
            self.bound.get_or_init(|| port.local_addr());
            self.check_own_directory();
            tasks.push(task::spawn(probes::exit_after_rollback(Arc::clone(self))));
            tasks.push(task::spawn(probes::run(Arc::clone(self))));
            let cluster = Arc::clone(self);
            // The links end with the port's task.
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
