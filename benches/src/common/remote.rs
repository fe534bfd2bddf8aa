//! The servers of an application, at the same distance from it and from each other.

use std::{
    fs::{self, File, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    time::Duration,
};

use beanpole_testbed::{Agent, Client, Cluster, ClusterOptions, Hosts, PATIENCE, Process, Way};

use super::{
    Fallible,
    launch::beanpole,
    server::{ServerKind, cluster_options, cpu_of},
};

const BEANSTALKD_PORT: u16 = 11_300;

/// Running servers. They are killed when this is dropped.
pub(crate) enum RemoteQueue {
    Beanstalkd(Process, Hosts),
    Cluster(Agent, Box<Cluster>),
}

impl RemoteQueue {
    /// Starts three members of `program` and an agent, or `beanstalkd -b -f0` for `None`. Their jobs are stored in
    /// `data`, and other files in `dir`. The application may put into and work on `mail.*`.
    pub(crate) fn start(
        program: Option<&Path>,
        round_trip: Duration,
        (dir, data): (&Path, &Path),
    ) -> Fallible<Self> {
        let distance = Way::of_round_trip(round_trip);
        match program {
            Some(program) => Self::cluster(program, distance, dir, data),
            None => Self::beanstalkd(distance, data),
        }
    }

    /// The address for the application.
    pub(crate) fn address(&self) -> SocketAddr {
        match self {
            Self::Beanstalkd(_, hosts) => (hosts.address(0), BEANSTALKD_PORT).into(),
            Self::Cluster(agent, _) => agent.address(),
        }
    }

    /// The CPU time of all servers and the agent so far.
    pub(crate) fn cpu(&self) -> Fallible<Duration> {
        let pids = match self {
            Self::Beanstalkd(process, _) => vec![process.pid()],
            Self::Cluster(agent, cluster) => {
                (0..cluster.member_count()).map(|at| cluster.pid(at)).chain([agent.pid()]).collect()
            }
        };
        Ok(pids.into_iter().map(cpu_of).sum::<Result<_, _>>()?)
    }

    fn beanstalkd(distance: Way, data: &Path) -> Fallible<Self> {
        let mut hosts = Hosts::new(1)?;
        hosts.set_distance(distance)?;
        let address = SocketAddr::from((hosts.address(0), BEANSTALKD_PORT));
        let mut command = hosts.command(0, ServerKind::BeanstalkdF0.program());
        command.args(["-f0", "-l", &address.ip().to_string(), "-b"]).arg(data);
        let mut process = Process::start(&mut command)?;
        process.wait_for(PATIENCE, || Client::to(address).ok())?;
        Ok(Self::Beanstalkd(process, hosts))
    }

    /// The members require mutual TLS and a token.
    fn cluster(program: &Path, distance: Way, dir: &Path, data: &Path) -> Fallible<Self> {
        let (tokens, token) = (dir.join("tokens"), dir.join("app.token"));
        // The released server has no `token new --tokens`.
        let mut create = Command::new(beanpole());
        create.args(["token", "new", "app", "--allow", "put=mail.*", "--allow", "work=mail.*"]);
        beanpole_testbed::run(create.arg("--tokens").arg(&tokens).stdout(File::create(&token)?))?;
        fs::set_permissions(&token, Permissions::from_mode(0o600))?;
        let mut cluster = Cluster::try_start(ClusterOptions {
            has_tls: true,
            has_cables: true,
            distance,
            flags: vec![format!("--tokens={}", tokens.display())],
            place: Some(data.to_owned()),
            ..cluster_options(program)?
        })?;
        cluster.move_clients_away()?;
        cluster.certificates().add(&["app"])?;
        let mut flags = cluster.certificates().flags("app");
        flags.push(format!("--token-file={}", token.display()));
        let members: Vec<_> =
            (0..cluster.member_count()).map(|at| cluster.tls_address(at)).collect();
        let agent = Agent::with_flags(program, &members, &flags, &dir.join("agent.log"))?;
        Ok(Self::Cluster(agent, Box::new(cluster)))
    }
}
