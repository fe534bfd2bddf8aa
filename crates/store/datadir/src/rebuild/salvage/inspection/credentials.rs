//! Reads the tokens of a stopped member without its jobs, so that it works in a damaged directory too.

use std::path::Path;

use beanpole_queue::{Backup, CredentialBook, LogicalTime, Part, Record};
use beanpole_wal::checkpoint::CheckpointRemains;
use beanpole_wal::wal::remains::Content;

use super::{Decode, Salvage};
use crate::checkpoint::restore::CheckpointRecord;
use crate::codec;

impl Salvage {
    /// The cluster of a directory, the time of its last entry, and its tokens as of that entry, as far as they can be
    /// read. Uncommitted entries count, as they do for a running member. `None` if it has no queue.
    pub fn credentials_in(
        dir: &Path,
        decode: Decode,
    ) -> Option<(u128, LogicalTime, CredentialBook)> {
        let salvage = Self::open(dir, decode, None).ok()?;
        let (mut time, mut book) = salvage.credentials_in_checkpoint();
        let batches =
            salvage.log.remnants().map_while(Result::ok).filter_map(|it| match it.content {
                Content::Entry(id, bytes) => decode(id, &bytes).ok()?,
                Content::Note(_) => None,
            });
        for batch in batches {
            time = time.max(batch.now);
            for part in &batch.parts {
                if let Part::Credentials(change) = part {
                    // Damage may have taken the changes before this one.
                    book.version = book.version.max(change.version);
                    book.apply(change);
                }
            }
        }
        Some((salvage.cluster(), time, book))
    }

    /// Those of the newest checkpoint that has any.
    fn credentials_in_checkpoint(&self) -> (LogicalTime, CredentialBook) {
        let (disk, checkpoints) = (self.disk(None), self.checkpoints(None));
        let files = checkpoints.list().unwrap_or_default().into_iter().filter_map(|index| {
            CheckpointRemains::open(&*disk, &checkpoints.path(index), self.cluster(), index).ok()
        });
        let (mut summary, mut book) = (Backup::default(), CredentialBook::default());
        for bytes in files.flat_map(|records| records.map_while(Result::ok)) {
            match codec::decode("checkpoint record", &bytes) {
                Ok(CheckpointRecord::Queue(header @ Record::Header(_))) => summary.look(&header),
                Ok(CheckpointRecord::Queue(Record::Credentials(found))) => {
                    book.clone_from(&found);
                    break;
                }
                _ => {}
            }
        }
        (summary.time().unwrap_or_default(), book)
    }
}
