//! What the advice has to remember: the backups, the last key rotation, what came before this cluster, and what an
//! operator has dismissed.
//!
//! The notes are not in the log, because they must work in the day after an upgrade, when the log can take no new
//! records. Members merge them instead, in any order. A lost note only brings advice back.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use beanpole_protocol::admin::{AdviceKind, Setup, SetupNotes};
use beanpole_system::disk::{Disk, replace_file};
use beanpole_system::task;

/// The CA at the time of the last backup. The key of a dismissal is the kind of its advice.
pub(super) const BACKED_UP: &str = "backed-up";
/// The Unix time at which the daily backups began, or may have begun.
pub(super) const BACKUPS_BEGAN: &str = "backups-began";
/// The number of members that had been removed when the last rotation began.
pub(super) const ROTATED: &str = "rotated";
/// An agent knew another cluster at these addresses. The value is empty while that is dismissed.
pub(super) const REPLACED: &str = "replaced";

const FILE_BYTES_MAX: usize = 8192;
const VALUE_BYTES_MAX: usize = 64;

pub(super) struct Notes {
    place: Option<(Arc<dyn Disk>, PathBuf)>,
    cluster: String,
    notes: Mutex<SetupNotes>,
    saving: tokio::sync::Mutex<()>,
}

impl Notes {
    pub(super) fn read(disk: Arc<dyn Disk>, dir: Option<PathBuf>, cluster: String) -> Self {
        let mut bytes = [0; FILE_BYTES_MAX];
        let length = dir.as_ref().and_then(|it| {
            disk.open(&it.join(Setup::NOTES_FILE)).ok()?.read_at(&mut bytes, 0).ok()
        });
        let text = String::from_utf8_lossy(&bytes[..length.unwrap_or(0)]);
        let note = |line: &str| {
            let (key, (version, value)) =
                line.split_once(' ').and_then(|it| Some((it.0, it.1.split_once(' ')?)))?;
            Some((key.to_owned(), (version.parse().ok()?, value.to_owned())))
        };
        let notes =
            text.strip_prefix(&cluster).unwrap_or_default().lines().filter_map(note).collect();
        Self {
            place: dir.map(|dir| (disk, dir)),
            cluster,
            notes: Mutex::new(notes),
            saving: Default::default(),
        }
    }

    pub(super) fn all(&self) -> SetupNotes {
        self.notes.lock().clone()
    }

    pub(super) fn get(&self, key: &str) -> Option<String> {
        self.notes.lock().get(key).map(|(_, value)| value.clone())
    }

    /// Whether there is such a note, and it is not empty.
    pub(super) fn has(&self, key: &str) -> bool {
        self.get(key).is_some_and(|it| !it.is_empty())
    }

    /// `now_ms` makes it win over an earlier note that has not arrived yet.
    pub(super) async fn set(&self, key: &str, value: String, now_ms: u64) {
        let version = self.notes.lock().get(key).map_or(0, |it| it.0.saturating_add(1)).max(now_ms);
        self.merge([(key.to_owned(), (version, value))].into()).await;
    }

    pub(super) async fn merge(&self, mut others: SetupNotes) {
        {
            let mut own = self.notes.lock();
            let is_known = |key: &str| {
                AdviceKind::NAMES.contains(&key)
                    || [BACKED_UP, BACKUPS_BEGAN, ROTATED, REPLACED, Setup::WAS_REDUNDANT]
                        .contains(&key)
            };
            others.retain(|key, note| {
                is_known(key) && note.1.len() <= VALUE_BYTES_MAX && own.get(key) < Some(note)
            });
            own.extend(others.clone());
        }
        let Some((disk, dir)) = self.place.clone().filter(|_| !others.is_empty()) else { return };
        let _alone = self.saving.lock().await;
        let text = Setup::notes_text(&self.cluster, &self.all());
        if let Ok(Err(error)) =
            task::blocking(move || replace_file(&*disk, &dir, Setup::NOTES_FILE, text.as_bytes()))
                .await
        {
            tracing::warn!(%error, "cannot save which advice is resolved or dismissed");
        }
    }
}
