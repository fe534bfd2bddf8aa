//! Tests all checks with a simulated server, which works correctly or has one bug, and with simulated
//! clients, some of whose commands are lost or late.
//!
//! The correct server must break no promise with any seed. Each bug must be found by the check for it.

mod clients;
mod server;

use super::judge;
use clients::Run;
use server::Fault;

/// The seeds to try. `BEANPOLE_SEEDS` is their number, or else `default`.
fn seeds(default: u64) -> std::ops::Range<u64> {
    let count = std::env::var("BEANPOLE_SEEDS").ok().and_then(|text| text.parse().ok());
    0..count.unwrap_or(default)
}

#[test]
fn a_correct_server_breaks_no_promise() {
    for seed in seeds(3) {
        let history = Run::new(seed, Fault::None).history();
        for (invariant, finding) in judge(&history) {
            let first = finding.violations.first().map(|violation| {
                let records = violation.records.iter().map(|&place| &history.records[place]);
                (violation.what.clone(), records.collect::<Vec<_>>())
            });
            assert_eq!(first, None, "seed {seed}, {}", invariant.name);
            let cases_min = match invariant.name {
                // These need members or an agent, and of Q14 most does.
                "Q10" | "Q13" | "Q16" => 0,
                // These need an operator or the production setup.
                "Q17" | "Q18" | "Q19" | "Q20" | "Q21" => 0,
                "Q14" => 1,
                _ => 20,
            };
            assert!(finding.cases >= cases_min, "seed {seed}, {}", invariant.name);
        }
    }
}

#[test]
fn each_bug_is_found_by_its_check() {
    let wrong = [
        (Fault::LosesPuts, "Q1"),
        (Fault::ForgetsDeletes, "Q2"),
        (Fault::HalvesTimeToRun, "Q3"),
        (Fault::ForgetsTimeToRun, "Q14"),
        (Fault::ForgetsHolds, "Q3"),
        (Fault::FreesBuried, "Q4"),
        (Fault::YoungestFirst, "Q6"),
        (Fault::IgnoresPriority, "Q6"),
        (Fault::HalvesDelays, "Q7"),
        (Fault::GivesIdsTwice, "Q8"),
        (Fault::PutsTwice, "Q8"),
        (Fault::CountsDrift, "Q9"),
        (Fault::ForgetsKeys, "Q5"),
        (Fault::TakesAnyBody, "Q5"),
        (Fault::IgnoresTouch, "Q11"),
        (Fault::BuriesNothing, "Q11"),
        (Fault::AnswersFromMemory, "Q12"),
        (Fault::ChangesBodies, "Q15"),
    ];
    for (fault, name) in wrong {
        let is_caught = |seed| {
            let findings = judge(&Run::new(seed, fault).history());
            findings.iter().any(|(known, found)| known.name == name && found.broken > 0)
        };
        assert!(seeds(3).any(is_caught), "{fault:?} is not caught by {name}");
    }
}
