//! A single server or three members, each on a disk of its own, which are restarted as their units would.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use beanpole_testbed::FileSystem;

use crate::support::{
    Client, Cluster, ClusterOptions, LoopDisk, Server, ServerOptions, Target, cluster_options,
};

/// `RestartPreventExitStatus` of the units.
const FINAL_CODES: [i32; 5] = [5, 10, 33, 34, 78];

pub(super) enum Servers {
    Single(Box<Server>, LoopDisk),
    Members(Box<Cluster>),
}

impl Servers {
    /// Panics if they do not start. The error says why this machine cannot have such disks.
    pub(super) fn start(
        members: u8,
        (file_system, disk_bytes): (FileSystem, u64),
        flags: &[&str],
    ) -> Result<Self, String> {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        if members == 1 {
            let disk = LoopDisk::mount_with(file_system, disk_bytes)?;
            let data = Some(disk.path().join("data"));
            let options = ServerOptions { flags, data, ..Default::default() };
            return Ok(Self::Single(Box::new(Server::start(Target::Beanpole, options)), disk));
        }
        let (disk_size, segment_size) = (Some(disk_bytes), None);
        let options = ClusterOptions {
            members,
            flags,
            file_system,
            disk_size,
            segment_size,
            ..cluster_options()
        };
        Ok(Self::Members(Box::new(Cluster::start_with(options)?)))
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::Single(..) => 1,
            Self::Members(cluster) => cluster.member_count(),
        }
    }

    pub(super) fn disks(&self) -> impl Iterator<Item = &LoopDisk> {
        (0..self.count()).map(move |member| match self {
            Self::Single(_, disk) => disk,
            Self::Members(cluster) => cluster.disk(member).expect("each has a disk"),
        })
    }

    pub(super) fn connect(&self, member: usize) -> io::Result<Client> {
        match self {
            Self::Single(server, _) => Client::tcp(server.port().expect("it has a port")),
            Self::Members(cluster) => cluster.try_client(member),
        }
    }

    /// Kills a server with SIGKILL, and starts it again. The error is that of a start which no unit would repeat.
    pub(super) fn restart(&mut self, member: usize) -> Result<(), String> {
        match self {
            Self::Single(server, _) => {
                let is_final = |why: &String| {
                    FINAL_CODES.iter().any(|code| why.contains(&format!("exit status: {code};")))
                };
                server.try_restart().err().filter(is_final).map_or(Ok(()), Err)
            }
            Self::Members(cluster) => {
                cluster.kill(member);
                cluster.spawn(member);
                Ok(())
            }
        }
    }

    /// Starts the servers that have ended by themselves, and returns their number.
    pub(super) fn revive(&mut self) -> Result<usize, String> {
        let ended = Vec::from_iter((0..self.count()).filter_map(|it| Some((it, self.ended(it)?))));
        for (member, status) in &ended {
            if status.code().is_some_and(|code| FINAL_CODES.contains(&code)) {
                return Err(format!("server {} has ended with {status}", member + 1));
            }
            self.restart(*member)?;
        }
        Ok(ended.len())
    }

    pub(super) fn are_in_step(&mut self) -> bool {
        let count = self.count();
        match self {
            Self::Single(..) => true,
            Self::Members(cluster) => cluster.in_step(count),
        }
    }

    /// The last lines of their logs.
    pub(super) fn logs(&self) -> String {
        match self {
            Self::Single(server, _) => {
                let log = server.log();
                let lines = Vec::from_iter(log.lines());
                lines[lines.len().saturating_sub(30)..].join("\n")
            }
            Self::Members(cluster) => cluster.logs(),
        }
    }

    fn ended(&mut self, member: usize) -> Option<ExitStatus> {
        match self {
            Self::Single(server, _) => server.wait_for_end(Duration::ZERO),
            Self::Members(cluster) => cluster.wait_for_end(member, Duration::ZERO),
        }
    }
}
