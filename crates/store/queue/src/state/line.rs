//! The tubes of a pool that can deliver a job, in the order of their ranks.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::shaping::Rank;
use crate::ids::TubeId;
use crate::ops::work_scope::WorkScope;

/// How many forbidden tubes a search skips before it builds a view.
const SKIPPED_MAX: usize = 8;

/// The most views of one line: more than a cluster can store tokens. Each change of the line visits them all.
const VIEWS_MAX: usize = 2048;

/// The most entries of all views, per entry of the line.
const VIEW_ENTRIES_PER_TUBE_MAX: usize = 4;

type Entries = BTreeSet<(Rank, TubeId)>;

#[derive(Debug, Default)]
pub(crate) struct Line {
    entries: Entries,
    /// The permitted entries for scopes that exclude many tubes. It is only a cache: no outcome depends on it.
    views: Mutex<BTreeMap<WorkScope, Entries>>,
    /// Includes each waiting scope that permits a tube in the line, so that other waiters cost nothing per op. No
    /// outcome depends on what else it has.
    pub(crate) candidates: Mutex<BTreeSet<Option<WorkScope>>>,
}

impl PartialEq for Line {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl Line {
    pub(crate) fn first(&self) -> Option<TubeId> {
        self.entries.first().map(|(_, tube)| *tube)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn tubes(&self) -> impl Iterator<Item = TubeId> {
        self.entries.iter().map(|(_, tube)| *tube)
    }

    /// The first tube that `scope` permits.
    pub(crate) fn first_within(
        &self,
        scope: &WorkScope,
        permits: impl Fn(TubeId) -> bool,
    ) -> Option<TubeId> {
        let mut views = self.views.lock();
        if !views.contains_key(scope) {
            let mut near = self.tubes().take(SKIPPED_MAX);
            let found = near.find(|tube| permits(*tube));
            if found.is_some() || self.entries.len() <= SKIPPED_MAX {
                return found;
            }
            trim(&mut views, self.entries.len());
            let permitted = self.entries.iter().filter(|(_, tube)| permits(*tube));
            views.insert(scope.clone(), permitted.copied().collect());
        }
        views[scope].first().map(|(_, tube)| *tube)
    }

    pub(crate) fn insert(&mut self, entry: (Rank, TubeId), is_within: impl Fn(&WorkScope) -> bool) {
        self.entries.insert(entry);
        let views = self.views.get_mut();
        for (_, view) in views.iter_mut().filter(|(scope, _)| is_within(scope)) {
            view.insert(entry);
        }
        trim(views, self.entries.len());
    }

    pub(crate) fn remove(&mut self, entry: (Rank, TubeId)) {
        self.entries.remove(&entry);
        self.views.get_mut().retain(|_, view| {
            view.remove(&entry);
            !self.entries.is_empty()
        });
    }
}

/// Keeps the views within their bounds.
fn trim(views: &mut BTreeMap<WorkScope, Entries>, tubes: usize) {
    if views.len() >= VIEWS_MAX {
        // Most are of tokens that have changed.
        views.clear();
    }
    // The scope of the largest view is the likeliest to find a tube without it.
    if views.values().map(BTreeSet::len).sum::<usize>() > tubes * VIEW_ENTRIES_PER_TUBE_MAX
        && let Some((scope, _)) = views.iter().max_by_key(|(_, view)| view.len())
    {
        views.remove(&scope.clone());
    }
}
