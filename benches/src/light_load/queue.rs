//! The servers of one measurement.

use std::{net::SocketAddr, path::Path};

use beanpole_testbed::{Agent, Cluster, ClusterOptions};

use crate::common::{
    Fallible,
    server::{Server, ServerKind, cluster_options},
};

/// A tube on which the test bed's client `app` has all permissions.
pub(super) const TUBE: &str = "tube-0";

/// What a process does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Beanstalkd,
    Leader,
    Follower,
    Agent,
}

/// Running servers. They are killed when this is dropped.
pub(super) enum Queue {
    Beanstalkd(Server),
    Cluster(Agent, Box<Cluster>),
}

impl Queue {
    /// Creates a cluster of `program` with an agent, or starts `beanstalkd -b -f0` for `None`.
    pub(super) fn start(program: Option<&Path>) -> Fallible<Self> {
        let Some(program) = program else {
            return Ok(Self::Beanstalkd(Server::start(ServerKind::BeanstalkdF0)?));
        };
        let options = ClusterOptions { is_created: true, ..cluster_options(program)? };
        let cluster = Cluster::try_start(options)?;
        let log = cluster.data(0).with_file_name("agent.log");
        let agent = Agent::join(program, &cluster, "app", &log)?;
        Ok(Self::Cluster(agent, Box::new(cluster)))
    }

    /// The address for the application.
    pub(super) fn address(&self) -> SocketAddr {
        match self {
            Self::Beanstalkd(server) => server.address(),
            Self::Cluster(agent, _) => agent.address(),
        }
    }

    /// The role and the id of each process.
    pub(super) fn processes(&mut self) -> Vec<(Role, u32)> {
        match self {
            Self::Beanstalkd(server) => vec![(Role::Beanstalkd, server.pids()[0])],
            Self::Cluster(agent, cluster) => {
                let leader = cluster.leader();
                let role = |member| if member == leader { Role::Leader } else { Role::Follower };
                let members = (0..cluster.member_count()).map(|it| (role(it), cluster.pid(it)));
                members.chain([(Role::Agent, agent.pid())]).collect()
            }
        }
    }
}
