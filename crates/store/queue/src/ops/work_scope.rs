//! The tubes from which a client may get jobs through a pool.

use std::sync::Arc;

use beanpole_protocol::{TubeName, TubePattern};
use serde::{Deserialize, Serialize};

/// The most memory of one scope, bytes. Each `reserve` carries it.
const BYTES_MAX: usize = 16 << 10;

/// The memory of a pattern without its text, bytes.
const PATTERN_BYTES: usize = 32;

/// The patterns of a client's permission `work`. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkScope(Arc<[TubePattern]>);

impl WorkScope {
    /// If there are too many patterns, it keeps the least specific ones.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a TubePattern>) -> Self {
        let mut patterns: Vec<_> = patterns.into_iter().collect();
        patterns.sort_by_cached_key(|pattern| pattern.precedence());
        let mut bytes = 0;
        let kept = patterns.into_iter().rev().take_while(|pattern| {
            bytes += bytes_of(pattern);
            bytes <= BYTES_MAX
        });
        Self(kept.cloned().collect())
    }

    pub(crate) fn permits(&self, tube: &TubeName) -> bool {
        self.0.iter().any(|pattern| pattern.matches(tube.as_str()))
    }

    /// Its memory, bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(bytes_of).sum()
    }
}

fn bytes_of(pattern: &TubePattern) -> usize {
    PATTERN_BYTES + pattern.as_str().len()
}
