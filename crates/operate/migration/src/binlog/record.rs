//! Finds out whether there is a record at an offset of a file.

use std::ops::Range;

use beanpole_protocol::{TUBE_NAME_LENGTH_MAX, TubeName};

use super::error::LogError;
use super::layout::{Facts, Layout, State};
use super::window::Window;

/// A record that can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) facts: Facts,
    /// Where the tube's name is in the file. Empty in a short record, which changes a known job.
    pub(super) name: Range<u64>,
    /// Where the record ends in the file.
    pub(super) end: u64,
}

/// Why there is no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Misfit {
    pub(super) why: &'static str,
    /// Where the record would end, as far as it can be read. If nothing was written behind that, the
    /// write was cut off.
    pub(super) end: u64,
}

impl Record {
    /// Whether it has the tube and the body of its job.
    pub(super) fn is_full(&self) -> bool {
        !self.name.is_empty()
    }

    /// Where the body is in the file, without its CR LF. Only a full record has one.
    pub(super) fn body(&self) -> Range<u64> {
        self.end - u64::from(self.facts.body_bytes)..self.end - 2
    }

    /// Reads the record at `offset`.
    ///
    /// # Errors
    ///
    /// An error of the disk. [`Misfit`] if there is no record.
    pub(super) fn read(
        window: &mut Window,
        layout: &Layout,
        offset: u64,
    ) -> Result<Result<Self, Misfit>, LogError> {
        let misfit = |why, end| Ok(Err(Misfit { why, end }));
        let name_from = offset + layout.prefix_bytes as u64;
        let prefix = window.at(offset, layout.prefix_bytes)?;
        if prefix.len() < layout.prefix_bytes {
            return misfit("truncated record", name_from);
        }
        let name_bytes = prefix.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte));
        if name_bytes > TUBE_NAME_LENGTH_MAX as u64 {
            return misfit("invalid tube name length", name_from);
        }
        let facts_from = name_from + name_bytes;
        let head_end = facts_from + layout.facts_bytes as u64;
        let length = usize::try_from(head_end - name_from).expect("a head is short");
        let head = window.at(name_from, length)?;
        if head.len() < length {
            return misfit("truncated record", head_end);
        }
        let (name, facts) = head.split_at(length - layout.facts_bytes);
        let facts = match layout.facts(facts) {
            Ok(facts) => facts,
            Err(why) => return misfit(why, head_end),
        };
        if name.is_empty() {
            return Ok(Ok(Self { facts, name: name_from..name_from, end: head_end }));
        }
        if TubeName::new(name).is_err() {
            return misfit("invalid tube name", head_end);
        }
        if facts.state == State::Deleted {
            return misfit("a new job has the state deleted", head_end);
        }
        let end = head_end + u64::from(facts.body_bytes);
        if window.at(end - 2, 2)? != b"\r\n" {
            return misfit("a body does not end in CR LF", end);
        }
        Ok(Ok(Self { facts, name: name_from..facts_from, end }))
    }
}
