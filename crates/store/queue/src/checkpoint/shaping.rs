//! Restores pools and rate limits. Their records may precede the tubes, so they are applied last.

use std::collections::BTreeMap;

use beanpole_planted::{self as planted, Bug};

use crate::ids::TubeId;
use crate::state::validation::{Item, RestoreError, contradiction, require};
use crate::state::{BlockedBy, PersistedPool, PersistedShaping, Queue};

#[derive(Default)]
pub(super) struct ShapingRecords {
    pub(super) pools: BTreeMap<TubeId, PersistedPool>,
    pub(super) tubes: BTreeMap<TubeId, PersistedShaping>,
}

impl Queue {
    /// Needs the jobs and the waiters. All tubes must take their rules afterwards.
    pub(super) fn derive_shaping(&mut self, records: ShapingRecords) -> Result<(), RestoreError> {
        for (id, scope) in self.wait_scopes.iter() {
            let blocked_by = self.sessions.get(id).map(|session| session.persisted.blocked_by);
            let waits = matches!(blocked_by, Some(BlockedBy::Reserve { .. }));
            require(waits, Item::Session(*id), "has a scope but does not wait")?;
            self.tables.scope_bytes += scope.bytes();
        }
        for (id, persisted) in records.tubes {
            let tube = self.tubes.change(&id);
            let tube = tube.ok_or(contradiction(Item::Tube(id), "is shaped but does not exist"))?;
            tube.shaping.get_or_insert_default().persisted.ticket = persisted.ticket;
            self.tables.shaped_tubes += 1;
            self.set_pace(id, persisted.pace.filter(|_| !planted::is(Bug::PaceForgotten)));
        }
        self.open_pools(&records.pools);
        records.pools.keys().try_for_each(|id| {
            require(self.shaped.pools.contains_key(id), Item::Tube(*id), "is a pool without a rule")
        })
    }
}
