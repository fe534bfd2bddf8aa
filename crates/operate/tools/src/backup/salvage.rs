//! Makes a new data directory from one that a start refuses, or from that of a member whose cluster is lost. Changes
//! nothing in the old one.

use std::path::Path;
use std::sync::Arc;

use super::error::BackupError;
use super::later_access::{LaterAccess, Origin, cas_in};
use super::report::{report, wall_time_ms};
use super::restore::{Kept, write_queue};
use super::restored::{Outcome, Restored};
use beanpole_admin::table::utc;
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::{OpenError, Salvage, Salvaged, codec};
use beanpole_raft::batch;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Memory};
use beanpole_wal::founding::Founding;
use beanpole_wal::identity;

/// A leader that loses its majority may go on for this long before it notices, milliseconds. What other members acknowledge
/// meanwhile does not come to the followers that still hear it.
pub(super) const DEPOSED_MAX_MS: u64 = 10_000;

/// Makes the data directory `to` from the jobs in a damaged one that can be read. First tells `say` what is damaged,
/// what is missing, and what may return. Of the log entries from `until` on, only the puts are kept.
///
/// # Errors
///
/// [`BackupError`]. The new directory is as before.
pub fn recover_damaged(
    from: &Path,
    to: &Path,
    until: Option<u64>,
    say: &dyn Fn(&str),
) -> Result<Outcome, BackupError> {
    require_outside(from, to)?;
    let salvage = Salvage::survey(from, batch, until)?;
    if salvage.damage().is_empty() && until.is_none() {
        return Err(BackupError::NotDamaged(from.to_owned()));
    }
    let restored = make(salvage, (from, to), |salvage, salvaged, anchor| {
        say(&report(salvage, salvaged, anchor));
        Ok(())
    })?;
    let rest = format!(". Keep {} until you have verified the result.", from.display());
    Ok(restored.described(to, &rest, true))
}

/// Makes the data directory `to` from that of a member whose cluster is lost, if the operator has typed the word that
/// the error names. Tells `say` of damage.
pub(super) fn recover_member(
    from: &Path,
    to: &Path,
    typed: Option<&str>,
    say: &dyn Fn(&str),
) -> Result<Restored, BackupError> {
    let salvage = Salvage::survey(from, batch, None)?;
    // Nobody types it without having read what is printed with it.
    let word = confirmation(salvage.cluster());
    let mut complete_to_ms = 0;
    let made = make(salvage, (from, to), |salvage, salvaged, anchor| {
        if !salvage.damage().is_empty() {
            say(&report(salvage, salvaged, anchor));
        }
        let certain_to_ms = wall_time_ms(salvaged.certain_to.unwrap_or_default(), anchor);
        complete_to_ms = certain_to_ms.saturating_sub(DEPOSED_MAX_MS);
        if typed == Some(&word) {
            return Ok(());
        }
        // That time says nothing about which member is newer: damage to one old file sets it far back.
        say(&format!(
            "A recovery would keep {} jobs, and this member's log ends in term {} at entry {}. If the data of several members is left, \
             the newest has the highest term, and then the highest entry. Also compare any jobs that they report as missing.",
            salvaged.jobs(),
            salvaged.last_entry.term,
            salvaged.last_entry.index
        ));
        if salvaged.certain_to.is_none() {
            say(
                "The time below is early only because of the damage. Do not choose a member by it.",
            );
        }
        Err(BackupError::NotConfirmed { at: utc(complete_to_ms), word })
    })?;
    Ok(Restored { complete_to_ms, ..made })
}

/// The member addresses that a stopped member has last known. There are none if its directory cannot be read.
pub fn members_of(dir: &Path) -> Vec<String> {
    Salvage::member_addresses(dir, beanpole_raft::member_addresses).unwrap_or_default()
}

/// The word that confirms the loss of this cluster.
pub fn confirmation(cluster: u128) -> String {
    format!("lost-{:08x}", cluster >> 96)
}

pub(super) fn require_outside(from: &Path, to: &Path) -> Result<(), BackupError> {
    let [within, new] = [from, to].map(|path| std::path::absolute(path).unwrap_or(path.to_owned()));
    match new.starts_with(within) {
        true => Err(BackupError::Inside(to.to_owned())),
        false => Ok(()),
    }
}

/// Reads all jobs, and makes the data directory `to` unless `look` refuses.
fn make(
    salvage: Salvage,
    (from, to): (&Path, &Path),
    look: impl FnOnce(&Salvage, &Salvaged<'_>, &Anchor) -> Result<(), BackupError>,
) -> Result<Restored, BackupError> {
    let mut target = Founding::begin(Arc::new(RealDisk), to).map_err(OpenError::from)?;
    if matches!(identity::read(&RealDisk, from), Ok(Some(old)) if old.has_old_rules) {
        target.mark_old_rules();
    }
    // No server may start there before the run files are removed.
    let lock = target.lock();
    let made = write(&salvage, (from, target), look);
    // The threads of the survey end here, so that nothing is written afterwards.
    drop(salvage);
    // Jobs for which there was no memory. The new queue has them in its checkpoint.
    let runs = to.join("runs");
    let removed = RealDisk.remove_dir_all(&runs);
    drop(lock);
    let made = made?;
    removed.map_err(|source| BackupError::Io { action: "remove", path: runs, source })?;
    Ok(made)
}

fn write(
    salvage: &Salvage,
    (from, target): (&Path, Founding),
    look: impl FnOnce(&Salvage, &Salvaged<'_>, &Anchor) -> Result<(), BackupError>,
) -> Result<Restored, BackupError> {
    // The smallest budget, so that this works wherever the server did.
    let memory = Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true));
    let salvaged = salvage.read(target.path(), &memory)?;
    let clock = SystemClock::new(None);
    let noted = salvaged.note.as_ref().and_then(|note| codec::decode::<Anchor>("clock", note).ok());
    // Without a note, delays go on from now.
    let now = || Anchor {
        boot_id: 0,
        boot_nanos: 0,
        wall_nanos: clock.wall_nanos(),
        logical: salvaged.time(),
    };
    let anchor = noted.map_or_else(now, |anchor| Anchor { boot_id: 0, ..anchor });
    look(salvage, &salvaged, &anchor)?;
    let ca = cas_in(from).into_iter().next();
    // This also finds the revocations in the entries that `--until` excludes.
    let later =
        LaterAccess::read(from, &Origin { cluster: salvage.cluster(), time: salvaged.time(), ca });
    let access = write_queue(
        target,
        &anchor,
        salvaged.records()?,
        salvaged.jobs(),
        (Kept::Clients, &later),
    )?;
    Ok(Restored { jobs: salvaged.jobs(), left_out: Vec::new(), complete_to_ms: 0, access })
}
