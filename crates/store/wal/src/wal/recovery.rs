//! Recovers the log at a start, and makes it durable.
//!
//! A failed sync of the previous process may have left bytes in the page cache that can be read,
//! but are not on the disk. So the last segment is not continued: its valid records are copied into
//! a new segment, which is synced before the log is used. If the disk is full, the records that
//! may not be durable are written again in place. An incomplete write at the end, the *torn tail*, stays unchanged until
//! the copy is complete.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Recovered;
use super::files::{SegmentFile, Survey};
use super::hard::{self, Hard, Manifest};
use super::index::{Event, Written};
use super::queue::Op;
use super::reader::{Scanner, lost_record};
use super::record::{Frame, HEADER_BYTES};
use super::replay::Replay;
use super::segment::{HEAD_BYTES, Head, OpenSegment, Segment};
use super::shared::{Shared, Spare};
use super::tail::Tail;
use super::types::next_after;
use super::writer::{REST_PART, SEAL_BYTES, Writer};
use crate::background::{PIECE_BYTES_MAX, write_zeros};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::btrfs;
use beanpole_system::disk::DiskFile;

/// The most that is saved of a torn tail.
const TORN_BYTES_MAX: u64 = 1 << 20;

/// Reads the log, makes it durable, and returns a writer that continues it.
pub(super) fn recover(shared: &Arc<Shared>) -> Result<(Writer, Recovered), StorageError> {
    shared.disk.create_dir(&shared.dir).context(Part::Log, "create", &shared.dir)?;
    btrfs::mark_if_plain(&*shared.disk, &shared.dir);
    let mut survey = Survey::take(shared)?;
    let mut hard = open_hard(shared, &survey)?;
    let mut chain = survey.chain(hard.state(), shared)?;
    let mut replay = replay(&survey, &chain, &hard)?;
    fill_index(shared, &survey, &chain, &mut replay.tail)?;
    // The log is valid. Nothing was changed before this line.
    survey.take_spares(shared)?;
    survey.remove_unbegun(shared, chain.last().copied().unwrap_or(0))?;
    let next_number = survey.next_number;
    let old = chain.pop();
    let copy = Copy { shared, number: next_number, old: old.and_then(|old| survey.source(old)) };
    copy.keep_torn_tail(&replay);
    let (segment, last_crc) = retry_with_more_space(shared, || copy.make(&replay))?;
    replay.tail.chain = last_crc;
    add_to_index(shared, &segment.listed, old);
    chain.push(segment.number);
    let (first, durable_sequence) = (chain[0], replay.tail.sequence - 1);
    let state =
        Manifest { first, active: segment.number, durable_sequence, purged: replay.tail.purged };
    retry_with_more_space(shared, || hard.write(state))?;
    let hard_path = shared.dir.join(hard::NAME);
    if shared.is_outmoded(&hard_path) {
        let recreated = shared.own_hard.recreate(&mut hard, &*shared.disk, &shared.dir);
        recreated.context(Part::Log, "create", &hard_path)?;
    }
    survey.recycle_others(shared, &chain)?;
    if let Some(vote) = replay.tail.vote.clone().filter(|_| !replay.is_vote_repeated) {
        // The first write of the last segment was torn, and a purge may remove the older ones.
        shared.queue.push(Op::Vote { vote, done: Some(Box::new(|| {})) });
    }
    if let Some(upto) = replay.tail.purged.filter(|_| replay.lacks_purge) {
        // Without the record, the next start would take the gap before the next entry for damage.
        shared.queue.push(Op::Purge { upto });
    }
    let recovered = replay.recovered();
    Ok((Writer::new(shared.clone(), segment, replay, next_number + 1, hard), recovered))
}

/// Finds what [`recover`] would refuse, and changes nothing.
pub(super) fn check(shared: &Shared) -> Result<Recovered, StorageError> {
    let survey = Survey::take(shared)?;
    let hard = open_hard(shared, &survey)?;
    let chain = survey.chain(hard.state(), shared)?;
    let mut replay = replay(&survey, &chain, &hard)?;
    fill_index(shared, &survey, &chain, &mut replay.tail)?;
    Ok(replay.recovered())
}

/// Adds the new segment to the index, in place of `old`.
fn add_to_index(shared: &Shared, segment: &Arc<Segment>, old: Option<u64>) {
    let mut index = shared.index.lock();
    if let Some(old) = old {
        index.move_points(old, segment.number);
    }
    index.add_segment(segment.clone());
}

fn open_hard(shared: &Shared, survey: &Survey) -> Result<Hard, StorageError> {
    let (dir, owner) = (&shared.dir, shared.options.owner);
    if survey.has_hard {
        return Hard::open(&*shared.disk, dir, owner);
    }
    if !survey.named.is_empty() {
        return Err(hard::unreadable(dir.join(hard::NAME)));
    }
    if !shared.options.may_create {
        return Err(Part::Log.fault(dir, Fault::Missing));
    }
    Hard::create(&*shared.disk, dir, owner)
}

/// Reads all segments of the log.
fn replay(survey: &Survey, chain: &[u64], hard: &Hard) -> Result<Replay, StorageError> {
    let mut replay = Replay::new(hard.state().durable_sequence);
    for (position, &segment) in chain.iter().enumerate() {
        let (head, found) = survey.source(segment).expect("a chain is made of segments with heads");
        let is_last = position + 1 == chain.len();
        replay.segment(head, found, position == 0)?;
        if !is_last {
            replay.require_sealed(found)?;
        }
    }
    if let Some(purged) = hard.state().purged {
        replay.lacks_purge = next_after(replay.tail.last) <= purged.index;
        replay.tail.purge(purged);
    }
    Ok(replay)
}

/// Fills the index, except for the last segment, which is still to be copied. Fails when entries
/// are missing at the start of the log.
fn fill_index(
    shared: &Shared,
    survey: &Survey,
    chain: &[u64],
    tail: &mut Tail,
) -> Result<(), StorageError> {
    let sealed = chain.iter().take(chain.len().saturating_sub(1)).map(|number| {
        let (head, found) = survey.source(*number).expect("a chain is made of segments with heads");
        Arc::new(Segment::new(head, found.file_bytes, found.path.clone()))
    });
    let segments = sealed.map(Event::Segment);
    let written = Written {
        ticket: 0,
        next_index: next_after(tail.last),
        next_sequence: tail.sequence,
        position: tail.position,
        records: 0,
    };
    let mut index = shared.index.lock();
    if let Some(purged) = tail.purged {
        index.purge(purged);
    }
    index.update(segments.chain(tail.events.drain(..)), written);
    let expected = next_after(tail.purged);
    let found = index.first_held().unwrap_or(next_after(tail.last));
    if expected < found && expected < next_after(tail.last) {
        let why = format!("entries from {expected} to before {found} are missing");
        return Err(Part::Log.damaged(&shared.dir, 0, why));
    }
    shared.queue.set_start(next_after(tail.last), expected);
    Ok(())
}

/// Calls `make` again as long as it finds the disk full, and there is an unused file to remove.
fn retry_with_more_space<T>(
    shared: &Shared,
    mut make: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    loop {
        match make() {
            Err(StorageError { fault: Fault::NoRoom { .. }, .. })
                if shared.make_overwrite_space() => {}
            other => return other,
        }
    }
}

impl Survey {
    fn source(&self, number: u64) -> Option<(&Head, &SegmentFile)> {
        Some((self.head(number)?, self.named.get(&number)?))
    }
}

/// Copies the last segment into the one that this process continues.
struct Copy<'a> {
    shared: &'a Shared,
    /// The number of the new segment.
    number: u64,
    /// The last segment; `None` in a new log.
    old: Option<(&'a Head, &'a SegmentFile)>,
}

impl Copy<'_> {
    /// Makes the segment with the records before `replay.end`. It is durable when this returns.
    /// Returns it, and the CRC of its last record.
    fn make(&self, replay: &Replay) -> Result<(OpenSegment, u32), StorageError> {
        let (shared, (wanted, needed)) = (self.shared, self.lengths(replay));
        if let Some(mut spare) = shared.take_first_file(wanted, needed)? {
            let named = shared.name_spare(&mut spare, self.number);
            match named.and_then(|()| self.copy_to(&spare, replay)) {
                // The file system copies on write, so the file is of use only for the space that it frees.
                Err(StorageError { fault: Fault::NoRoom { .. }, .. }) => {
                    shared.copies_on_write.store(true, Ordering::Relaxed);
                    shared.disk.remove(&spare.path).context(Part::Log, "remove", &spare.path)?;
                    shared.disk.sync_dir(&shared.dir).context(Part::Log, "sync", &shared.dir)?;
                }
                copied => return copied,
            }
        }
        self.write_in_place(replay, needed)
    }

    fn copy_to(&self, spare: &Spare, replay: &Replay) -> Result<(OpenSegment, u32), StorageError> {
        let shared = self.shared;
        let head = Head {
            owner: shared.options.owner,
            number: self.number,
            bytes: spare.bytes,
            previous: self.old.map_or(0, |(old, _)| old.previous),
            replaces: self.old.map_or(0, |(old, _)| old.number),
            first_sequence: self.old.map_or(replay.tail.sequence, |(old, _)| old.first_sequence),
            chain: self.old.map_or(replay.tail.chain, |(old, _)| old.chain),
            last: self.old.map_or(replay.tail.last, |(old, _)| old.last),
            is_filled: spare.is_filled,
            has_sum: shared.options.sums.are_allowed(),
        };
        let segment = Segment::new(&head, spare.bytes, spare.path.clone());
        let segment = segment.with_file(Arc::clone(&spare.file));
        let chain = self.copy_records(&head, replay.end.offset, &segment)?;
        // The head is written last, so that a segment with a head has all records.
        segment.sync().context(Part::Log, "sync", &segment.path)?;
        let headed = segment.file.write_all_at(&head.encode(), 0);
        headed.context_of_change(Part::Log, "write", &segment.path)?;
        segment.sync().context(Part::Log, "sync", &segment.path)?;
        Ok((segment, chain))
    }

    /// The last resort on a full disk: writes the same bytes again in place, which makes them
    /// durable and is safe at any moment. Overwrites the torn tail with zeros.
    ///
    /// It skips the records that are known to be synced, because on btrfs and ZFS each written byte needs free space.
    fn write_in_place(
        &self,
        replay: &Replay,
        needed_bytes: u64,
    ) -> Result<(OpenSegment, u32), StorageError> {
        let old =
            self.old.filter(|(_, found)| !btrfs::lacks_checksums(&*self.shared.disk, &found.path));
        let Some((old, found)) = old else {
            return Err(Part::Log.fault(&self.shared.dir, Fault::Full { needed_bytes }));
        };
        let (path, file) = (found.path.clone(), found.open()?);
        let used = replay.end.offset;
        rewrite(&*file, &path, 0..HEAD_BYTES as u64)?;
        rewrite(&*file, &path, synced_end(old, found, replay)?..used)?;
        let torn = replay.end.torn_bytes;
        write_zeros(&*file, used, torn).context_of_change(Part::Log, "write", &path)?;
        let segment = Segment::new(old, found.file_bytes, path).with_file(file);
        segment.sync().context(Part::Log, "sync", &segment.path)?;
        Ok((segment, replay.tail.chain))
    }

    /// The wanted and the minimum length of the new segment. They are in proportion to the copied
    /// records, so that a start is quick.
    fn lengths(&self, replay: &Replay) -> (u64, u64) {
        let options = &self.shared.options;
        let used = replay.end.offset;
        if replay.end.is_sealed {
            return (used, used);
        }
        // The copy leaves as much room as the original, up to what a start may need.
        let left = self.old.map_or(0, |(old, _)| old.bytes.saturating_sub(used));
        let needed = used + left.min(options.segment_bytes_first / REST_PART).max(SEAL_BYTES);
        let mut wanted = options.segment_bytes_first;
        while wanted < 2 * used && wanted < options.segment_bytes_max {
            wanted *= 2;
        }
        (wanted.min(options.segment_bytes_max).max(needed), needed)
    }

    /// Copies all records before `end` to the same offsets. Returns the CRC of the last one.
    fn copy_records(
        &self,
        head: &Head,
        end: u64,
        target: &OpenSegment,
    ) -> Result<u32, StorageError> {
        let mut chain = head.chain;
        let Some((old, found)) = self.old else { return Ok(chain) };
        let file = found.open()?;
        let mut scanner = Scanner::new(&*file, head.owner, old.number, end);
        let frame = Frame::new(head.owner, head.number);
        let mut buffer = Vec::new();
        let mut offset = HEAD_BYTES as u64;
        let mut written = offset;
        while offset < end {
            let read = scanner.written_record(offset).context(Part::Log, "read", &found.path)?;
            let record = read.map_err(|_| lost_record(&found.path, offset))?;
            let start = buffer.len();
            buffer.resize(start + record.bytes as usize, 0);
            let payload = scanner.payload(&record);
            buffer[start + HEADER_BYTES..][..payload.len()].copy_from_slice(payload);
            let (segment, has_sum) = (head.number, head.has_sum);
            let header = super::record::Header { segment, chain, has_sum, ..record.header };
            chain = frame.finish(&mut buffer[start..], &header, offset);
            offset += record.bytes;
            if buffer.len() >= PIECE_BYTES_MAX || offset == end {
                let copied = target.file.write_all_at(&buffer, written);
                copied.context_of_change(Part::Log, "write", &target.path)?;
                written = offset;
                buffer.clear();
            }
        }
        Ok(chain)
    }

    /// Saves the torn tail in a file of its own. The log opens even if that fails.
    fn keep_torn_tail(&self, replay: &Replay) {
        let Some((old, found)) = self.old.filter(|_| replay.end.torn_bytes > 0) else { return };
        let path = self.shared.dir.join(format!("torn-{}", old.number));
        let (offset, bytes) = (replay.end.offset, replay.end.torn_bytes);
        tracing::warn!(
            path = %found.path.display(),
            offset,
            bytes,
            kept = %path.display(),
            "discarded a torn, unacknowledged write at the end of the log"
        );
        let rest = found.file_bytes.saturating_sub(offset);
        let mut tail = vec![0; bytes.max(4096).min(rest).min(TORN_BYTES_MAX) as usize];
        let kept = self.shared.disk.open(&found.path).and_then(|torn| {
            torn.read_exact_at(&mut tail, offset)?;
            let file = self.shared.disk.create(&path)?;
            file.write_all_at(&tail, 0)?;
            file.sync_all()
        });
        if let Err(error) = kept {
            tracing::warn!(path = %path.display(), %error, "cannot save a copy of the torn end of the log");
        }
    }
}

/// The offset after the records of the last segment that are known to be synced.
fn synced_end(head: &Head, found: &SegmentFile, replay: &Replay) -> Result<u64, StorageError> {
    let file = found.open()?;
    let mut scanner = Scanner::new(&*file, head.owner, head.number, replay.end.offset);
    let mut offset = HEAD_BYTES as u64;
    for _ in head.first_sequence..=replay.synced_upto {
        let read = scanner.written_record(offset).context(Part::Log, "read", &found.path)?;
        offset += read.map_err(|_| lost_record(&found.path, offset))?.bytes;
    }
    Ok(offset)
}

/// Writes a part of a file again, without a sync.
fn rewrite(file: &dyn DiskFile, path: &Path, range: Range<u64>) -> Result<(), StorageError> {
    let mut buffer = vec![0; PIECE_BYTES_MAX];
    for offset in range.clone().step_by(PIECE_BYTES_MAX) {
        let piece = &mut buffer[..(range.end - offset).min(PIECE_BYTES_MAX as u64) as usize];
        file.read_exact_at(piece, offset).context(Part::Log, "read", path)?;
        file.write_all_at(piece, offset).context_of_change(Part::Log, "write", path)?;
    }
    Ok(())
}
