//! A target, an operator's host, and jobs that say what they should be.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use super::trap::Trap;
use crate::support::{
    Client, Cluster, ClusterOptions, Ended, Machine, PATIENCE, Process, Server, ServerOptions,
    Target, Transport, cluster_options, left_out, wait_until,
};

/// The level from which transfers are staged.
const STAGING_LEVEL: u32 = 5;

pub(super) struct Scene {
    pub(super) target: Cluster,
    pub(super) host: Machine,
    pub(super) trap: Arc<Trap>,
}

impl Scene {
    pub(super) fn new(members: u8) -> Self {
        let flags = ["-z", "200000"].map(str::to_owned).to_vec();
        Self::with(ClusterOptions { members, flags, ..cluster_options() })
    }

    pub(super) fn with(options: ClusterOptions) -> Self {
        let (mut target, host, trap) = (
            Cluster::start_with(options).expect("it starts"),
            Machine::new(),
            Arc::<Trap>::default(),
        );
        target.wait_for("the level of transfers", PATIENCE, |it| {
            it.status(0).is_ok_and(|it| it.level >= Some(STAGING_LEVEL))
        });
        fs::create_dir(host.path("trapped")).expect("the directory is writable");
        trap.before_member(&host.path("trapped"), target.data(0));
        Self { target, host, trap }
    }

    /// Runs a command at the target, past the trap.
    pub(super) fn run(&self, line: &str) -> Ended {
        let mut command = self.host.command(line);
        crate::support::run_to_end(command.env("BEANPOLE_DATA_DIR", self.target.data(0)))
            .expect("it ends")
    }

    #[track_caller]
    pub(super) fn expect(&self, line: &str, code: i32, words: &str) -> Ended {
        let ended = self.run(line);
        assert!(
            ended.code == Some(code)
                && (ended.stdout.contains(words) || ended.stderr.contains(words)),
            "{line}: {ended:?}"
        );
        ended
    }

    /// Starts a command, and waits until the trap holds it or it has ended.
    pub(super) fn start(
        &self,
        line: &str,
        words: &'static [&'static str],
        points: usize,
    ) -> Process {
        self.trap.set(words, points);
        let mut process = self
            .host
            .spawn(self.host.command(line).env("BEANPOLE_DATA_DIR", self.host.path("trapped")));
        wait_until("the trap", PATIENCE, || {
            self.trap.caught().is_some() || process.ended().is_some()
        });
        process
    }

    /// Kills a command at a point that it must reach.
    pub(super) fn interrupt(&self, line: &str, words: &'static [&'static str], points: usize) {
        self.start(line, words, points).kill();
        assert!(self.trap.caught().is_some(), "{}", self.host.log());
        self.trap.release(false);
    }

    /// Kills the leader, cuts the connection in the trap, and waits until that member is back.
    pub(super) fn restart_leader(&mut self) {
        let leader = self.target.leader();
        self.target.kill(leader);
        self.trap.release(false);
        self.target.restart(leader);
        self.target.wait_in_step();
    }

    /// Removes the jobs of the target's tube `default`, and describes them.
    pub(super) fn take_jobs(&self) -> Vec<String> {
        take_jobs(&mut self.target.client(0))
    }
}

/// A source that keeps its port across restarts.
pub(super) fn source(program: Target, dir: Option<&Path>) -> Option<(Server, SocketAddr)> {
    if program.program().is_none() {
        left_out("a transfer from beanstalkd: it is not installed");
        return None;
    }
    let (port, flags) =
        (Machine::new().port + 1, ["-z", "300000", "-s", "1048576"].map(str::to_owned).to_vec());
    let options =
        ServerOptions { flags, data: dir.map(Path::to_owned), transport: Transport::Port(port) };
    let mut server = Server::start(program, options);
    server.connect().expect_prefix("stats", "OK ");
    Some((server, ([127, 0, 0, 1], port).into()))
}

/// Puts a job with a TTR of 77 s. Its body is its name, padded with spaces.
pub(super) fn put(
    client: &mut Client,
    name: &str,
    (priority, delay): (u32, u32),
    bytes: usize,
) -> u64 {
    let body = name.to_owned() + &" ".repeat(bytes.saturating_sub(name.len()));
    let reply =
        client.put(&format!("{priority} {delay} 77"), body.as_bytes()).expect("the server answers");
    reply.strip_prefix("INSERTED ").expect(&reply).parse().expect("it is a number")
}

pub(super) fn bury(client: &mut Client, id: u64) {
    client.expect_prefix(&format!("reserve-job {id}"), "RESERVED ");
    client.expect(&format!("bury {id} 3"), "BURIED");
}

/// Deletes the jobs of the used tube in their order. Returns `NAME STATE PRIORITY BYTES` for each, with the hours of a delay
/// after its state.
pub(super) fn take_jobs(client: &mut Client) -> Vec<String> {
    let mut jobs = Vec::new();
    for state in ["ready", "buried", "delayed"] {
        while let Some((id, body)) =
            job_in(&client.ask(&format!("peek-{state}")).expect("the server answers"))
        {
            let stats = client.ask(&format!("stats-job {id}")).expect("the server answers");
            let number = |key| {
                stats
                    .lines()
                    .find_map(|line| line.strip_prefix(key)?.parse::<u64>().ok())
                    .expect("it is a number")
            };
            assert_eq!(number("ttr: "), 77);
            let hours = if state == "delayed" {
                format!("-{}h", (number("time-left: ") + 600) / 3600)
            } else {
                String::new()
            };
            jobs.push(format!(
                "{} {state}{hours} {} {}",
                body.trim_end(),
                number("pri: "),
                body.len()
            ));
            client.expect(&format!("delete {id}"), "DELETED");
        }
    }
    jobs
}

/// The id and the body in a reply.
pub(super) fn job_in(reply: &str) -> Option<(u64, String)> {
    let (line, body) = reply.split_once("\r\n")?;
    Some((line.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
