//! Deliberately wrong code, which runs only when a bug of [`beanpole_planted`] is switched on.

use beanpole_queue::{Action, Batch, Op, Part};

/// For `Bug::DeleteNotLogged`: replaces each delete with a touch, so that op numbers do not change.
pub(super) fn without_deletes(batch: &Batch) -> Batch {
    let kept = |op: &Op| match op.action {
        Action::Delete { job } => Op { action: Action::Touch { job }, ..op.clone() },
        _ => op.clone(),
    };
    let mut batch = batch.clone();
    for part in &mut batch.parts {
        if let Part::Ops { ops, .. } = part {
            *ops = ops.iter().map(kept).collect();
        }
    }
    batch
}
