//! Disturbs the networks, disks, clocks and memory of members. Everything is undone when the cluster is
//! dropped.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::network::Cut;
use super::syncs::{SyncFault, Tracer};
use super::{Cluster, Way, clocks, number};
use crate::{Glutton, LoopDisk, run};

impl Cluster {
    // ---- Networks

    /// Whether the network between members can be cut.
    pub fn has_cables(&self) -> bool {
        self.options.has_cables
    }

    /// Cuts the direction from one member to another.
    ///
    /// # Panics
    ///
    /// There are no cables, or the rule is refused.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.try_cut(from, to, Cut::Silent).expect("a rule can be added");
    }

    /// Like [`Self::cut`], for any cut, but does not panic. Returns false if the direction was cut before.
    ///
    /// # Errors
    ///
    /// There are no cables, or the rule is refused.
    pub fn try_cut(&mut self, from: usize, to: usize, cut: Cut) -> Result<bool, String> {
        self.network.cut(number(from), number(to), cut)
    }

    /// Undoes one cut, if there is one.
    ///
    /// # Errors
    ///
    /// There are no cables, or the rule cannot be removed.
    pub fn join(&mut self, from: usize, to: usize) -> Result<(), String> {
        self.network.join(number(from), number(to))
    }

    /// Cuts both directions between a member and all others.
    ///
    /// # Panics
    ///
    /// As [`cut`](Self::cut).
    pub fn isolate(&mut self, member: usize) {
        for other in (0..self.members.len()).filter(|&other| other != member) {
            self.cut(member, other);
            self.cut(other, member);
        }
    }

    /// Makes the network between these members and all others worse, until [`better`](Self::better). That
    /// includes later connections and later members, and adds to the distance of the cluster.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn worsen(&mut self, members: &[usize], way: Way) -> Result<(), String> {
        let members: Vec<u8> = members.iter().map(|&member| number(member)).collect();
        self.network.worsen(&members, way)
    }

    /// Puts clients and agents as far from the members as these are from each other.
    ///
    /// # Errors
    ///
    /// The cluster has no distance.
    pub fn move_clients_away(&mut self) -> Result<(), String> {
        self.network.include_test()
    }

    /// Whether [`worsen`](Self::worsen) is in effect.
    pub fn is_worsened(&self) -> bool {
        self.network.is_worsened()
    }

    /// Undoes [`worsen`](Self::worsen).
    ///
    /// # Errors
    ///
    /// A rule cannot be removed.
    pub fn better(&mut self) -> Result<(), String> {
        self.network.better()
    }

    /// Undoes all cuts, and [`worsen`](Self::worsen).
    ///
    /// # Errors
    ///
    /// A rule cannot be removed.
    pub fn mend(&mut self) -> Result<(), String> {
        self.network.mend()
    }

    /// Resets all connections that a member has, of clients and of members.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn reset(&mut self, member: usize) -> Result<(), String> {
        self.network.reset(number(member))
    }

    /// Undoes all cuts, and all faults of syncs.
    ///
    /// # Panics
    ///
    /// As [`mend`](Self::mend).
    pub fn heal(&mut self) {
        self.mend().expect("a rule that was added can be taken back");
        for member in &mut self.members {
            member.tracer = None;
        }
    }

    // ---- Disks

    /// Kills all members, and copies their logs and data to a directory, for an examination after the test.
    ///
    /// # Errors
    ///
    /// The files cannot be copied.
    pub fn save(&mut self, to: &Path) -> Result<(), String> {
        for member in &mut self.members {
            member.kill();
        }
        fs::create_dir_all(to).map_err(|error| format!("{}: {error}", to.display()))?;
        // `-L` also copies data that is on disks of their own.
        run(Command::new("cp").arg("-aL").arg(self.home.path().join(".")).arg(to))
    }

    /// Lets the syncs of a member's log hang until [`heal`](Self::heal) or the end of its process.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn hang(&mut self, member: usize) -> Result<(), String> {
        self.spoil_syncs(member, SyncFault::Hangs)
    }

    /// Installs a fault of the syncs of a member's log, until [`release_syncs`](Self::release_syncs) or the
    /// end of its process.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub fn spoil_syncs(&mut self, member: usize, fault: SyncFault) -> Result<(), String> {
        let tracer = Tracer::begin(self.pid(member), fault)?;
        self.members[member].tracer = Some(tracer);
        Ok(())
    }

    /// Whether a sync with the fault has returned since [`spoil_syncs`](Self::spoil_syncs).
    pub fn has_spoilt_a_sync(&self, member: usize) -> bool {
        self.members[member].tracer.as_ref().is_some_and(Tracer::has_struck)
    }

    /// Whether syncs of a member's log have a fault.
    pub fn spoils_syncs(&self, member: usize) -> bool {
        self.members[member].tracer.is_some()
    }

    /// Removes the fault of syncs.
    pub fn release_syncs(&mut self, member: usize) {
        self.members[member].tracer = None;
    }

    /// The member's own disk.
    ///
    /// # Errors
    ///
    /// It has none.
    pub fn disk(&self, member: usize) -> Result<&LoopDisk, String> {
        self.members[member]
            .disk
            .as_ref()
            .ok_or_else(|| "members have no disks of their own".into())
    }

    /// Removes all data of a member, as if it had a new disk.
    ///
    /// # Panics
    ///
    /// Its process runs, or the data cannot be removed.
    pub fn lose_disk(&mut self, member: usize) {
        self.try_lose_disk(member).expect("the directory of a member can be emptied");
    }

    /// Like [`Self::lose_disk`], but returns the error.
    ///
    /// # Errors
    ///
    /// The error of the system.
    ///
    /// # Panics
    ///
    /// Its process runs.
    pub fn try_lose_disk(&mut self, member: usize) -> Result<(), String> {
        assert!(!self.is_running(member), "a disk is lost under a running member");
        self.members[member].lose_disk().map_err(|error| format!("cannot empty a disk: {error}"))
    }

    /// Kills a member, removes its data, and starts it. It has the same address, and waits to be added with a
    /// new id.
    ///
    /// # Errors
    ///
    /// It does not start, or its data cannot be removed.
    pub fn begin_anew(&mut self, member: usize) -> Result<(), String> {
        self.kill(member);
        self.try_lose_disk(member)?;
        self.spawn(member);
        self.wait_until_it_answers(member)
    }

    // ---- Memory

    /// Uses up the memory of a member's control group until the returned handle is dropped. The kernel then
    /// kills the member first.
    ///
    /// # Errors
    ///
    /// The member has no control group, or what this machine lacks.
    pub fn exhaust_memory(&mut self, member: usize) -> Result<Glutton, String> {
        let group = self.memory_group(member)?;
        self.make_oom_victim(member)?;
        Glutton::start(group)
    }

    /// Has the kernel kill the present process of a member before any other.
    pub fn make_oom_victim(&self, member: usize) -> Result<(), String> {
        let score = format!("/proc/{}/oom_score_adj", self.pid(member));
        fs::write(&score, "1000").map_err(|error| format!("{score}: {error}"))
    }

    // ---- Clocks

    /// Whether each member has its own wall clock.
    pub fn has_clocks(&self) -> bool {
        self.options.has_clocks
    }

    /// Sets the offset of a member's wall clock from that of this machine, seconds.
    ///
    /// # Errors
    ///
    /// Members do not have their own clocks.
    pub fn set_clock(&mut self, member: usize, seconds: i64) -> Result<(), String> {
        if !self.options.has_clocks {
            return Err("members have no clocks of their own".to_owned());
        }
        clocks::set(&self.members[member].clock_file(), seconds)
    }
}
