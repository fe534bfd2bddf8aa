//! Encodes consecutive records. Each distinct tube, class and ending is stored once in a block, so a record takes about
//! 20 bytes, and dropping a block frees everything that only its records needed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use beanpole_admin::escaped_class;
use beanpole_protocol::admin::{FailureReason, JobState, Moment};
use serde::{Deserialize, Serialize};

/// A block is sealed when it reaches this size, bytes.
pub(super) const BLOCK_BYTES: usize = 32 << 10;

/// The memory of a block besides its contents, bytes.
const OVERHEAD_BYTES: usize = 192;

/// Enough for an encoded [`Row`], or an [`Ending`] with the longest name of a token.
const ENCODED_BYTES_MAX: usize = 192;

/// A deleted job. [`FinishedJob`](beanpole_protocol::admin::FinishedJob) describes the fields.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "see `FinishedJob`")]
pub struct Record<'a> {
    pub id: u64,
    pub tube: &'a str,
    /// Only the class is kept.
    pub body: &'a [u8],
    /// The time from its arrival in the tube to its deletion.
    pub age: Duration,
    pub delay: u32,
    pub ran: Duration,
    pub attempts: u32,
    pub timeouts: u32,
    pub ending: Ending<'a>,
}

/// The part of a record that is the same for most jobs of a worker.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[expect(missing_docs, reason = "see `FinishedJob`")]
pub struct Ending<'a> {
    pub state: Option<JobState>,
    pub failure: Option<FailureReason>,
    pub was_cold: bool,
    pub to_trash: bool,
    pub by_operator: bool,
    pub by_name: Option<&'a str>,
    pub by_address: Option<SocketAddr>,
    pub replaced_by: Option<u64>,
}

/// A record without its id and time. The first three fields are positions in the block's texts.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Row {
    pub(super) tube: usize,
    pub(super) class: usize,
    pub(super) ending: usize,
    pub(super) delay: u32,
    pub(super) waited_ms: u64,
    pub(super) ran_ms: u64,
    pub(super) attempts: u32,
    pub(super) timeouts: u32,
}

/// What decides whether a search can skip a block.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) struct Head {
    /// See [`Moment::new`].
    pub(super) epoch_ms: i64,
    /// The logical times of its first and last record.
    pub(super) times: (u64, u64),
    /// The lowest and the highest id.
    pub(super) ids: (u64, u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Block {
    pub(super) head: Head,
    /// Each text follows its length.
    texts: Vec<u8>,
    /// Each row follows the differences of its id and its time to those of the previous row.
    rows: Vec<u8>,
}

/// The block that takes new records.
#[derive(Debug, Default)]
pub(super) struct OpenBlock {
    pub(super) block: Block,
    positions: BTreeMap<Box<[u8]>, usize>,
    last_id: u64,
}

impl OpenBlock {
    pub(super) fn push(&mut self, record: &Record<'_>, at: u64, epoch_ms: i64) {
        let Record { id, attempts, timeouts, .. } = *record;
        if self.block.is_empty() {
            self.block.head = Head { epoch_ms, times: (at, at), ids: (id, id) };
        }
        let mut buffer = [0; ENCODED_BYTES_MAX];
        let Ok(ending) = postcard::to_slice(&record.ending, &mut buffer) else { return };
        let before = record.age.saturating_sub(record.ran);
        let delay = match Duration::from_secs(record.delay.into()) {
            delay if delay <= before => delay,
            _ if record.ending.state == Some(JobState::Delayed) => before,
            // The delay was ended early, or had passed in another tube.
            _ => Duration::ZERO,
        };
        let row = Row {
            tube: self.position(record.tube.as_bytes()),
            class: self.position(&escaped_class(record.body).unwrap_or_default()),
            ending: self.position(ending),
            delay: delay.as_secs() as u32,
            waited_ms: before.saturating_sub(delay).as_millis() as u64,
            ran_ms: record.ran.as_millis() as u64,
            attempts,
            timeouts,
        };
        let Head { times, ids, .. } = &mut self.block.head;
        let row = (id.wrapping_sub(self.last_id).cast_signed(), at.wrapping_sub(times.1), row);
        (self.last_id, times.1, *ids) = (id, at, (ids.0.min(id), ids.1.max(id)));
        self.block
            .rows
            .extend_from_slice(postcard::to_slice(&row, &mut buffer).expect("ten numbers fit"));
    }

    fn position(&mut self, text: &[u8]) -> usize {
        if let Some(position) = self.positions.get(text) {
            return *position;
        }
        let position = self.positions.len();
        self.positions.insert(text.into(), position);
        postcard::to_extend(text, &mut self.block.texts).expect("a vector grows");
        position
    }

    /// Returns a block without spare capacity, and becomes empty.
    pub(super) fn seal(&mut self) -> Block {
        let sealed = self.block.clone();
        self.block.texts.clear();
        self.block.rows.clear();
        self.positions.clear();
        self.last_id = 0;
        sealed
    }
}

impl Block {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.texts.len() + self.rows.len()
    }

    pub(super) fn moment(&self, logical: u64) -> Moment {
        Moment::new(logical, self.head.epoch_ms)
    }

    pub(super) fn texts(&self) -> Vec<&[u8]> {
        values(&self.texts).collect()
    }

    /// The rows with their ids and logical times, the oldest first.
    pub(super) fn rows(&self) -> impl Iterator<Item = (u64, u64, Row)> {
        let (mut id, mut at) = (0_u64, self.head.times.0);
        values(&self.rows).map(move |(id_step, time_step, row): (i64, u64, Row)| {
            (id, at) = (id.wrapping_add_signed(id_step), at.wrapping_add(time_step));
            (id, at, row)
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let head = postcard::to_vec(&(self.head, self.texts.len())).expect("a vector grows");
        [&head[..], &self.texts, &self.rows].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let ((head, length), rest) = postcard::take_from_bytes(bytes).ok()?;
        let (texts, rows) = rest.split_at_checked(length)?;
        Some(Self { head, texts: texts.to_vec(), rows: rows.to_vec() })
    }
}

fn values<'a, T: Deserialize<'a>>(mut bytes: &'a [u8]) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || {
        let value;
        (value, bytes) = postcard::take_from_bytes(bytes).ok()?;
        Some(value)
    })
}
