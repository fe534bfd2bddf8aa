//! What a running member does about its damaged files. It keeps voting and serving until it restarts.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::fetch::{RETRY_PAUSE, RepairLink, Search};
use super::{bodies, in_place};
use crate::cluster::Cluster;
use crate::cluster::repair_state::{self, Obstacle};
use crate::cluster::rpc::messages::{RepairAnswer, RepairRequest};
use crate::roles::Roles;
use beanpole_datadir::repair::CopyError;
use beanpole_datadir::{Damage, Remedy, Restart};
use beanpole_protocol::admin::{Problem, Reply, Setup};
use beanpole_system::clock::since_boot;
use beanpole_system::{offload, random};

/// For this long, a wait for other members is a normal part of a repair: they may be restarting too.
const PATIENCE: Duration = Duration::from_secs(20);

/// The least pause between two attempts after that.
const SLOW_PAUSE: Duration = Duration::from_secs(5);

/// The least time between two leadership transfers. A successor with a slow disk hands the leadership back.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(60);

/// The longest that a shutdown waits to learn whether a file is lost, and then for its repair.
const LOG_CHECK_WAIT: Duration = Duration::from_secs(1);
const LOG_REPAIR_WAIT: Duration = Duration::from_secs(20);

/// The interval for ending idle loans, and for retrying to save the peers.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let Some(damage) = cluster.store.damage() else { return pending().await };
    tokio::join!(
        keep_peers_saved(&cluster, damage),
        keep_repaired(&cluster, damage),
        bodies::keep_readable(&cluster, damage)
    );
}

async fn keep_peers_saved(cluster: &Cluster, damage: &Arc<Damage>) {
    let mut roles = Roles::of(&cluster.raft);
    loop {
        // The metrics have no membership in the first moments.
        if cluster.meets_others() && cluster.is_member(cluster.member()) {
            let (damage, peers) = (Arc::clone(damage), cluster.others());
            offload::blocking(move || damage.set_peers(peers)).await;
        }
        cluster.end_idle_loans();
        if let Ok(Err(_)) = timeout(UPKEEP_INTERVAL, roles.changed()).await {
            return;
        }
    }
}

async fn keep_repaired(cluster: &Cluster, damage: &Damage) {
    loop {
        *cluster.repair.obstacle.lock() = None;
        cluster.repair.is_beyond_mending.store(false, Ordering::Relaxed);
        let Some(remedy) = cluster.store.remedy() else {
            cluster.store.download().expect("it has a data directory").discard().await;
            damage.found().await;
            continue;
        };
        // Workers may finish the jobs of the damaged file, or a checkpoint may come to list it.
        let changed = async {
            let mut paused_until = Duration::ZERO;
            while cluster.store.remedy() == Some(remedy) {
                if since_boot() >= paused_until && cluster.hand_over_for_damage(remedy).await {
                    paused_until = since_boot() + HAND_OVER_PAUSE;
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let repair = Repair { cluster, damage, remedy, began: since_boot() };
        tokio::select! {
            biased;
            () = changed => {}
            () = repair.run() => {}
        }
        cluster.repair.claims_restart.store(false, Ordering::Relaxed);
    }
}

struct Repair<'a> {
    cluster: &'a Cluster,
    damage: &'a Damage,
    remedy: Remedy,
    /// The time since boot.
    began: Duration,
}

impl Repair<'_> {
    /// Never completes: the damage ends, or the process does.
    async fn run(self) {
        let Self { cluster, damage, remedy, .. } = self;
        if remedy == Remedy::Checkpoint {
            return self.replace_files().await;
        }
        let given_up = Notify::new();
        let give_up = || {
            cluster.repair.is_beyond_mending.store(true, Ordering::Relaxed);
            given_up.notify_one();
        };
        let replace = async {
            given_up.notified().await;
            self.replace_files().await;
        };
        tokio::join!(in_place::run(cluster, damage, remedy, give_up), replace);
    }

    async fn replace_files(mut self) {
        // One incident may have damaged the log too, and no start would get past that. The remedy then changes.
        let has_no_repair = matches!(self.require_restart(), Err(Obstacle::Alone));
        let needs_restart = self.remedy != Remedy::Checkpoint && !has_no_repair;
        while needs_restart && !self.damage.verify(&self.cluster.store.verify_log()).await {
            sleep(RETRY_PAUSE).await;
        }
        loop {
            let result = match self.remedy {
                _ if self.damage.is_displaced() => Ok(()),
                Remedy::Checkpoint => self.write_checkpoint().await,
                Remedy::Replay | Remedy::Copy => self.copy_and_restart().await,
            };
            match result {
                Ok(()) => sleep(RETRY_PAUSE).await,
                Err(obstacle) => self.wait_after(obstacle).await,
            }
        }
    }

    async fn write_checkpoint(&self) -> Result<(), Obstacle> {
        let cluster = self.cluster;
        cluster.ask_for_entry().await;
        cluster.store.state.want_checkpoint(cluster.replica.applied_index());
        cluster.store.state.checkpoint_failure().map_or(Ok(()), |why| Err(Obstacle::Disk(why)))
    }

    /// Returns `Ok` if it had to wait so long for its restart that the copy must be brought up to date.
    async fn copy_and_restart(&mut self) -> Result<(), Obstacle> {
        let cluster = self.cluster;
        let restart = self.require_restart()?;
        let download = cluster.store.download().expect("it has a data directory");
        if self.remedy == Remedy::Copy && !download.is_done().await {
            let mut peers = cluster.others();
            // The leader has the most other work.
            peers.sort_by_key(|peer| Some(peer) == cluster.other_leader().as_ref());
            Search::new(&cluster.identity).fetch(&peers, &download).await?;
        }
        *cluster.repair.obstacle.lock() = None;
        self.began = since_boot();
        let mut kept_log = Some(download);
        while let Err(obstacle) = self.claim_restart(&restart).await {
            // Another member may be away for days, and the log must not grow meanwhile.
            kept_log.take_if(|_| self.is_overdue());
            self.wait_after(obstacle).await;
        }
        if kept_log.is_none() {
            cluster.repair.claims_restart.store(false, Ordering::Relaxed);
            return Ok(());
        }
        cluster.repair.restart_due.notify_one();
        pending().await
    }

    fn require_restart(&self) -> Result<Arc<dyn Restart>, Obstacle> {
        let is_alone = self.cluster.others().is_empty();
        match self.damage.restart() {
            Some(_) if !is_alone && self.damage.is_disk_failing() => Err(Obstacle::FailingDisk),
            Some(restart) if !is_alone => Ok(restart),
            _ if self.remedy == Remedy::Replay => Err(Obstacle::Replay),
            _ if is_alone => Err(Obstacle::Alone),
            _ => Err(Obstacle::Embedded),
        }
    }

    /// Succeeds if this member may restart now. It announces its claim before it looks for others, so of two members
    /// that claim at once, at least one sees the other and withdraws.
    async fn claim_restart(&self, restart: &Arc<dyn Restart>) -> Result<(), Obstacle> {
        let restart = Arc::clone(restart);
        if let Some(why) = offload::blocking(move || restart.obstacle()).await {
            return Err(Obstacle::Restart(why));
        }
        let claim = &self.cluster.repair.claims_restart;
        claim.store(true, Ordering::Relaxed);
        let result = self.cluster.require_dispensable().await;
        claim.store(result.is_ok(), Ordering::Relaxed);
        result.map_err(Obstacle::Quorum)
    }

    /// Reports `obstacle` if it needs a person, and waits for the next attempt.
    async fn wait_after(&self, obstacle: Obstacle) {
        let may_pass = matches!(obstacle, Obstacle::NoAnswer(_) | Obstacle::Quorum(_));
        if may_pass && !self.is_overdue() {
            return sleep(random::jittered(obstacle.pause())).await;
        }
        let before = self.cluster.repair.obstacle.lock().replace(obstacle.clone());
        if before.as_ref().map(std::mem::discriminant) != Some(std::mem::discriminant(&obstacle)) {
            self.cluster.damage_problems().iter().for_each(repair_state::log);
        }
        sleep(obstacle.pause().max(random::jittered(SLOW_PAUSE))).await;
    }

    fn is_overdue(&self) -> bool {
        since_boot().saturating_sub(self.began) > PATIENCE
    }
}

impl Cluster {
    pub(in crate::cluster) fn damage_problems(&self) -> Vec<Problem> {
        let Some(damage) = self.store.damage() else { return Vec::new() };
        let setup = self.setup().unwrap_or(Setup::Manual);
        repair_state::problems(self.member(), setup, damage, self.repair.obstacle.lock().as_ref())
    }

    /// Lets a shutdown wait until checkpoints have replaced damaged files, because only the memory may have their jobs.
    pub(crate) async fn finish_repair_of_log(&self) {
        // The disk may hang.
        drop(timeout(LOG_CHECK_WAIT, self.store.examine()).await);
        let is_displaced = || self.store.damage().is_some_and(|it| it.is_displaced());
        let is_unsaved = || self.store.remedy() == Some(Remedy::Checkpoint) && !is_displaced();
        if !is_unsaved() {
            return;
        }
        tracing::warn!(target: "beanpole", "a file is damaged: saving the jobs before the shutdown");
        let repaired = async {
            while is_unsaved() {
                sleep(RETRY_PAUSE).await;
                self.store.examine().await;
            }
        };
        if timeout(LOG_REPAIR_WAIT, repaired).await.is_err() {
            tracing::error!(target: "beanpole", "a file is still damaged, so the next start may fail. See docs/operate/damage.md");
        }
    }

    /// Has the leader write an empty entry. A checkpoint is named by its last entry, so an idle cluster needs a new one.
    pub(in crate::cluster) async fn ask_for_entry(&self) {
        match self.other_leader() {
            Some(leader) => drop(self.ask_about_repair(&leader, RepairRequest::Entry).await),
            None => self.write_empty_entry().await,
        }
    }

    /// Transfers the leadership to a voter without damage, because only the leader sends snapshots. Returns whether
    /// it has.
    async fn hand_over_for_damage(&self, remedy: Remedy) -> bool {
        let ends_at_once = match remedy {
            Remedy::Checkpoint => self.repair.obstacle.lock().is_none(),
            Remedy::Replay | Remedy::Copy => !self.repair.is_beyond_mending.load(Ordering::Relaxed),
        };
        if ends_at_once || !self.leads() {
            return false;
        }
        let voters: Vec<u64> = self.raft.voter_ids().collect();
        for peer in
            self.others().iter().filter(|(id, _)| voters.contains(id) && self.is_in_step(*id))
        {
            let answer = self.ask_about_repair(peer, RepairRequest::Health).await;
            if matches!(answer, Ok(RepairAnswer::Health { is_damaged: false, .. })) {
                tracing::warn!(target: "beanpole", to = peer.0, "this member has a damaged file: transferring leadership");
                // The caller retries.
                return self.hand_over(Some(peer.0)).await.is_ok();
            }
        }
        false
    }

    /// The error says why the others would have no quorum without this member.
    async fn require_dispensable(&self) -> Result<(), String> {
        // The server acts on the claim only once it serves, and the quorum may have changed by then.
        if !self.replica.is_open() {
            return Err("it has not caught up since its start".to_owned());
        }
        let others = self.others();
        let answers =
            join_all(others.iter().map(|it| self.ask_about_repair(it, RepairRequest::Health)))
                .await;
        for ((member, _), answer) in others.iter().zip(answers) {
            if matches!(answer, Ok(RepairAnswer::Health { claims_restart: true, .. })) {
                return Err(format!("member {member} is restarting"));
            }
        }
        match self.check().await {
            Reply::Check { can_stop: false, reason } => Err(reason),
            _ => Ok(()),
        }
    }

    async fn ask_about_repair(
        &self,
        (member, address): &(u64, String),
        request: RepairRequest,
    ) -> Result<RepairAnswer, CopyError> {
        RepairLink::open(&self.identity, *member, address).await?.ask(request).await
    }
}
