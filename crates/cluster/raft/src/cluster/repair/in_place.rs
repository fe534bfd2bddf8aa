//! Ends the damage of run files in which only bodies are damaged, without a download or a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::sleep;

use super::fetch::RETRY_PAUSE;
use crate::cluster::Cluster;
use beanpole_datadir::repair::Standing;
use beanpole_datadir::{Damage, DataFile, Remedy};
use beanpole_system::clock::since_boot;

/// How long unreadable bodies may wait for other members, and new files for the disk, before the whole copy is tried too.
const BODIES_PATIENCE: Duration = Duration::from_secs(20);
const REWRITE_PATIENCE: Duration = Duration::from_mins(2);

/// What a damaged file needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Other members are being asked for its bodies.
    Wait,
    /// No more can be mended, so its jobs move to new files.
    Rewrite,
    /// Only a copy, or the log, has what it lacks.
    GiveUp,
}

/// Runs until cancelled. Calls `give_up` whenever it finds that this may not suffice.
pub(super) async fn run(cluster: &Cluster, damage: &Damage, remedy: Remedy, give_up: impl Fn()) {
    let (store, began) = (&cluster.store, since_boot());
    let (mut searched, mut abandoned) = (BTreeMap::new(), BTreeSet::new());
    loop {
        let (needed, damaged) = (store.run_files(), damage.damaged());
        // A file that is damaged again later has other unreadable bodies.
        searched.retain(|file, _| damaged.contains_key(file));
        let files: Vec<DataFile> = damaged.into_keys().filter(|it| needed.contains(it)).collect();
        for file in files {
            let jobs = match searched.remove(&file) {
                Some(jobs) => jobs,
                None => store.list_unreadable(file, !cluster.others().is_empty()).await,
            };
            let unreadable = damage.unreadable.all();
            let standings: Option<Vec<Standing>> = searched
                .entry(file)
                .or_insert(jobs)
                .as_ref()
                .map(|jobs| jobs.iter().filter_map(|it| unreadable.get(it).copied()).collect());
            let step = Step::of(standings.as_deref(), remedy);
            // The bodies that were mended may have been all of its damage.
            if step == Step::Rewrite && (abandoned.contains(&file) || !damage.recheck(file).await) {
                abandoned.insert(file);
                store.abandon(file);
            }
            if since_boot().saturating_sub(began) >= step.patience() {
                give_up();
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

impl Step {
    /// `jobs` are those of the file that are still unreadable; `None` if more than bodies is damaged.
    fn of(jobs: Option<&[Standing]>, remedy: Remedy) -> Self {
        let Some(jobs) = jobs else { return Self::GiveUp };
        if jobs.iter().any(|it| matches!(it, Standing::New | Standing::Wanted)) {
            return Self::Wait;
        }
        // A checkpoint of the new files would purge the log that still has the body.
        match remedy == Remedy::Replay && jobs.contains(&Standing::Lost) {
            true => Self::GiveUp,
            false => Self::Rewrite,
        }
    }

    fn patience(self) -> Duration {
        match self {
            Self::Wait => BODIES_PATIENCE,
            Self::Rewrite => REWRITE_PATIENCE,
            Self::GiveUp => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_rewritten_only_when_nobody_has_what_it_lacks() {
        use Standing::{Found, Lost, New, Wanted};
        use Step::{GiveUp, Rewrite, Wait};
        let cases: [(Option<&[Standing]>, _); 6] = [
            (None, [GiveUp, GiveUp]),
            (Some(&[]), [Rewrite, Rewrite]),
            (Some(&[Found]), [Rewrite, Rewrite]),
            (Some(&[Lost]), [Rewrite, GiveUp]),
            (Some(&[Lost, New]), [Wait, Wait]),
            (Some(&[Wanted, Lost]), [Wait, Wait]),
        ];
        for (jobs, expected) in cases {
            let steps = [Remedy::Copy, Remedy::Replay].map(|remedy| Step::of(jobs, remedy));
            assert_eq!(steps, expected, "{jobs:?}");
        }
    }
}
