//! The faults of a run. Each is installed, lasts for a while, and is undone.

use std::path::{Path, PathBuf};

use anyhow::Result;
use beanpole_protocol::admin::Request;
use beanpole_system::disk::Disk;

use crate::cluster::{AGENT, Cluster, DATA_DIR, MEMORY_BUDGET};
use crate::world::{Ending, dns, network, observer, once_in, pick, shuffle, sleep, within};

/// The bytes around a flipped bit by which it is recognised later.
const CONTEXT_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The process stays down while the fault lasts.
    Down(Ending),
    /// It is ended between two of its next writes to the disk.
    Crash(Ending),
    Restart,
    /// All members are killed, and one restarts without a quorum.
    RestartAlone,
    Terminate,
    Freeze,
    CutOneWay,
    Isolate,
    Refuse,
    CutPattern,
    Delay,
    Reset,
    FailedSync,
    HungDisk,
    SlowDisk,
    FullDisk,
    /// A bit changes in a file of this directory.
    Flip(&'static str),
    MemoryOverrun,
    ClockJump,
    Transfer,
    Replace,
    Dns(dns::Mode),
}

impl Kind {
    pub const OF_ANY_SERVER: [Self; 15] = [
        Self::Down(Ending::Kill),
        Self::Down(Ending::PowerLoss),
        Self::Crash(Ending::Kill),
        Self::Crash(Ending::PowerLoss),
        Self::Restart,
        Self::Terminate,
        Self::FailedSync,
        Self::HungDisk,
        Self::SlowDisk,
        Self::FullDisk,
        Self::Flip("wal"),
        Self::Flip("runs"),
        Self::Flip("checkpoints"),
        Self::MemoryOverrun,
        Self::ClockJump,
    ];

    pub const OF_CLUSTERS: [Self; 11] = [
        Self::RestartAlone,
        Self::Freeze,
        Self::CutOneWay,
        Self::Isolate,
        Self::Refuse,
        Self::CutPattern,
        Self::Delay,
        Self::Reset,
        Self::Transfer,
        Self::Transfer,
        Self::Replace,
    ];

    pub const OF_DNS: [Self; 4] = [
        Self::Dns(dns::Mode::Slow),
        Self::Dns(dns::Mode::Down),
        Self::Dns(dns::Mode::Error),
        Self::Dns(dns::Mode::Stale),
    ];

    /// Whether it needs a healthy cluster, so that it has to be the first of several.
    pub fn must_be_first(self) -> bool {
        matches!(self, Self::Terminate | Self::Flip(_) | Self::Replace)
    }

    /// The members that it hurts.
    pub fn targets(self, cluster: &Cluster, leader: Option<usize>) -> Vec<usize> {
        let mut members = cluster.members();
        shuffle(&mut members);
        if let Some(leader) = leader.filter(|_| once_in(2) || self == Self::Transfer) {
            members.retain(|member| *member != leader);
            members.insert(0, leader);
        }
        let count = match self {
            Self::CutPattern | Self::RestartAlone => members.len(),
            Self::Down(_)
            | Self::Crash(_)
            | Self::Restart
            | Self::Freeze
            | Self::Isolate
            | Self::Delay
            | Self::FullDisk
            | Self::ClockJump => pick(&[1, 1, 1, 2, members.len()]),
            Self::Dns(_) => 0,
            _ => 1,
        };
        members.truncate(count);
        members
    }

    /// Installs the fault, waits for `lasts`, and undoes it. The caller then starts the members that are down.
    pub async fn suffer(self, cluster: &Cluster, targets: &[usize], lasts: u64) -> Result<()> {
        match self {
            Self::Terminate => cluster.terminate(targets[0]).await?,
            Self::Flip(dir) => return flip(cluster, targets[0], dir, lasts).await,
            Self::Reset => {
                // The member may notice before the agent does.
                cluster.set_frozen(AGENT, true);
                network::reset(targets[0]);
                sleep(within(0..80)).await;
                cluster.set_frozen(AGENT, false);
            }
            Self::RestartAlone => {
                targets.iter().for_each(|member| cluster.kill(*member));
                cluster.spawn(targets[0]);
                observer::count("restart without a quorum");
                // After half of a lease, agents cannot tell by themselves whether a new session has expired.
                sleep(pick(&[0, 0, 4_000])).await;
            }
            Self::Replace => return replace(cluster, targets[0]).await,
            Self::Transfer => drop(cluster.ask(targets[0], Request::Transfer { to: None }).await),
            _ => {}
        }
        self.set_network(cluster, targets, true);
        targets.iter().for_each(|member| self.install(cluster, *member));
        sleep(lasts).await;
        self.set_network(cluster, targets, false);
        targets.iter().for_each(|member| self.undo(cluster, *member));
        Ok(())
    }

    fn set_network(self, cluster: &Cluster, targets: &[usize], is_on: bool) {
        let members = cluster.setup.members;
        let is_hit = |machine: usize| targets.contains(&machine);
        // Agents keep their ways, as in `chaos`: Q16 allows no pause while a majority works.
        let crosses = |from: usize, to: usize| from.max(to) < members && is_hit(from) != is_hit(to);
        let cut = |way: &mut network::Way| way.is_cut = true;
        match self {
            Self::Dns(mode) => dns::set(if is_on { mode } else { dns::Mode::Healthy }),
            Self::Delay => {
                let slow = (within(0..40), within(40..150));
                let millis = if is_on { slow } else { cluster.setup.latency_millis };
                network::change(|from, to| is_hit(from) && to < members, |way| way.millis = millis);
            }
            Self::CutOneWay | Self::Isolate | Self::Refuse | Self::CutPattern if !is_on => {
                network::heal();
            }
            Self::CutOneWay => {
                let is_deaf = once_in(2);
                network::change(|from, to| crosses(from, to) && is_hit(to) == is_deaf, cut);
            }
            Self::Isolate => network::change(crosses, cut),
            Self::Refuse => {
                let other = pick(&cluster.others(targets[0]));
                let is_meant = |from, to| crosses(from, to) && (from == other || to == other);
                network::change(is_meant, |way| way.is_refusing = true);
            }
            Self::CutPattern => {
                network::change(|from, to| from.max(to) < members && once_in(3), cut)
            }
            _ => {}
        }
    }

    fn install(self, cluster: &Cluster, member: usize) {
        let host = &cluster.hosts[member];
        let (machine, disk) = (&host.machine.state, host.machine.disk());
        match self {
            Self::Down(ending) => cluster.end(member, ending),
            Self::Crash(ending) => {
                cluster.process(member).inspect(|it| it.end_after(within(0..60), ending));
            }
            Self::Restart => {
                // Faults overlap, so this may end a power loss, as in seed 8185.
                cluster.forget_entries_if_down(member);
                cluster.kill(member);
                cluster.spawn(member);
            }
            Self::Freeze => cluster.set_frozen(member, true),
            // On the disk of a stopped member, the failure would outlast the fault.
            Self::FailedSync if cluster.process(member).is_some_and(|it| it.is_alive()) => {
                host.may_exit.set(true);
                disk.fail_sync(within(1..20));
            }
            Self::HungDisk => machine.lock().is_disk_hung = true,
            Self::SlowDisk => machine.lock().fsync_millis = 5..within(10..300),
            Self::FullDisk => {
                // A start on a full disk may be refused.
                host.may_exit.set(true);
                disk.set_capacity(Some(disk.used_bytes() + pick(&[0, 0, 100_000, 2_000_000])));
            }
            Self::MemoryOverrun => {
                machine.lock().resident_bytes = MEMORY_BUDGET + within(1..1 << 20)
            }
            Self::ClockJump => {
                machine.lock().wall_offset = (within(0..7_200) as i64 - 3_600) * 1_000_000_000;
            }
            _ => {}
        }
    }

    fn undo(self, cluster: &Cluster, member: usize) {
        let machine = &cluster.hosts[member].machine;
        match self {
            Self::Crash(ending) => cluster.end(member, ending),
            // What the failed fsync has not written is still in the page cache, until the power fails.
            Self::FailedSync => cluster.end(member, pick(&[Ending::Kill, Ending::PowerLoss])),
            Self::Freeze => cluster.set_frozen(member, false),
            Self::HungDisk => machine.state.lock().is_disk_hung = false,
            Self::SlowDisk => {
                machine.state.lock().fsync_millis = cluster.setup.fsync_millis.clone()
            }
            Self::FullDisk => machine.disk().set_capacity(None),
            Self::MemoryOverrun => machine.state.lock().resident_bytes = 0,
            Self::ClockJump => machine.state.lock().wall_offset = 0,
            _ => {}
        }
    }
}

/// Starts a member with a damaged file. It may refuse to start, or abort later, but must serve nothing wrong. The
/// bit is restored afterwards, as if the operator had repaired the file.
async fn flip(cluster: &Cluster, member: usize, dir: &str, lasts: u64) -> Result<()> {
    // After a crash, damage in the last write cannot be told from a torn write.
    cluster.terminate(member).await?;
    let host = &cluster.hosts[member];
    let Some((path, offset)) = any_byte(&host.machine.disk(), &Path::new(DATA_DIR).join(dir))
    else {
        return Ok(());
    };
    // Mostly two bits, because one is usually corrected.
    let (bit, around) = ((1 << within(0..8)) | 1, offset - CONTEXT_BYTES..offset + 1);
    let mut damaged = Vec::new();
    host.machine.disk().edit(&path, |bytes| {
        bytes[offset] ^= bit;
        damaged = bytes[around.clone()].to_vec();
    });
    host.may_exit.set(true);
    cluster.spawn(member);
    sleep(lasts).await;
    if cluster.process(member).is_some_and(|it| it.exit_reason().is_some()) {
        observer::count("damaged file refused");
    } else if dir == "checkpoints" {
        // The member has fallen back to an older one, and may have removed the run files of this one.
        return Ok(());
    }
    cluster.kill(member);
    let disk = host.machine.disk();
    if disk.bytes(&path).is_some_and(|bytes| bytes.get(around) == Some(&damaged)) {
        disk.edit(&path, |bytes| bytes[offset] ^= bit);
    }
    Ok(())
}

/// A byte in the written part of a file of `dir`.
fn any_byte(disk: &beanpole_testing::sim::SimDisk, dir: &Path) -> Option<(PathBuf, usize)> {
    let mut names = disk.list(dir).ok()?;
    shuffle(&mut names);
    names.into_iter().find_map(|name| {
        let path = dir.join(name);
        let end = disk.bytes(&path)?.iter().rposition(|byte| *byte != 0)?;
        (end > CONTEXT_BYTES).then(|| (path, within(CONTEXT_BYTES as u64..end as u64) as usize))
    })
}

async fn replace(cluster: &Cluster, member: usize) -> Result<()> {
    let id = cluster.id(member).await?;
    cluster.lose_disk(member);
    sleep(within(0..500)).await;
    cluster.spawn(member);
    let request = Request::Replace { member: id, address: cluster.member_address(member) };
    cluster.order_at(&cluster.others(member), request).await?;
    observer::count("member replaced");
    Ok(())
}
