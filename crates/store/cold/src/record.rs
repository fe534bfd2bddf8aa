//! The types of records: the order in which they are sorted, and the location of their bodies.

use bytes::Bytes;

/// The maximum length of a record's facts.
pub const FACTS_BYTES_MAX: usize = 512;

/// The unique name of a run file, also among all members of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunUid(pub u128);

/// Records that are taken in one order: the ready, the delayed or the buried jobs of a tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group {
    /// The tube.
    pub tube: u64,
    /// Ready, delayed or buried, as a number of the caller's choice. It is only compared here.
    pub kind: u8,
}

/// The sort key of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The group.
    pub group: Group,
    /// The order in the group: a priority, a time or a sequence.
    pub order: u64,
    /// The id, which orders records with equal `order`. Unique among the untaken records of a set.
    pub id: u64,
}

/// The location of a body. When a record moves to another run, its body may stay in the old file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyPointer {
    /// The file.
    pub file: RunUid,
    /// The offset in the file, bytes.
    pub offset: u64,
    /// The length, bytes.
    pub length: u32,
    /// The CRC of the body.
    pub crc: u32,
}

/// The body of a record to be sealed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordBody {
    /// A new body, to be written to the new run.
    Given(Bytes),
    /// A body that is already in a file of the set, and was not let go.
    At(BodyPointer),
}

/// A record to be sealed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The sort key.
    pub place: Place,
    /// The caller's metadata, at most [`FACTS_BYTES_MAX`] bytes.
    pub facts: Bytes,
    /// The body.
    pub body: RecordBody,
}

/// A record in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub(crate) place: Place,
    pub(crate) facts: Bytes,
    pub(crate) body: BodyPointer,
}

impl BodyPointer {
    /// Whether `body` has its length and its checksum.
    pub fn describes(&self, body: &[u8]) -> bool {
        body.len() == self.length as usize && crc32fast::hash(body) == self.crc
    }
}

impl Group {
    /// The lowest possible place in this group.
    pub fn start(self) -> Place {
        Place { group: self, order: 0, id: 0 }
    }

    /// The highest possible place in this group.
    pub fn end(self) -> Place {
        Place { group: self, order: u64::MAX, id: u64::MAX }
    }
}
