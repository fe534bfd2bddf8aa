//! The tombstones of a run: the length of a prefix of taken records, and a bitmap of those after
//! it.
//!
//! Clones share the pages of the bitmap until one of them changes, so a checkpoint copies only a
//! few pointers.

use std::collections::BTreeMap;
use std::sync::Arc;

use beanpole_system::bytes_at::u32_at;

/// The records of a page of the bitmap, which has 4 KiB.
const PAGE_RECORDS: u32 = 8 * 4096;
const WORD_RECORDS: u32 = 64;
/// The length of the four numbers at the start of encoded tombstones.
const HEAD_BYTES: usize = 16;

/// The taken records of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstones {
    records: u32,
    taken: u32,
    /// The ordinal of the first untaken record.
    prefix: u32,
    /// The pages of the bitmap. A missing page is all zeros, or in the prefix.
    pages: BTreeMap<u32, Arc<Vec<u64>>>,
}

impl Tombstones {
    /// The tombstones of a run with `records` records, of which none is taken.
    pub fn new(records: u32) -> Self {
        Self { records, taken: 0, prefix: 0, pages: BTreeMap::new() }
    }

    /// The number of records in the run.
    pub fn records(&self) -> u32 {
        self.records
    }

    /// The number of untaken records.
    pub fn untaken(&self) -> u32 {
        self.records - self.taken
    }

    /// Whether the record with this ordinal is taken.
    pub fn is_taken(&self, ordinal: u32) -> bool {
        ordinal < self.prefix || self.word(ordinal) >> (ordinal % WORD_RECORDS) & 1 == 1
    }

    /// Marks a record as taken.
    ///
    /// # Panics
    /// When it is already taken, or does not exist.
    pub fn take(&mut self, ordinal: u32) {
        assert!(ordinal < self.records, "record {ordinal} of {}", self.records);
        assert!(!self.is_taken(ordinal), "record {ordinal} is taken twice");
        self.taken += 1;
        if ordinal == self.prefix {
            self.prefix = self.next_untaken_from(ordinal + 1);
            let page = self.prefix / PAGE_RECORDS;
            while self.pages.first_key_value().is_some_and(|(first, _)| *first < page) {
                self.pages.pop_first();
            }
        } else {
            let number = ordinal / PAGE_RECORDS;
            let words = self.page_words(number);
            let page = self.pages.entry(number).or_insert_with(|| Arc::new(vec![0; words]));
            let word = &mut Arc::make_mut(page)[word_in_page(ordinal)];
            *word |= 1 << (ordinal % WORD_RECORDS);
        }
    }

    /// The first untaken record from `ordinal` on.
    pub fn next_untaken(&self, ordinal: u32) -> Option<u32> {
        let next = self.next_untaken_from(ordinal.max(self.prefix));
        (next < self.records).then_some(next)
    }

    /// The number of untaken records in a range of ordinals.
    pub fn untaken_in(&self, range: std::ops::Range<u32>) -> u32 {
        let (mut at, end) = (range.start.max(self.prefix), range.end.min(self.records));
        let mut untaken = 0;
        while at < end {
            let next = (at / WORD_RECORDS + 1).saturating_mul(WORD_RECORDS).min(end);
            let width = next - at;
            let mask = if width == WORD_RECORDS { u64::MAX } else { (1 << width) - 1 };
            untaken += (!(self.word(at) >> (at % WORD_RECORDS)) & mask).count_ones();
            at = next;
        }
        untaken
    }

    /// The memory that they have allocated, including pages that clones share.
    pub fn heap_bytes(&self) -> usize {
        const PAGE_BYTES: usize = 2 * size_of::<(u32, Arc<Vec<u64>>)>() + size_of::<[usize; 5]>();
        self.pages.values().map(|page| PAGE_BYTES + page.capacity() * size_of::<u64>()).sum()
    }

    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        let pages = u32::try_from(self.pages.len()).expect("fewer pages than records");
        for number in [self.records, self.taken, self.prefix, pages] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        for (number, page) in &self.pages {
            bytes.extend_from_slice(&number.to_le_bytes());
            page.iter().for_each(|word| bytes.extend_from_slice(&word.to_le_bytes()));
        }
    }

    /// Decodes the bytes of [`encode`](Self::encode); `None` if they are invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, mut rest) = bytes.split_at_checked(HEAD_BYTES)?;
        let (records, taken, prefix) = (u32_at(head, 0), u32_at(head, 4), u32_at(head, 8));
        let mut tombstones = Self { records, taken, prefix, pages: BTreeMap::new() };
        for _ in 0..u32_at(head, 12) {
            let (number, after) = rest.split_at_checked(4)?;
            let number = u32_at(number, 0);
            let follows = tombstones.pages.last_key_value().is_none_or(|(last, _)| *last < number);
            if !follows || number > records.checked_sub(1)? / PAGE_RECORDS {
                return None;
            }
            let (words, after) = after.split_at_checked(tombstones.page_words(number) * 8)?;
            let page = words.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
            tombstones.pages.insert(number, Arc::new(page));
            rest = after;
        }
        let is_whole = rest.is_empty() && prefix <= records;
        (is_whole && tombstones.untaken_in(0..records).checked_add(taken) == Some(records))
            .then_some(tombstones)
    }

    fn word(&self, ordinal: u32) -> u64 {
        self.pages.get(&(ordinal / PAGE_RECORDS)).map_or(0, |page| page[word_in_page(ordinal)])
    }

    /// Like [`next_untaken`](Self::next_untaken), but ignores the prefix, and returns the number of
    /// records if there is none.
    fn next_untaken_from(&self, ordinal: u32) -> u32 {
        let mut at = ordinal;
        while at < self.records {
            let Some(page) = self.pages.get(&(at / PAGE_RECORDS)) else { return at };
            let free = !(page[word_in_page(at)] >> (at % WORD_RECORDS));
            let left = WORD_RECORDS - at % WORD_RECORDS;
            let skipped = free.trailing_zeros();
            if skipped < left {
                return (at + skipped).min(self.records);
            }
            at = at.saturating_add(left);
        }
        self.records
    }

    /// The number of words in a page. The last page is only as long as needed.
    fn page_words(&self, number: u32) -> usize {
        let left = self.records - number * PAGE_RECORDS;
        left.min(PAGE_RECORDS).div_ceil(WORD_RECORDS) as usize
    }
}

fn word_in_page(ordinal: u32) -> usize {
    (ordinal % PAGE_RECORDS / WORD_RECORDS) as usize
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_clone_stays_as_it_was() {
        let mut tombstones = Tombstones::new(100);
        tombstones.take(5);
        let frozen = tombstones.clone();
        tombstones.take(6);
        assert!(tombstones.is_taken(6) && !frozen.is_taken(6) && frozen.is_taken(5));
    }

    #[test]
    fn what_is_taken_in_order_needs_no_pages() {
        let mut tombstones = Tombstones::new(100_000);
        (0..100_000).for_each(|ordinal| tombstones.take(ordinal));
        assert_eq!(
            (tombstones.heap_bytes(), tombstones.untaken(), tombstones.next_untaken(0)),
            (0, 0, None)
        );
        let mut tombstones = Tombstones::new(100_000);
        (0..100_000).rev().for_each(|ordinal| tombstones.take(ordinal));
        assert_eq!((tombstones.untaken(), tombstones.next_untaken(0)), (0, None));
    }

    proptest! {
        #[test]
        fn tombstones_are_a_set(
            records in 1_u32..100_000,
            picks in prop::collection::vec((any::<u32>(), 1_u32..300), 1..60),
        ) {
            let mut tombstones = Tombstones::new(records);
            let mut model: BTreeSet<u32> = (0..records).collect();
            for (pick, count) in picks {
                for ordinal in (pick % records..records).take(count as usize) {
                    if model.remove(&ordinal) {
                        tombstones.take(ordinal);
                    }
                }
                let at = pick / 7 % records;
                prop_assert_eq!(tombstones.next_untaken(at), model.range(at..).next().copied());
                prop_assert_eq!(tombstones.is_taken(at), !model.contains(&at));
                let range = at..at.saturating_add(count * 100).min(records);
                let untaken = model.range(range.clone()).count();
                prop_assert_eq!(tombstones.untaken_in(range) as usize, untaken);
            }
            let mut bytes = Vec::new();
            tombstones.encode(&mut bytes);
            prop_assert_eq!(Tombstones::decode(&bytes), Some(tombstones));
            bytes.pop();
            prop_assert_eq!(Tombstones::decode(&bytes), None);
        }
    }
}
