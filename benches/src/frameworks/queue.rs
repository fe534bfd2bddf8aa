//! The servers behind an application, on a slow disk.

use std::{
    fs::{self, File, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    time::Duration,
};

use beanpole_chaos::testbed::{
    self, Agent, Cluster, ClusterOptions, Program, Server, ServerOptions, SlowVolume, Transport,
};

use crate::common::{
    Fallible,
    launch::beanpole,
    server::{ServerKind, cluster_options},
};

/// The duration of a write on network block storage.
pub(super) const WRITE_TIME: Duration = Duration::from_millis(2);

/// Running servers. They are killed when this is dropped.
pub(super) enum Queue {
    Beanstalkd(Box<Server>),
    Cluster(Agent, #[expect(dead_code, reason = "it is only held")] Box<Cluster>),
}

impl Queue {
    /// Starts `beanstalkd -b -f0`, with its files on `disk`.
    pub(super) fn beanstalkd(disk: &SlowVolume) -> Fallible<Self> {
        let program = Program::Beanstalkd(ServerKind::BeanstalkdF0.program().to_owned());
        let (flags, data) = (vec!["-f0".to_owned()], Some(disk.path().to_owned()));
        let options = ServerOptions { flags, data, transport: Transport::Tcp };
        let server = Server::try_start(program, options)?;
        Ok(Self::Beanstalkd(Box::new(server)))
    }

    /// Starts three members on `disk` with mutual TLS and tokens, and an agent. The token files go into `dir`.
    pub(super) fn cluster(program: &Path, dir: &Path, disk: &SlowVolume) -> Fallible<Self> {
        let (tokens, token) = (dir.join("tokens"), dir.join("app.token"));
        // The released server has no `token new --tokens`.
        let mut create = Command::new(beanpole());
        create.args(["token", "new", "app", "--allow", "put=mail.*", "--allow", "work=mail.*"]);
        testbed::run(create.arg("--tokens").arg(&tokens).stdout(File::create(&token)?))?;
        fs::set_permissions(&token, Permissions::from_mode(0o600))?;
        let cluster = Cluster::try_start(ClusterOptions {
            has_tls: true,
            flags: vec![format!("--tokens={}", tokens.display())],
            place: Some(disk.path().to_owned()),
            ..cluster_options(program)?
        })?;
        cluster.certificates().add(&["app"])?;
        let mut flags = cluster.certificates().flags("app");
        flags.push(format!("--token-file={}", token.display()));
        let members: Vec<_> =
            (0..cluster.member_count()).map(|at| cluster.tls_address(at)).collect();
        let agent = Agent::with_flags(program, &members, &flags, &dir.join("agent.log"))?;
        Ok(Self::Cluster(agent, Box::new(cluster)))
    }

    /// The address for the application.
    pub(super) fn address(&self) -> SocketAddr {
        match self {
            Self::Beanstalkd(server) => server.address().parse().expect("it listens on TCP"),
            Self::Cluster(agent, _) => agent.address(),
        }
    }
}
