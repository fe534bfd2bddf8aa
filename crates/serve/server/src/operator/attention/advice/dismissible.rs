//! The problems that only an operator can tell from an intention. Most end when their advice is dismissed.

use super::rules::{backup_advice, no_workers_advice, overdue_advice, redundancy_advice};
use crate::operator::notes::REPLACED;
use crate::operator::state::Operator;
use beanpole_protocol::admin::{Problem, ProblemKind, Reply, Setup};

/// The value of the note [`REPLACED`], unless it is dismissed.
const REPORTED: &str = "yes";

impl Operator {
    /// An operator who has ended the daily backups on purpose says so by dismissing the advice.
    pub(in crate::operator) fn stopped_backup_problem(&self) -> Option<Problem> {
        self.backup_series().filter(|it| it.has_stopped(self.wall_seconds()))?;
        backup_advice(&self.backup()).filter(|it| self.is_shown(it))?;
        let text = "the daily backups have stopped: the last one is over 25 hours old";
        let fix = "run your usual `backup` command now, and repair its schedule. If you no longer want daily backups, \
                   run `beanpole cluster dismiss backup`";
        Some(ProblemKind::BackupStopped.found(text.to_owned(), fix))
    }

    /// It names no tube, because not every reader of the list may see that.
    pub(in crate::operator) fn hung_job_problem(&self) -> Option<Problem> {
        let id = self.survey.lock().blocking_job?;
        overdue_advice().filter(|it| self.is_shown(it))?;
        let text = format!(
            "job {id} seems to hang, and `max_reserved` keeps other jobs waiting behind it"
        );
        let fix = format!(
            "find its worker with `beanpole tube job {id}`, and restart it. If you cannot, take the job from it with \
             `beanpole tube release --id {id}`. If your jobs are meant to run so long, run `beanpole cluster dismiss overdue`"
        );
        Some(ProblemKind::HungJob.found(text, &fix))
    }

    pub(in crate::operator) fn stall_problem(&self) -> Option<Problem> {
        let is_stalled = self.survey.lock().is_stalled;
        let advice = no_workers_advice().filter(|it| is_stalled && self.is_shown(it))?;
        let text = "jobs are waiting in a tube, and no worker has run any job for 10 minutes";
        let fix = format!(
            "{}. If your workers run only at times, run `beanpole cluster dismiss no-workers`",
            advice.shown.fix
        );
        Some(ProblemKind::Stalled.found(text.to_owned(), &fix))
    }

    pub(in crate::operator) fn lost_redundancy_problem(&self) -> Option<Problem> {
        let voters = self.notes.has(Setup::WAS_REDUNDANT).then(|| self.member.voters().len())?;
        let advice = redundancy_advice(voters, self.setup).filter(|it| self.is_shown(it))?;
        let text = format!("since a recovery or restore, {}", advice.shown.text);
        let fix = format!(
            "{}. If you no longer want them, run `beanpole cluster dismiss no-redundancy`",
            advice.shown.fix
        );
        Some(ProblemKind::RedundancyLost.found(text, &fix))
    }

    /// After this, only an operator can make the cluster smaller.
    pub(in crate::operator) async fn note_regained_redundancy(&self) {
        if self.notes.has(Setup::WAS_REDUNDANT)
            && self.member.voters().len() >= Setup::REDUNDANT_VOTERS_MIN
        {
            self.note(Setup::WAS_REDUNDANT, String::new()).await;
        }
    }

    pub(in crate::operator) fn replaced_queue_problem(&self) -> Option<Problem> {
        let text = "the queue was replaced: an agent knew another cluster at these addresses, whose jobs are not in this one";
        let fix = "put back the old data directories of all peers, or restore a backup: see \"All disks\" in \
                   docs/operate/recovery.md. To go on without those jobs, run `beanpole cluster dismiss queue-replaced`";
        self.notes.has(REPLACED).then(|| ProblemKind::QueueReplaced.found(text.to_owned(), fix))
    }

    /// The note has the lowest version, so that an agent which reports late does not end a dismissal.
    pub(in crate::operator) async fn note_replaced_queue(&self) {
        if self.notes.get(REPLACED).is_none() {
            self.notes.merge([(REPLACED.to_owned(), (0, REPORTED.to_owned()))].into()).await;
            self.share_notes().await;
        }
    }

    pub(super) async fn dismiss_replaced_queue(&self, is_undone: bool) -> Reply {
        let is_reported = self.notes.get(REPLACED).is_some();
        let (value, result) = match is_undone {
            _ if !is_reported => (None, "does not apply now, so nothing was dismissed"),
            true => (Some(REPORTED), "is no longer dismissed"),
            false => (Some(""), "is dismissed"),
        };
        if let Some(value) = value {
            self.note(REPLACED, value.to_owned()).await;
        }
        Reply::Done { text: format!("the problem queue-replaced {result}") }
    }
}
