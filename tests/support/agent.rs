//! Starts agents of the program that was built with the tests.

use std::net::SocketAddr;

use super::{Agent, Cluster, Target};

/// An agent that knows all members of a cluster. It speaks TLS if they do.
///
/// # Panics
///
/// It does not start.
pub(crate) fn agent_before(cluster: &Cluster) -> Agent {
    if cluster.has_tls() {
        let program = Target::Beanpole.program().expect("the tests have built it");
        return Agent::with_tls(&program, cluster, "agent").expect("it starts");
    }
    let members: Vec<_> = (0..cluster.member_count()).map(|at| cluster.address(at)).collect();
    agent_of(&members)
}

/// An agent that knows only one member, so that it shows the statistics of that one.
///
/// # Panics
///
/// It does not start.
pub(crate) fn agent_before_one(cluster: &Cluster, member: usize) -> Agent {
    agent_of(&[cluster.address(member)])
}

/// An agent that knows only these addresses.
pub(crate) fn agent_of(members: &[SocketAddr]) -> Agent {
    let program = Target::Beanpole.program().expect("the tests have built it");
    Agent::before(&program, members).expect("it starts")
}
