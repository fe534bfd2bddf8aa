//! A created cluster of three members, and its views.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::get;
use crate::support::{MEMBER, Machine, PATIENCE, Process, wait_for_log, wait_until};

pub(super) struct Scene {
    pub(super) servers: [Process; 3],
    /// The first one has a console.
    pub(super) members: [Machine; 3],
}

impl Scene {
    /// The last member gets these environment variables.
    pub(super) fn start(variables: &[(&str, &str)]) -> Self {
        let members = [Machine::new(), Machine::new(), Machine::with_variables(variables)];
        let [first, second, third] = &members;
        Self {
            servers: [first.create("--console"), second.join(first, ""), third.join(first, "")],
            members,
        }
    }

    /// Waits until all views of the first member have exactly these kinds. The status comes last, because it would tell
    /// the member what the other views have to find out by themselves.
    #[track_caller]
    pub(super) fn expect(&self, kinds: &[&str]) {
        let (member, expected) = (&self.members[0], BTreeSet::from_iter(kinds.iter().copied()));
        let in_metrics = || format!("{:?}\n", raised(&get(member.port + 80, "/metrics").body));
        wait_for_log(in_metrics, &format!("{expected:?}"));
        wait_until(&format!("all views have {kinds:?}"), PATIENCE, || {
            let top = member.json(&format!("top --once {MEMBER}"));
            let console = Visitor::at(member).get("/").body;
            let in_console = console
                .split("<b>")
                .filter_map(|it| Some(it.split_once("):</b>")?.0.split_once(" (")?.1));
            let status = member.json(&format!("cluster status {MEMBER}"));
            [listed(&top["cluster"]), in_console.collect(), listed(&status)]
                .iter()
                .all(|it| *it == expected)
        });
    }
}

/// The kinds of problems and advice in a page of metrics.
pub(super) fn raised(metrics: &str) -> BTreeSet<&str> {
    let lines = metrics
        .lines()
        .filter(|it| it.starts_with("beanpole_problem{") || it.starts_with("beanpole_advice{"));
    lines.filter(|it| it.ends_with(" 1")).filter_map(|it| it.split('"').nth(1)).collect()
}

/// The same in the JSON of a status.
pub(super) fn listed(status: &Value) -> BTreeSet<&str> {
    let lists = ["problems", "advisories"].into_iter().filter_map(|key| status[key].as_array());
    lists.flatten().filter_map(|it| it["kind"].as_str()).collect()
}
