//! Makes a data directory whose queue begins with given records, for an import.
//!
//! The records become the first checkpoint as they come, so memory does not grow with the queue. The
//! first start evicts the jobs for which there is no memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel, sync_channel};
use std::time::Duration;

use beanpole_queue::{Level, Record};
use beanpole_system::clock::Clock;
use beanpole_system::disk::Disk;
use beanpole_system::random;
use beanpole_system::worker::receive;
use beanpole_wal::Owner;
use beanpole_wal::background::{Background, BackgroundHandle, BackgroundOptions, Pace};
use beanpole_wal::checkpoint::{CheckpointHead, CheckpointInfo, CheckpointWriter, Checkpoints};
use beanpole_wal::error::{Fault, Part, StorageError};
use beanpole_wal::founding::Founding;
use beanpole_wal::wal::{EntryId, Wal, WalOptions};
use bytes::Bytes;

use crate::checkpoint::restore::CheckpointRecord;
use crate::codec::{self, Membership, SnapshotMeta};
use crate::error::OpenError;
use crate::open::FIRST_MEMBER;

/// The entry that the first checkpoint stands for. There is none like it in any log.
const FIRST_ENTRY: EntryId = EntryId { term: 1, member: FIRST_MEMBER, index: 1 };

/// The free space that the first start needs for its log and its next checkpoints, beside that for the run files, bytes.
const WORKING_BYTES: u64 = 32 << 20;

/// How much more space a job may take in a run file than in a checkpoint, bytes: its place, its body's, and its id's.
const RUN_OVERHEAD_BYTES: u64 = 64;

/// The id of a new cluster, and its first member.
pub fn first_member() -> Owner {
    let cluster = u128::from(random::number()) << 64 | u128::from(random::number());
    Owner { cluster, member: FIRST_MEMBER }
}

/// Completes the data directory of a new server, whose queue begins with `records`. `note` is that of its
/// log. Blocks.
///
/// # Errors
///
/// An error of the disk, that of a record, or too little space to finish the jobs. Nothing is left in the directory then.
pub fn found<E: From<OpenError>>(
    mut founding: Founding,
    clock: &Arc<dyn Clock>,
    note: Bytes,
    records: impl Iterator<Item = Result<Record, E>>,
) -> Result<(), E> {
    let owner = first_member();
    let (disk, dir) = (founding.disk(), founding.path().to_owned());
    let clock = Arc::clone(clock);
    let now = Arc::new(move || Duration::from_nanos(clock.boot_nanos()));
    let options = BackgroundOptions::new(Arc::clone(&now) as _);
    let background = Background::start(options).map_err(OpenError::Thread)?;
    background.handle().set_pace(Pace::Hurried);
    let checkpoints =
        Checkpoints::open(Arc::clone(&disk), &dir.join("checkpoints"), background.handle());
    let (mut level, mut has_rules) = (Level::FIRST, false);
    let records = records.inspect(|record| match record {
        Ok(Record::Level(recorded)) => level = *recorded,
        Ok(Record::Rules(..)) => has_rules = true,
        _ => {}
    });
    let written = write_checkpoint(&checkpoints.map_err(OpenError::from)?, owner.cluster, records)?;
    if has_rules && level < Level::INHERITED_RULES {
        founding.mark_old_rules();
    }
    require_space(&*disk, &dir, &written).map_err(OpenError::from)?;
    let lock = Some(founding.lock());
    let options = WalOptions { may_create: true, lock, ..WalOptions::new(owner, now) };
    begin_log(disk, &dir, options, background.handle(), note).map_err(OpenError::from)?;
    drop(background);
    Ok(founding.finish(owner).map_err(OpenError::from)?)
}

fn write_checkpoint<E: From<OpenError>>(
    checkpoints: &Checkpoints,
    cluster: u128,
    records: impl Iterator<Item = Result<Record, E>>,
) -> Result<CheckpointInfo, E> {
    let membership = Membership {
        at: Some(FIRST_ENTRY),
        voters: vec![BTreeSet::from([FIRST_MEMBER])],
        addresses: BTreeMap::from([(FIRST_MEMBER, String::new())]),
    };
    let meta = codec::bytes(&SnapshotMeta { applied: FIRST_ENTRY, membership }).into();
    let head = CheckpointHead { cluster, applied_index: FIRST_ENTRY.index, meta };
    // If a signal waits already, another one adds nothing.
    let (room, has_room) = sync_channel(1);
    let mut writer = checkpoints.begin(head, Arc::new(move || _ = room.try_send(())));
    let mut bytes = Vec::new();
    for record in records {
        bytes.clear();
        codec::append(&CheckpointRecord::Queue(record?), &mut bytes);
        push(&mut writer, &bytes, &has_room);
    }
    let (made, is_made) = channel();
    writer.finish(Box::new(move |result| drop(made.send(result))));
    let result = receive(&is_made).expect("a checkpoint that is not finished is told of too");
    Ok(result.map_err(OpenError::from)?)
}

/// The first start may have any memory budget, so it may write all jobs to run files before it can remove the checkpoint.
/// An allocation would prove no more, because those files need its space.
fn require_space(
    disk: &dyn Disk,
    dir: &Path,
    written: &CheckpointInfo,
) -> Result<(), StorageError> {
    let spare_bytes = written.file_bytes + written.records * RUN_OVERHEAD_BYTES + WORKING_BYTES;
    match disk.free_bytes(dir) {
        Ok(free) if free < spare_bytes => Err(Part::Directory
            .fault(dir, Fault::Full { needed_bytes: written.file_bytes + spare_bytes })),
        _ => Ok(()),
    }
}

fn push(writer: &mut CheckpointWriter, record: &[u8], has_room: &Receiver<()>) {
    while writer.try_push(record).is_err() {
        receive(has_room).expect("the writer keeps the sender");
    }
}

/// Makes a log that continues after the checkpoint.
fn begin_log(
    disk: Arc<dyn Disk>,
    dir: &Path,
    options: WalOptions,
    background: BackgroundHandle,
    note: Bytes,
) -> Result<(), StorageError> {
    let dir = dir.join("wal");
    let (done, ended) = channel();
    let failed = done.clone();
    let fatal = Arc::new(move |error| drop(failed.send(Err(error))));
    let (wal, _) = Wal::open(disk, &dir, options, background, fatal)?;
    wal.purge(FIRST_ENTRY);
    wal.note(note);
    wal.sync(Box::new(move || drop(done.send(Ok(())))));
    receive(&ended).unwrap_or_else(|_| Err(Part::Log.fault(dir, Fault::NoWriter)))
}
