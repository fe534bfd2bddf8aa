//! Stops the leader, alone or during another fault, and records that for Q20.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use rustix::process::Signal;

use super::stage::Stage;
use crate::faults::{Kind, Plan, Target, UP_WITHIN};
use crate::history::{Failover, FaultState, Line};
use crate::workload::Workload;
use beanpole_testbed::Cluster;

/// The default of `election_max_ms`. The failover of a frozen leader cannot begin sooner.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(400);
/// How long after the limit a cluster that acknowledges no writes is left alone. Healing must not end an outage that
/// would exceed the limit.
const GRACE: Duration = Duration::from_secs(2);
/// How long the old leader stays down after the failover.
const DOWN: Duration = Duration::from_secs(1);
/// The leader is stopped up to this long after the operator was woken, milliseconds.
const COMMAND_MILLISECONDS: u64 = 50;

/// More writes than the workload can have under way when the leader stops.
const WRITES_MIN: u64 = 25;

/// The ways in which a leader is stopped.
pub(super) const STOPS: [Kind; 3] = [Kind::Kill, Kind::Terminate, Kind::Freeze];

impl Stage<'_, Cluster> {
    /// Installs `fault`, stops the leader in one of the [`STOPS`], and heals both after the failover.
    pub(super) fn fail_over(
        &mut self,
        situation: &str,
        fault: Option<Plan>,
        stop: Kind,
        limit: Duration,
    ) -> Result<()> {
        self.wait_in_step()?;
        let mut active = fault.map(|plan| self.install(plan, true)).transpose()?.flatten();
        let leader = self.subject.leader();
        self.operator.iter().for_each(|operator| operator.wake());
        let head_start = self.random.within(0..COMMAND_MILLISECONDS);
        self.stay(Duration::from_millis(head_start));

        let plan = Plan { kind: stop, target: Target::Leader };
        let limit = if stop == Kind::Freeze { limit + ELECTION_TIMEOUT } else { limit };
        self.watch.fault_begins(&plan.to_string());
        let began = self.clock.now();
        stop_member(&mut self.subject, leader, stop)?;
        let (what, stopped) = (format!("{situation}, {stop}"), self.clock.now());
        let limit_ms = u64::try_from(limit.as_millis())?;
        self.write(Line::Failover(Failover { what, began, stopped, limit_ms }))?;
        let recovered = self.wait_for_writes(limit + GRACE);
        self.stay(DOWN);

        // The fault is undone first: a process that starts needs DNS and a valid certificate.
        if let Some(active) = &mut active {
            active.installed.take_back(&mut self.subject)?;
        }
        if self.subject.is_running(leader) {
            self.subject.thaw(leader);
            // It has missed the signal if files were changed meanwhile.
            self.subject.signal(leader, Signal::HUP);
        } else {
            self.subject.spawn(leader);
        }
        let healed = self.heal(active.into_iter().collect()).and_then(|()| self.wait_in_step());
        self.watch.fault_ends(&plan.to_string(), "healed");
        let note = recovered.err().unwrap_or_else(|| situation.to_owned());
        let span = (began, Some(self.clock.now()));
        self.tell(plan, vec![u32::try_from(leader)?], span, FaultState::Installed, note)?;
        healed
    }

    /// An election is not enough: it can succeed over open links, while replication needs new ones.
    fn wait_for_writes(&mut self, limit: Duration) -> Result<(), String> {
        let writes =
            || self.workload.as_ref().map(Workload::totals).map_or(0, |it| it.puts + it.deletes);
        let enough = writes() + WRITES_MIN;
        self.subject.wait_until("acknowledged writes", limit, |_| writes() >= enough)
    }

    pub(super) fn wait_in_step(&mut self) -> Result<()> {
        let all = self.subject.member_count();
        let waited = self.subject.wait_until("all members to catch up", UP_WITHIN, |cluster| {
            // A new leader knows no lag of a member that is receiving its snapshot, and cannot be part of a quorum.
            let status = cluster.leader_now().and_then(|leader| cluster.status(leader).ok());
            status.is_some_and(|it| it.members.iter().all(|member| member.lag_entries.is_some()))
                && cluster.in_step(all)
        });
        waited.map_err(|why| anyhow!(why))
    }
}

fn stop_member(cluster: &mut Cluster, member: usize, stop: Kind) -> Result<()> {
    match stop {
        Kind::Freeze => cluster.freeze(member),
        Kind::Terminate => terminate(cluster, member)?,
        _ => cluster.kill(member),
    }
    Ok(())
}

/// Stops a member with SIGTERM.
pub(super) fn terminate(cluster: &mut Cluster, member: usize) -> Result<()> {
    cluster.signal(member, Signal::TERM);
    let ended = cluster.wait_for_end(member, UP_WITHIN);
    ensure!(ended.is_some_and(|it| it.success()), "member {member} after SIGTERM: {ended:?}");
    Ok(())
}
