//! Restores pools and rate limits. Their records may precede the tubes, so they are applied last.

use std::collections::BTreeMap;

use beanpole_planted::{self as planted, Bug};

use crate::ids::TubeId;
use crate::state::validation::{Item, RestoreError, contradiction, require};
use crate::state::{Account, BlockedBy, PersistedPool, PersistedShaping, Queue, VirtualClock};

#[derive(Default)]
pub(super) struct ShapingRecords {
    pub(super) pools: BTreeMap<TubeId, PersistedPool>,
    pub(super) tubes: BTreeMap<TubeId, PersistedShaping>,
    pub(super) clocks: BTreeMap<TubeId, VirtualClock>,
    pub(super) accounts: BTreeMap<TubeId, Account>,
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
        for (id, account) in records.accounts {
            let tube = self.tubes.change(&id);
            let tube = tube.filter(|tube| account.is_valid(tube.reserved, self.next.wait));
            let tube = tube.ok_or(contradiction(Item::Tube(id), "has an invalid account"))?;
            self.tables.shaped_tubes += u64::from(tube.shaping.is_none());
            tube.shaping.get_or_insert_default().account = account;
        }
        self.open_pools(&records.pools);
        for (id, clock) in records.clocks {
            let pool = self.shaped.pools.get_mut(&id);
            pool.ok_or(contradiction(Item::Tube(id), "has a clock but is no pool"))?.clock = clock;
        }
        records.pools.keys().try_for_each(|id| {
            require(self.shaped.pools.contains_key(id), Item::Tube(*id), "is a pool without a rule")
        })
    }
}
