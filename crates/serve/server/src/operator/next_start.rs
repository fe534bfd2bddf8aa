//! Checks that this server could start again: with the files of its settings, and with its data directory.
//!
//! One task makes all checks, so that requests cannot pile up threads on a disk that hangs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::options::SettingsCheck;
use beanpole_protocol::admin::{Problem, ProblemKind};
use beanpole_raft::Administration;
use beanpole_system::{offload, periodic};

const INTERVAL: Duration = Duration::from_secs(30);

/// The longest that a request waits for a check. After that, it gets the last result.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// A failed check is repeated after this pause, because an editor or a key rotation may have been writing the files.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct NextStart {
    settings: Option<Arc<dyn SettingsCheck>>,
    are_settings_invalid: AtomicBool,
    /// How many checks were requested, and how many of those requests are answered.
    requested: watch::Sender<u64>,
    answered: watch::Sender<u64>,
}

impl NextStart {
    pub(super) fn new(settings: Option<Arc<dyn SettingsCheck>>) -> Self {
        let (requested, answered) = (watch::Sender::new(0), watch::Sender::new(0));
        Self { settings, are_settings_invalid: false.into(), requested, answered }
    }

    /// Never completes.
    pub(super) async fn run(&self, member: &Administration) {
        let mut requests = self.requested.subscribe();
        // A process that has given up root may be unable to read files that are perfectly good.
        let mut has_passed = false;
        loop {
            let requested = *requests.borrow_and_update();
            let files = async {
                // The data directory has a timer of its own.
                if requested > *self.answered.borrow() {
                    member.examine_files().await;
                }
            };
            let (obstacle, ()) = tokio::join!(self.settings_obstacle(has_passed), files);
            has_passed |= obstacle.is_none();
            self.record(obstacle.filter(|_| has_passed));
            self.answered.send_replace(requested);
            tokio::select! {
                biased;
                _ = requests.changed() => {}
                () = periodic::next(INTERVAL) => {}
            }
        }
    }

    /// Waits for a check that begins after this call.
    pub(super) async fn check_now(&self) {
        self.requested.send_modify(|count| *count += 1);
        let (number, mut answered) = (*self.requested.borrow(), self.answered.subscribe());
        drop(timeout(WAIT_MAX, answered.wait_for(|count| *count >= number)).await);
    }

    /// The problem of the settings, unless one of the `known` ones names the file. The cause could quote a secret, so
    /// only the log has it.
    pub(super) fn problem(&self, member: u64, known: &[Problem]) -> Option<Problem> {
        let kinds = [ProblemKind::Reload.name(), ProblemKind::KeyFiles.name()];
        let is_known = known.iter().any(|it| kinds.contains(&it.kind.as_str()));
        (!is_known && self.are_settings_invalid.load(Ordering::Relaxed)).then(|| {
            let text = format!(
                "member {member} could not start again, because its configuration file or a file that its settings name has changed"
            );
            ProblemKind::Reload.found(text, "correct the file as its log says, before that member restarts")
        })
    }

    async fn settings_obstacle(&self, may_retry: bool) -> Option<String> {
        let settings = self.settings.as_ref()?;
        let check = || {
            let settings = Arc::clone(settings);
            offload::blocking(move || settings.obstacle())
        };
        let obstacle = check().await?;
        if !may_retry {
            return Some(obstacle);
        }
        sleep(RETRY_PAUSE).await;
        check().await
    }

    fn record(&self, obstacle: Option<String>) {
        let was_invalid = self.are_settings_invalid.swap(obstacle.is_some(), Ordering::Relaxed);
        if let Some(why) = obstacle.filter(|_| !was_invalid) {
            tracing::error!(target: "beanpole", "this server could not start again: {why}");
        }
    }
}
