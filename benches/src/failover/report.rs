//! Writes the results as a Markdown table: waits, and counts that must be zero.

use std::time::Duration;

use super::{
    fault::{Fault, Role},
    round::Outcome,
};
use crate::common::spread::Spread;

const HEAD: &str = "
The wait is that of the slowest put or delete of a round, in ms: while a member is lost (median [least-most] of the rounds), and at
worst without a fault and while the member comes back. The counts are of all rounds of this build, and must be zero.

| fault | of the | released | this build | / released | writes/s | without | coming back | errors | lost | doubled | held twice | back |
|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|
";

/// All rounds of one fault and role.
pub(crate) struct Case {
    pub(crate) fault: Fault,
    pub(crate) role: Role,
    pub(crate) released: Vec<Outcome>,
    pub(crate) current: Vec<Outcome>,
}

#[derive(Default)]
pub(crate) struct Report(Vec<Case>);

impl Report {
    pub(crate) fn add(&mut self, case: Case) {
        self.0.push(case);
    }

    /// Whether this build has lost, doubled or reserved no job twice, and no command got an error.
    pub(crate) fn all_zeros_are_zero(&self) -> bool {
        self.outcomes().all(|outcome| outcome.verdict.is_clean())
    }

    pub(crate) fn to_markdown(&self) -> String {
        let troubles = self.outcomes().flat_map(|outcome| &outcome.verdict.described);
        let lines = self.0.iter().map(row).chain(troubles.map(|it| format!("\n- {it}")));
        lines.fold(HEAD.to_owned(), |text, line| text + &line + "\n")
    }

    fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.0.iter().flat_map(|case| &case.current)
    }
}

fn row(Case { fault, role, released, current }: &Case) -> String {
    let waits = |rounds: &[Outcome]| Spread::of(rounds.iter().map(|it| milliseconds(it.wait)));
    let worst = |wait: fn(&Outcome) -> Duration| {
        milliseconds(current.iter().map(wait).max().unwrap_or_default())
    };
    let broken = |name| current.iter().filter_map(|it| it.verdict.broken.get(name)).sum::<u64>();
    format!(
        "| {fault} | {role} | {:.0} | {:.0} | {:.2} | {:.0} | {:.0} | {:.0} | {} | {} | {} | {} | {} |",
        waits(released),
        waits(current),
        waits(current).median / waits(released).median,
        Spread::of(current.iter().map(|outcome| outcome.rate)).median,
        worst(|it| it.wait_before),
        worst(|it| it.wait_healing),
        current.iter().map(|outcome| outcome.verdict.troubles).sum::<usize>(),
        broken("Q1"),
        broken("Q8"),
        broken("Q3"),
        broken("Q2"),
    )
}

/// The line that shows the progress after a round.
pub(crate) fn progress(fault: Fault, role: Role, number: u32, outcome: &Outcome) -> String {
    let verdict = if outcome.verdict.is_clean() {
        String::new()
    } else {
        format!("  {:#?}", outcome.verdict)
    };
    format!(
        "{fault:<12} of the {role:<9} round {number:>3}  {:>6.0}/s  without {:>4.0} ms  \
         wait {:>5.0} ms  coming back {:>5.0} ms{verdict}",
        outcome.rate,
        milliseconds(outcome.wait_before),
        milliseconds(outcome.wait),
        milliseconds(outcome.wait_healing),
    )
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
