//! The encoding of a record of the log.
//!
//! ```text
//!  0 magic      4     24 sequence     8     48 entry term    8
//!  4 crc        4     32 synced upto  8     56 entry member  8
//!  8 kind       4     40 chain        4     64 entry index   8
//! 12 length     4     44 sum          4     72 payload, filled with zeros to a multiple of 8
//! 16 segment    8
//! ```
//!
//! Integers are little-endian. The CRC covers everything else, and also the owner and the offset in
//! the segment, which the record does not contain. So a record is invalid in another place, or if
//! it is left from before the segment was recycled. *Sequence* numbers all records of a log, votes
//! and marks too. *Synced upto* is the greatest sequence that was synced when the record was
//! encoded, and *chain* the CRC of the record before. By these two, recovery tells an incomplete
//! write from damage. *Sum* confirms the correction of a [flipped bit](crate::flipped_bit). Before format 8, it is 0, or a
//! number that confirms nothing.

use crc32fast::Hasher;

use super::EntryId;
use crate::Owner;
use crate::flipped_bit::Fields;
use beanpole_system::bytes_at::{u32_at, u64_at};

/// The length of the header, which precedes the payload.
pub(super) const HEADER_BYTES: usize = 72;

/// Records begin at multiples of this, so that a search for records after a damaged one has fewer
/// offsets to try.
pub(super) const ALIGNMENT: usize = 8;

/// No valid sequence, segment number, term or index is greater. So sums cannot overflow.
pub(super) const NUMBER_MAX: u64 = u64::MAX / 2;

const MAGIC: u32 = 0x3163_6572; // "rec1"

const FIELDS: Fields = Fields { crc_at: 4, sum_at: 44 };

/// The kinds of records, with their codes on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An entry of the Raft log.
    Entry = 1,
    /// The payload is the vote.
    Vote = 2,
    /// Entries after this one are removed.
    Truncate = 3,
    /// All entries are removed.
    Clear = 4,
    /// Entries up to this one are purged.
    Purge = 5,
    /// The payload is the caller's note.
    Note = 6,
    /// Has no payload. Its *synced upto* proves that the records before it were synced.
    Mark = 7,
    /// The last record of its segment.
    Seal = 8,
    /// The payload is zeros, so that the next group begins in a block of its own. From format 4.
    Padding = 9,
}

/// A record without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    /// The length of the payload.
    pub(super) length: u32,
    /// The number of its segment.
    pub(super) segment: u64,
    pub(super) sequence: u64,
    pub(super) synced_upto: u64,
    pub(super) chain: u32,
    pub(super) has_sum: bool,
    pub(super) id: EntryId,
}

/// Why bytes are not a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invalid {
    /// There is no record of this segment: the magic or the segment number differs.
    Foreign,
    /// There is a record of this segment, but it is longer than the rest of the segment.
    Length,
    /// There is a record of this segment, but its checksum is wrong.
    Checksum,
}

/// The length of a record with `payload_bytes` of payload.
pub(super) fn record_bytes(payload_bytes: usize) -> usize {
    HEADER_BYTES + payload_bytes.next_multiple_of(ALIGNMENT)
}

/// Encodes and verifies the records of one segment.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    segment: u64,
    hasher: Hasher,
}

impl Frame {
    pub(super) fn new(owner: Owner, segment: u64) -> Self {
        let mut hasher = Hasher::new();
        hasher.update(&owner.cluster.to_le_bytes());
        hasher.update(&owner.member.to_le_bytes());
        Self { segment, hasher }
    }

    /// Writes the header to the start of `record`, which already contains the payload and the
    /// padding. Returns the CRC.
    pub(super) fn finish(&self, record: &mut [u8], header: &Header, offset: u64) -> u32 {
        debug_assert_eq!(record.len(), record_bytes(header.length as usize));
        debug_assert_eq!(header.segment, self.segment);
        record[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        record[8..12].copy_from_slice(&(header.kind as u32).to_le_bytes());
        record[12..16].copy_from_slice(&header.length.to_le_bytes());
        record[16..24].copy_from_slice(&header.segment.to_le_bytes());
        record[24..32].copy_from_slice(&header.sequence.to_le_bytes());
        record[32..40].copy_from_slice(&header.synced_upto.to_le_bytes());
        record[40..44].copy_from_slice(&header.chain.to_le_bytes());
        record[44..48].fill(0);
        record[48..56].copy_from_slice(&header.id.term.to_le_bytes());
        record[56..64].copy_from_slice(&header.id.member.to_le_bytes());
        record[64..72].copy_from_slice(&header.id.index.to_le_bytes());
        if header.has_sum {
            FIELDS.write_sum(record);
        }
        let crc = self.crc(record, offset);
        record[4..8].copy_from_slice(&crc.to_le_bytes());
        crc
    }

    /// Whether a record may begin with these bytes.
    pub(super) fn may_begin(word: &[u8]) -> bool {
        word.starts_with(&MAGIC.to_le_bytes())
    }

    /// The length of a record according to its header, whose checksum is not verified yet. `room`
    /// is the rest of the segment, bytes.
    pub(super) fn claimed_bytes(&self, header: &[u8], room: u64) -> Result<usize, Invalid> {
        if u32_at(header, 0) != MAGIC || u64_at(header, 16) != self.segment {
            return Err(Invalid::Foreign);
        }
        let bytes = record_bytes(u32_at(header, 12) as usize);
        if bytes as u64 > room { Err(Invalid::Length) } else { Ok(bytes) }
    }

    /// Verifies a whole record. Returns its header and its CRC.
    pub(super) fn check(&self, record: &[u8], offset: u64) -> Result<(Header, u32), Invalid> {
        let crc = u32_at(record, 4);
        if self.crc(record, offset) != crc {
            return Err(Invalid::Checksum);
        }
        let header = Header {
            kind: Kind::from_code(u32_at(record, 8)).ok_or(Invalid::Checksum)?,
            length: u32_at(record, 12),
            segment: u64_at(record, 16),
            sequence: u64_at(record, 24),
            synced_upto: u64_at(record, 32),
            chain: u32_at(record, 40),
            has_sum: u32_at(record, 44) != 0,
            id: EntryId {
                term: u64_at(record, 48),
                member: u64_at(record, 56),
                index: u64_at(record, 64),
            },
        };
        let id = header.id;
        let numbers = [header.sequence, header.synced_upto, id.term, id.index];
        if numbers.iter().any(|number| *number > NUMBER_MAX) {
            return Err(Invalid::Checksum);
        }
        Ok((header, crc))
    }

    /// The lengths of the payload that a header with at most one flipped bit may have had.
    pub(super) fn possible_lengths(header: &[u8]) -> impl Iterator<Item = u32> + use<> {
        let claimed = u32_at(header, 12);
        std::iter::once(claimed).chain((0..u32::BITS).map(move |bit| claimed ^ (1 << bit)))
    }

    /// Corrects one flipped bit in a record whose payload has this `length`. If it returns false, it may have changed
    /// `record` wrongly.
    pub(super) fn correct(&self, record: &mut [u8], length: u32, offset: u64) -> bool {
        if length != u32_at(record, 12) {
            record[12..16].copy_from_slice(&length.to_le_bytes());
            return self.check(record, offset).is_ok() && FIELDS.is_confirmed(record);
        }
        let computed = self.crc(record, offset);
        FIELDS.correct(record, computed) && length == u32_at(record, 12)
    }

    fn crc(&self, record: &[u8], offset: u64) -> u32 {
        let mut hasher = self.hasher.clone();
        hasher.update(&offset.to_le_bytes());
        hasher.update(&record[0..4]);
        hasher.update(&record[8..]);
        hasher.finalize()
    }
}

impl Kind {
    const ALL: [Self; 9] = [
        Self::Entry,
        Self::Vote,
        Self::Truncate,
        Self::Clear,
        Self::Purge,
        Self::Note,
        Self::Mark,
        Self::Seal,
        Self::Padding,
    ];

    fn from_code(code: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u32 == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Owner = Owner { cluster: 7, member: 1 };

    fn sample() -> (Header, Vec<u8>) {
        let id = EntryId { term: 3, member: 1, index: 9 };
        let header = Header {
            kind: Kind::Entry,
            length: 5,
            segment: 4,
            sequence: 20,
            synced_upto: 18,
            chain: 0xABCD,
            has_sum: false,
            id,
        };
        let mut record = vec![0; record_bytes(5)];
        record[HEADER_BYTES..HEADER_BYTES + 5].copy_from_slice(b"hello");
        Frame::new(OWNER, 4).finish(&mut record, &header, 128);
        (header, record)
    }

    #[test]
    fn a_record_reads_back_as_it_was_written() {
        let (header, record) = sample();
        let frame = Frame::new(OWNER, 4);
        assert_eq!(frame.claimed_bytes(&record[..HEADER_BYTES], 80), Ok(80));
        assert_eq!(frame.claimed_bytes(&record[..HEADER_BYTES], 79), Err(Invalid::Length));
        assert_eq!(frame.check(&record, 128).unwrap().0, header);
    }

    #[test]
    fn a_record_of_another_owner_segment_or_offset_does_not_fit() {
        let (_, record) = sample();
        let other = Owner { cluster: 7, member: 2 };
        assert_eq!(Frame::new(other, 4).check(&record, 128), Err(Invalid::Checksum));
        assert_eq!(Frame::new(OWNER, 4).check(&record, 136), Err(Invalid::Checksum));
        let elsewhere = Frame::new(OWNER, 5).claimed_bytes(&record[..HEADER_BYTES], 80);
        assert_eq!(elsewhere, Err(Invalid::Foreign));
    }

    #[test]
    fn no_flipped_bit_is_accepted() {
        let (header, record) = sample();
        let frame = Frame::new(OWNER, 4);
        for bit in 0..record.len() * 8 {
            let mut flipped = record.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let accepted = frame.claimed_bytes(&flipped[..HEADER_BYTES], 80).is_ok_and(|bytes| {
                bytes == 80 && frame.check(&flipped, 128).is_ok_and(|(found, _)| found == header)
            });
            assert!(!accepted, "bit {bit}");
        }
    }
}
