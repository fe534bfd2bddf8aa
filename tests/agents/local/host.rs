//! An application host, whose agent is started with a command line.

use rustix::process::Signal;

use crate::support::{Client, Cluster, Machine, PATIENCE, Process, wait_for_log};

pub(super) struct AppHost {
    pub(super) agent: Process,
    pub(super) machine: Machine,
}

impl AppHost {
    pub(super) fn start(flags: &str) -> Self {
        let machine = Machine::new();
        Self { agent: machine.start(&line(&machine, flags), "ready, listening"), machine }
    }

    pub(super) fn before(cluster: &Cluster, flags: &str) -> Self {
        let members =
            Vec::from_iter((0..cluster.member_count()).map(|at| cluster.address(at).to_string()));
        Self::start(&format!("--members {} {flags}", members.join(",")))
    }

    pub(super) fn client(&self) -> Client {
        Client::tcp(self.machine.port + 1).expect("the agent listens")
    }

    /// A worker that has put a job, and reserved one.
    pub(super) fn holder(&self, ttr: u32) -> Client {
        let mut worker = self.client();
        worker.expect_prefix(&format!("put 0 0 {ttr} 1\r\nx"), "INSERTED");
        worker.expect_prefix("reserve", "RESERVED");
        worker
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.agent.signal(signal).expect("the agent is running");
    }

    #[track_caller]
    pub(super) fn wait_for_log(&self, text: &str) {
        wait_for_log(|| self.machine.log(), text);
    }

    #[track_caller]
    pub(super) fn expect_exit(&mut self) {
        assert!(self.agent.wait_for_end(PATIENCE).is_some_and(|it| it.success()));
    }
}

pub(super) fn line(machine: &Machine, flags: &str) -> String {
    format!("agent --listen 127.0.0.1:{} {flags}", machine.port + 1)
}
