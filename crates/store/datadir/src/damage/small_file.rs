//! The format of the small files `integrity`, `scrub` and `unreadable`: a CRC, then the owner and the contents in postcard.
//!
//! No job depends on them, so one that is missing, damaged or left by another member counts as empty.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::files::DataFiles;
use crate::codec;

const FILE_BYTES_MAX: u64 = 1 << 20;

impl DataFiles {
    pub(crate) fn encode_small<T: Serialize>(&self, contents: &T) -> Vec<u8> {
        let bytes = codec::bytes(&(self.owner.cluster, self.owner.member, contents));
        [&crc32fast::hash(&bytes).to_le_bytes()[..], &bytes].concat()
    }

    pub(crate) fn read_small<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let file = self.disk.open(&self.dir.join(name)).ok()?;
        let mut bytes = vec![0; file.length().ok()?.min(FILE_BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let (crc, bytes) = bytes.split_first_chunk()?;
        if u32::from_le_bytes(*crc) != crc32fast::hash(bytes) {
            return None;
        }
        let (cluster, member, contents) = codec::decode("file", bytes).ok()?;
        (self.owner == beanpole_wal::Owner { cluster, member }).then_some(contents)
    }
}
