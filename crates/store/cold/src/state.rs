//! The state of a set in a checkpoint: its files and their tombstones.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::run::Run;
use super::{RunUid, Tombstones};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::bytes_at::{u32_at, u64_at, u128_at};

const HEAD_BYTES: usize = 45;

/// The needed bodies of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Live {
    /// The number of bodies.
    pub bodies: u64,
    /// Their total length, bytes.
    pub bytes: u64,
}

/// One file of a set, as a checkpoint lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunState {
    /// The file.
    pub uid: RunUid,
    /// The length of the file.
    pub file_bytes: u64,
    /// The checksum of its footer, which contains that of the file.
    pub foot_crc: u32,
    /// Its needed bodies.
    pub live: Live,
    /// The tombstones of its records; `None` if only its bodies are needed.
    pub tombstones: Option<Tombstones>,
}

/// A snapshot of a set. None of its files is removed while this exists.
#[derive(Default)]
pub struct Frozen {
    pub(super) files: Vec<FrozenFile>,
    pub(super) held: Held,
}

/// Files that are not removed while this or a clone of it exists.
#[derive(Clone, Debug, Default)]
pub struct Held(pub(super) Arc<BTreeSet<RunUid>>);

pub(super) struct FrozenFile {
    pub(super) run: Arc<Run>,
    pub(super) live: Live,
    pub(super) tombstones: Option<Tombstones>,
}

impl Frozen {
    /// All files, sorted by uid; `None` as long as one of them is not durable.
    pub fn states(&self) -> Option<Vec<RunState>> {
        self.files.iter().map(FrozenFile::state).collect()
    }

    /// The files. Clone this to keep them for longer.
    pub fn held(&self) -> &Held {
        &self.held
    }
}

impl Held {
    /// The names of the files.
    pub fn uids(&self) -> &BTreeSet<RunUid> {
        &self.0
    }
}

impl FrozenFile {
    fn state(&self) -> Option<RunState> {
        let file = self.run.file()?;
        Some(RunState {
            uid: self.run.uid,
            file_bytes: file.footer.file_bytes,
            foot_crc: file.footer.crc(),
            live: self.live,
            tombstones: match &self.tombstones {
                Some(tombstones) if planted::is(Bug::TakenForgotten) => {
                    Some(Tombstones::new(tombstones.records()))
                }
                tombstones => tombstones.clone(),
            },
        })
    }
}

impl RunState {
    /// Encodes it for a checkpoint.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEAD_BYTES);
        bytes.extend_from_slice(&self.uid.0.to_le_bytes());
        bytes.extend_from_slice(&self.file_bytes.to_le_bytes());
        bytes.extend_from_slice(&self.foot_crc.to_le_bytes());
        bytes.extend_from_slice(&self.live.bodies.to_le_bytes());
        bytes.extend_from_slice(&self.live.bytes.to_le_bytes());
        bytes.push(u8::from(self.tombstones.is_some()));
        if let Some(tombstones) = &self.tombstones {
            tombstones.encode(&mut bytes);
        }
        bytes
    }

    /// Decodes the bytes of [`encode`](Self::encode); `None` if they are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
        let tombstones = match head[HEAD_BYTES - 1] {
            0 if rest.is_empty() => None,
            1 => Some(Tombstones::decode(rest)?),
            _ => return None,
        };
        Some(Self {
            uid: RunUid(u128_at(head, 0)),
            file_bytes: u64_at(head, 16),
            foot_crc: u32_at(head, 24),
            live: Live { bodies: u64_at(head, 28), bytes: u64_at(head, 36) },
            tombstones,
        })
    }
}

impl Live {
    pub(super) fn add(&mut self, length: u32) {
        self.bodies += 1;
        self.bytes += u64::from(length);
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { bodies: self.bodies + other.bodies, bytes: self.bytes + other.bytes }
    }

    /// # Panics
    /// When there are fewer, because a body was let go twice.
    pub(super) fn remove(&mut self, other: Self) {
        let bodies = self.bodies.checked_sub(other.bodies).zip(self.bytes.checked_sub(other.bytes));
        let (bodies, bytes) = bodies.expect("a body is let go once");
        *self = Self { bodies, bytes };
    }

    pub(super) fn is_none(self) -> bool {
        self.bodies == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_read_back_and_no_part_of_it_is() {
        let mut tombstones = Tombstones::new(70_000);
        [0, 5, 69_999].into_iter().for_each(|ordinal| tombstones.take(ordinal));
        let live = Live { bodies: 3, bytes: 4 };
        let state =
            RunState { uid: RunUid(1 << 100), file_bytes: 7, foot_crc: 8, live, tombstones: None };
        for state in [RunState { tombstones: Some(tombstones), ..state.clone() }, state] {
            let bytes = state.encode();
            assert_eq!(RunState::decode(&bytes), Some(state));
            for length in 0..bytes.len() {
                assert_eq!(RunState::decode(&bytes[..length]), None, "{length}");
            }
        }
    }
}
