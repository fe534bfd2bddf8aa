//! Q17, Q19 and Q21: promises whose expected results are known during the run, and recorded as audits.
//!
//! *Q17*: after each bulk command, the operator's tubes hold exactly the expected jobs, and each job that
//! failed is in the dead-letter tube once (`operations`).
//!
//! *Q19*: commands beyond a client's permissions are refused and change nothing, also after a revocation and
//! for a job that a rule has moved (`operations/tenant.rs`, `faults/revocation.rs`).
//!
//! *Q21*: members use valid new certificates and no others, report a rollback, and reject a clone
//! (`faults/renewal.rs`, `faults/vm_snapshot.rs`).

use super::Finding;
use crate::history::{History, Topic};

pub(super) fn check(history: &History, topic: Topic) -> Finding {
    let mut finding = Finding::default();
    for audit in history.audits.iter().filter(|audit| audit.topic == topic) {
        finding.cases += 1;
        if let Some(problem) = &audit.problem {
            finding.break_with(format!("{}: {problem}", audit.what), Vec::new());
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::super::{judge, verdict};
    use super::*;
    use crate::history::Audit;

    #[test]
    fn a_failed_audit_breaks_the_promise_of_its_topic() {
        for (topic, name) in [
            (Topic::Tubes, "Q17"),
            (Topic::Backups, "Q18"),
            (Topic::Permissions, "Q19"),
            (Topic::Safeguards, "Q21"),
        ] {
            let mut history = History::default();
            history.audits.push(Audit::new(topic, "first", None));
            assert!(verdict(&history, &judge(&history)).broken.is_empty());
            history.audits.push(Audit::new(topic, "second", Some("wrong".to_owned())));
            assert_eq!(verdict(&history, &judge(&history)).broken, [name]);
        }
    }

    #[test]
    fn a_production_run_without_audits_is_no_pass() {
        let mut history = History::default();
        (history.head.has_operator, history.head.has_tokens) = (true, true);
        assert!(verdict(&history, &judge(&history)).untested.ends_with(&["Q17", "Q18", "Q19"]));
    }
}
