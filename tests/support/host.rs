//! The kinds of servers that a test can use in the same way: a single server, a cluster whose members get the
//! connections in turn, or an agent with a cluster.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::{
    Agent, Client, Cluster, ClusterOptions, Server, ServerOptions, Target, agent_before,
    agent_before_one, cluster_options, wait_for_log,
};

/// After this time, no jobs are reserved any more by clients of killed members: they keep them for a while,
/// and then lose them one after the other.
const HELD_FOR: Duration = Duration::from_secs(3);
/// The end of a session has reached the leader after this time.
const CLOSED_WITHIN: Duration = Duration::from_millis(500);
/// The number of members in such a cluster.
const MEMBERS: u8 = 3;
/// Their data is kept in this directory if it has so many free bytes.
const MEMORY_DIR: &str = "/dev/shm";
const MEMORY_FREE_MIN: u64 = 4 << 30;

/// The kind of server that a test uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contender {
    /// One server.
    One(Target),
    /// Three members of beanpole.
    Three,
    /// An agent of beanpole with three members.
    Agent,
}

/// A running server of one of these kinds.
pub(crate) enum Host {
    One(Box<Server>),
    Three(Box<Cluster>),
    Agent(Box<Behind>),
}

/// An agent with its members.
pub(crate) struct Behind {
    // Fields are dropped in this order: the agent has to end before the members.
    agent: Agent,
    /// An agent that knows only the first member, if a test needs it.
    narrow: Option<Agent>,
    cluster: Cluster,
}

impl Contender {
    /// The server whose marked lines in transcripts also apply to this kind.
    pub(crate) fn target(self) -> Target {
        match self {
            Self::One(target) => target,
            Self::Three | Self::Agent => Target::Beanpole,
        }
    }

    /// Whether it has several members. Each of them has some counters of its own.
    pub(crate) fn is_cluster(self) -> bool {
        matches!(self, Self::Three | Self::Agent)
    }

    /// Its name in messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::One(target) => target.name(),
            Self::Three => "three members",
            Self::Agent => "an agent",
        }
    }
}

impl Host {
    /// Starts it. A cluster always has its own data directories.
    pub(crate) fn start(contender: Contender, options: ServerOptions) -> Self {
        match contender {
            Contender::One(target) => Self::One(Box::new(Server::start(target, options))),
            Contender::Three => Self::Three(Box::new(three_members(options.flags))),
            Contender::Agent => {
                let cluster = three_members(options.flags);
                let agent = agent_before(&cluster);
                Self::Agent(Box::new(Behind { agent, narrow: None, cluster }))
            }
        }
    }

    /// Opens the connection with this number. Connections go to the members in turn. An agent does that itself.
    pub(crate) fn connect(&mut self, number: usize) -> Client {
        match self {
            Self::One(server) => server.connect(),
            Self::Three(cluster) => cluster.client(number % cluster.member_count()),
            Self::Agent(behind) => behind.agent.client(),
        }
    }

    /// A new connection that the first member serves.
    pub(crate) fn connect_to_first(&mut self) -> Client {
        let Self::Agent(behind) = self else { return self.connect(0) };
        let Behind { narrow, cluster, .. } = &mut **behind;
        narrow.get_or_insert_with(|| agent_before_one(cluster, 0)).client()
    }

    /// Sends SIGUSR1 to all servers. It waits for each member, because `stats` shows only whether one of them drains.
    pub(crate) fn drain(&self) {
        let cluster = match self {
            Self::One(server) => return server.signal(Signal::USR1).expect("the server runs"),
            Self::Three(cluster) => cluster,
            Self::Agent(behind) => &behind.cluster,
        };
        for member in 0..cluster.member_count() {
            cluster.signal(member, Signal::USR1);
            wait_for_log(|| cluster.log(member), "draining: new jobs are refused");
        }
    }

    /// Kills all processes of servers, and starts them again. In a cluster, waits until jobs that were
    /// reserved are ready again, which takes two seconds.
    pub(crate) fn restart(&mut self) {
        let cluster = match self {
            Self::One(server) => return server.restart(),
            Self::Three(cluster) => cluster,
            Self::Agent(behind) => {
                // A member may have confirmed the end of a session before that is in the log. If it were
                // killed then, the session would last until its lease expires. `stats` commits the end.
                thread::sleep(CLOSED_WITHIN);
                behind.cluster.client(0).ask("stats").expect("the member serves");
                &mut behind.cluster
            }
        };
        (0..cluster.member_count()).for_each(|member| cluster.kill(member));
        (0..cluster.member_count()).for_each(|member| cluster.spawn(member));
        cluster.wait_in_step();
        thread::sleep(HELD_FOR);
    }

    /// The output on stderr.
    pub(crate) fn log(&self) -> String {
        match self {
            Self::One(server) => server.log(),
            Self::Three(cluster) => cluster.logs(),
            Self::Agent(behind) => behind.cluster.logs(),
        }
    }
}

fn three_members(flags: Vec<String>) -> Cluster {
    // A read waits only 400 ms for another connection's change of tubes, and a disk that is shared with other clusters and a
    // compiler can take longer to commit that.
    let has_room = rustix::fs::statvfs(MEMORY_DIR)
        .is_ok_and(|it| it.f_bavail * it.f_frsize >= MEMORY_FREE_MIN);
    let place = has_room.then(|| MEMORY_DIR.into());
    let options = ClusterOptions { members: MEMBERS, flags, place, ..cluster_options() };
    Cluster::start_with(options).expect("no cables are asked for")
}
