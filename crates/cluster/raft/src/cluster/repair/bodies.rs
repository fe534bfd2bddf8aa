//! Gets unreadable bodies from other members, and sets aside the jobs whose bodies all of them lack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::fetch::RepairLink;
use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{RepairAnswer, RepairRequest};
use beanpole_datadir::Damage;
use beanpole_datadir::repair::{BodyPlace, CopyError, Standing};
use beanpole_protocol::admin::{JobChange, JobChangeRequest, JobSelection, PAGE_MAX, Request};
use beanpole_queue::{JobId, JobStateName};
use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;
use beanpole_system::simulated::reached;

/// The time between two rounds. It is shorter than the delay of a job that was given back.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// How often a job that is set aside is tried again, because an operator may have put a good file back.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The longest wait for the leader to bury jobs. The next round asks again.
const BURY_TIMEOUT: Duration = Duration::from_secs(3);

/// The most jobs that are set aside which are looked at in each [`ROUND_INTERVAL`], to find those that were deleted, kicked or repaired.
const REVIEWED_JOBS_MAX: usize = 1000;

/// The most jobs in one round beside the new ones, for which clients wait.
const ROUND_JOBS_MAX: usize = 64;

/// The most jobs that one round names in the log.
const LOGGED_JOBS_MAX: usize = 20;

/// One pass over some of the unreadable jobs.
struct Round<'a> {
    cluster: &'a Arc<Cluster>,
    damage: &'a Damage,
    /// Whether the jobs that are set aside are tried too.
    is_retry: bool,
    /// The links to the members that were asked; `None` after a failure.
    links: BTreeMap<u64, Option<RepairLink>>,
    /// The lost jobs that are not buried yet.
    lost: Vec<u64>,
    /// The number of new jobs so far.
    new_jobs: usize,
}

/// The lost jobs on their way to the leader.
#[derive(Default)]
struct Burials {
    ids: Mutex<BTreeSet<u64>>,
    added: Notify,
}

/// Runs until cancelled.
pub(super) async fn keep_readable(cluster: &Arc<Cluster>, damage: &Damage) {
    let burials = Burials::default();
    // Concurrently, because a bury can wait behind a reserve that waits for the next round.
    tokio::join!(keep_settling(cluster, damage, &burials), keep_burying(cluster, &burials));
}

async fn keep_burying(cluster: &Arc<Cluster>, burials: &Burials) {
    loop {
        let ids = take_first(&mut burials.ids.lock(), PAGE_MAX);
        if ids.is_empty() {
            burials.added.notified().await;
            continue;
        }
        let step =
            JobChangeRequest::new(JobSelection { ids, ..JobSelection::default() }, JobChange::Bury);
        let request = Request::ChangeJobs(step);
        drop(timeout(BURY_TIMEOUT, cluster.ask_leader_patiently(&request, true)).await);
    }
}

async fn keep_settling(cluster: &Arc<Cluster>, damage: &Damage, burials: &Burials) {
    let jobs = &damage.unreadable;
    let (mut review_at, mut retry_at) = (Duration::ZERO, Duration::ZERO);
    // The last job that was reviewed, and whether the present pass over all of them tries their bodies again.
    let (mut reviewed, mut is_retry) = (JobId(0), true);
    // The jobs for the next rounds, and those for the next review.
    let (mut waiting, mut unsettled) = (BTreeSet::new(), BTreeSet::new());
    loop {
        // Until then, a job may be missing only because the log is not replayed.
        cluster.replica.opened().await;
        let is_new = |job: &JobId| jobs.standing(*job) == Some(Standing::New);
        let (mut chosen, others): (Vec<JobId>, Vec<JobId>) =
            jobs.take_urgent().into_iter().partition(is_new);
        let now = since_boot();
        let is_review = now >= review_at && waiting.is_empty();
        waiting.extend(others);
        if is_review {
            review_at = now + ROUND_INTERVAL;
            if reviewed == JobId(0) {
                is_retry = now >= retry_at;
                retry_at = if is_retry { now + RETRY_INTERVAL } else { retry_at };
            }
            let slice = jobs.after(reviewed, REVIEWED_JOBS_MAX);
            reviewed = slice.get(REVIEWED_JOBS_MAX - 1).copied().unwrap_or(JobId(0));
            waiting.extend(slice.into_iter().chain(std::mem::take(&mut unsettled)));
        }
        chosen.extend(take_first(&mut waiting, ROUND_JOBS_MAX));
        let round = Round {
            cluster,
            damage,
            is_retry,
            links: BTreeMap::new(),
            lost: Vec::new(),
            new_jobs: 0,
        };
        let lost = round.run(&chosen).await;
        unsettled.extend(lost.iter().copied().map(JobId));
        unsettled.extend(chosen.iter().filter(|it| jobs.standing(**it) == Some(Standing::Wanted)));
        burials.ids.lock().extend(lost);
        burials.added.notify_one();
        // The whole list is written, so that is not done for each job that a worker finds.
        if is_review || jobs.is_empty() {
            cluster.store.save_unreadable().await;
        }
        if !waiting.is_empty() {
            tokio::task::yield_now().await;
            continue;
        }
        jobs.set_rechecked();
        match jobs.is_empty() {
            true => jobs.added().await,
            false => drop(timeout(review_at.saturating_sub(since_boot()), jobs.added()).await),
        }
    }
}

fn take_first<T: Ord>(set: &mut BTreeSet<T>, count: usize) -> Vec<T> {
    std::iter::from_fn(|| set.pop_first()).take(count).collect()
}

impl Round<'_> {
    /// Returns the jobs that have to be buried.
    async fn run(mut self, chosen: &[JobId]) -> Vec<u64> {
        let unreadable = &self.damage.unreadable;
        let mut set_aside = 0;
        for (number, &job) in chosen.iter().enumerate() {
            if number % ROUND_JOBS_MAX == 0 {
                self.cluster.store.state.repair_turn().await;
            }
            let Some(before) = unreadable.standing(job) else { continue };
            self.new_jobs += usize::from(before == Standing::New);
            let after = self.settle(job, before).await;
            unreadable.set(job, after);
            if after == Some(Standing::Lost) && before != Standing::Lost {
                reached("job set aside");
                set_aside += 1;
                if set_aside <= LOGGED_JOBS_MAX {
                    tracing::error!(target: "beanpole", "no member can read job {}: setting it aside. See docs/operate/damage.md", job.0);
                }
            }
        }
        if let more @ 1.. = set_aside.saturating_sub(LOGGED_JOBS_MAX) {
            tracing::error!(target: "beanpole", "no member can read {more} more jobs: setting them aside");
        }
        self.lost
    }

    /// Returns what has become of a job; `None` if nothing remains to be done or told.
    async fn settle(&mut self, id: JobId, before: Standing) -> Option<Standing> {
        let cluster = self.cluster;
        let (place, is_buried) = cluster.replica.with_state(|state| {
            let job = state.queue.find_job(id)?;
            let stats = state.queue.stats_of_job(id, &job, state.queue.now());
            Some((cluster.store.body_place(&job), stats.state == JobStateName::Buried))
        })?;
        let is_set_aside = is_buried && before.is_set_aside();
        if is_set_aside && !self.is_retry {
            return Some(before);
        }
        let missing = match place {
            Some(place) => self.mend(id, &place, before).await.err(),
            None => None,
        };
        match missing {
            // It may have been delayed or buried before, so only an operator knows whether it should run now.
            None => is_set_aside.then_some(Standing::Found),
            Some(Standing::Lost) if !is_buried => {
                self.lost.push(id.0);
                missing
            }
            Some(_) if is_set_aside => Some(Standing::Lost),
            Some(_) => missing,
        }
    }

    /// Makes a body readable. The error is `Wanted` or `Lost`.
    async fn mend(
        &mut self,
        job: JobId,
        place: &BodyPlace,
        before: Standing,
    ) -> Result<(), Standing> {
        let Err(error) = place.verify().await else { return Ok(()) };
        if before == Standing::New && self.new_jobs <= LOGGED_JOBS_MAX {
            tracing::error!(target: "beanpole", "job {} is unreadable: {}", job.0, Chain(&error));
        }
        // A lack of descriptors passes, and the files of a copy must not change.
        if !error.is_loss() || self.damage.is_displaced() {
            return Err(Standing::Wanted);
        }
        let fetched = self.fetch(job, place).await;
        if fetched.is_err() && before == Standing::New {
            place.suspect();
        }
        match place.restore(fetched?, error).await {
            Ok(()) => {
                reached("body mended");
                tracing::warn!(target: "beanpole", "job {} was repaired with another member's copy", job.0);
                Ok(())
            }
            Err(error) if before == Standing::New => {
                tracing::error!(target: "beanpole", "cannot repair job {}: {}", job.0, Chain(&error));
                Err(Standing::Wanted)
            }
            Err(_) => Err(Standing::Wanted),
        }
    }

    /// The body is `Lost` only if every other member has answered.
    async fn fetch(&mut self, job: JobId, place: &BodyPlace) -> Result<Bytes, Standing> {
        let (cluster, mut missing) = (self.cluster, Standing::Lost);
        let mut peers = cluster.others();
        // Clients wait, and the dial of a member that is away takes seconds.
        let status = |id| cluster.replica.status_of(id);
        peers.sort_by_key(|(id, _)| !status(*id).is_some_and(|it| it.is_heard && !it.is_over));
        for (member, address) in peers {
            let link = match self.links.remove(&member) {
                Some(link) => link,
                None => RepairLink::open(&cluster.identity, member, &address).await.ok(),
            };
            let slot = self.links.entry(member).or_insert(link);
            let answer = match slot {
                Some(link) => ask(link, job, place, cluster.replica.applied_index()).await.ok(),
                None => None,
            };
            match answer {
                Some(Some(body)) => return Ok(body),
                Some(None) => {}
                None => (*slot, missing) = (None, Standing::Wanted),
            }
        }
        Err(missing)
    }
}

/// `None` if that member lacks the body.
async fn ask(
    link: &mut RepairLink,
    JobId(job): JobId,
    place: &BodyPlace,
    index_min: u64,
) -> Result<Option<Bytes>, CopyError> {
    let mut body = BytesMut::with_capacity(place.length());
    while body.len() < place.length() {
        let offset = body.len() as u64;
        match link.ask(RepairRequest::Body { job, offset, index_min }).await? {
            RepairAnswer::Piece(piece) if !piece.is_empty() => body.extend_from_slice(&piece),
            _ => return Ok(None),
        }
    }
    Ok(place.fits(&body).then(|| body.freeze()))
}
