//! What is in a log of beanstalkd.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::binlog::{Log, Span, State, Survey};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::STAGING_ITEMS_MAX;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::ImportError;
use crate::transfer::{self, Counts};
use beanpole_admin::table::{headed, span};

/// So many damaged places are printed. `--skip-damaged` keeps all of them.
const PLACES_MAX: usize = 20;

/// The jobs that are left, by tube.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) tubes: BTreeMap<TubeName, Tally>,
    /// Identifies these jobs and the order of the buried ones. A restart of beanstalkd does not change it.
    digest: u128,
    /// The id and the creation time of the first job and of the last.
    ends: Option<[[u64; 2]; 2]>,
    /// The same of the jobs with the lowest hashes. Two binlogs with many of the same jobs share some of them.
    drawn: BTreeMap<u128, [u64; 2]>,
}

/// The jobs of a tube.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    ready: u64,
    delayed: u64,
    buried: u64,
    /// When the oldest was put, since 1970, nanoseconds.
    oldest: Option<u64>,
}

impl Summary {
    /// Reads the log. Fails if a body has more than `job_size_max` bytes.
    pub(super) fn of(log: &Log, survey: &Survey, job_size_max: u64) -> Result<Self, ImportError> {
        let (mut summary, mut buried) = (Self::default(), Sha256::new());
        for job in log.jobs(survey, false) {
            let job = job?;
            if job.body_bytes > job_size_max {
                let (id, bytes) = (job.facts.id, job.body_bytes);
                return Err(ImportError::TooLarge { id, bytes, most: job_size_max });
            }
            if job.facts.state == State::Buried {
                buried.update(job.facts.id.to_le_bytes());
            }
            let identity = [job.facts.id, job.facts.created];
            let hash = start_of(&Sha256::digest(identity.map(u64::to_le_bytes).as_flattened()));
            // A sum does not depend on where the records are.
            summary.digest = summary.digest.wrapping_add(hash);
            let [first, last] = summary.ends.unwrap_or([identity; 2]);
            summary.ends = Some([first.min(identity), last.max(identity)]);
            summary.drawn.insert(hash, identity);
            if summary.drawn.len() > STAGING_ITEMS_MAX {
                summary.drawn.pop_last();
            }
            let tally = summary.tubes.entry(job.tube).or_default();
            *match job.facts.state {
                State::Ready | State::Deleted => &mut tally.ready,
                State::Delayed => &mut tally.delayed,
                State::Buried => &mut tally.buried,
            } += 1;
            let created = job.facts.created;
            tally.oldest = Some(tally.oldest.map_or(created, |oldest| oldest.min(created)));
        }
        summary.digest = summary.digest.wrapping_add(start_of(&buried.finalize()));
        Ok(summary)
    }

    /// The name under which a target remembers the import of these jobs.
    pub(super) fn transfer_name(&self) -> String {
        format!("import-{:032x}", self.digest)
    }

    /// The sample by which a target recognizes a later state of this binlog.
    pub(super) fn sample(&self) -> Vec<u64> {
        self.ends
            .iter()
            .flatten()
            .chain(self.drawn.values())
            .flatten()
            .copied()
            .take(STAGING_ITEMS_MAX)
            .collect()
    }

    pub(super) fn counts(&self) -> Counts {
        let lines = self.tubes.iter().flat_map(|(tube, tally)| {
            let states = transfer::State::ALL.map(|state| (tube.clone(), state));
            states.into_iter().zip([tally.ready, tally.buried, tally.delayed])
        });
        lines.filter(|(_, jobs)| *jobs > 0).collect()
    }

    /// For scripts. `imported` is the number of jobs that this run has imported.
    pub(super) fn json(&self, survey: &Survey, imported: Option<u64>) -> serde_json::Value {
        let tube = |(name, Tally { ready, delayed, buried, .. }): (&TubeName, &Tally)| json!({"name": name.as_str(), "ready": ready, "delayed": delayed, "buried": buried});
        json!({
            "jobs": survey.jobs(),
            "tubes": self.tubes.iter().map(tube).collect::<Vec<_>>(),
            "truncated": survey.torn.len(),
            "damaged": survey.damage.len(),
            "imported": imported.unwrap_or(0),
            "is_dry_run": imported.is_none(),
        })
    }

    /// For people. `now` is the time since 1970, nanoseconds.
    pub(super) fn text(&self, log: &Log, survey: &Survey, now: u64) -> String {
        let headings = ["TUBE", "READY", "DELAYED", "BURIED", "OLDEST"];
        let row = |(name, tally): (&TubeName, &Tally)| {
            let age = now.saturating_sub(tally.oldest.unwrap_or(now)) / 1_000_000_000;
            let [ready, delayed, buried] =
                [tally.ready, tally.delayed, tally.buried].map(|count| count.to_string());
            [name.to_string(), ready, delayed, buried, span(age).replace(' ', "")]
        };
        let mut text = format!(
            "binlog files {}, bytes {}, records {}\n{}\njobs {}, tubes {}, next id {}\n",
            log.file_count(),
            log.bytes(),
            survey.records,
            headed(headings, self.tubes.iter().map(row)),
            survey.jobs(),
            self.tubes.len(),
            survey.greatest_id + 1
        );
        add_places(&mut text, "truncated, which is normal after a crash", &survey.torn);
        add_places(&mut text, "DAMAGED", &survey.damage);
        text
    }
}

fn start_of(hash: &[u8]) -> u128 {
    u128::from_le_bytes(*hash.first_chunk().expect("a hash is longer than its start"))
}

fn add_places(text: &mut String, what: &str, spans: &[Span]) {
    // Writing to a string cannot fail.
    for span in spans.iter().take(PLACES_MAX) {
        let _ = writeln!(text, "{what}: {span}");
    }
    if let Some(more) = spans.len().checked_sub(PLACES_MAX).filter(|more| *more > 0) {
        let _ = writeln!(text, "{what}: {more} more places");
    }
}
