//! Acts as an operator who completes an interrupted change of members, and only knows what the members report.
//!
//! The operator repeats the request. If a member is lost for good, or a refusal persists, the operator runs
//! the commands that the refusal names. A listed member that does not exist is removed, and one without a
//! vote is added again.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use beanpole_testbed::clock::now;
use beanpole_testbed::{Cluster, Status};

/// How long a change may take, with all refusals.
const LIMIT: Duration = Duration::from_secs(120);
/// How long a refusal, or a member without a vote, may be the effect of a fault that is over.
const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// A requested change, and its progress.
pub(super) struct Wish {
    /// The request.
    pub(super) request: Value,
    /// The indexes of all members after the change.
    pub(super) wanted: Vec<usize>,
    /// Whether a member has lost its data, so that waiting for it is useless.
    pub(super) is_lost: bool,
    /// Requests and answers, as text.
    pub(super) words: Vec<String>,
}

impl Wish {
    /// Completes the change. `answer` is that to the first request.
    ///
    /// # Errors
    ///
    /// The members name no way to complete the change. The error has all their answers.
    pub(super) fn bring_about(
        &mut self,
        cluster: &mut Cluster,
        answer: Result<(), String>,
    ) -> Result<()> {
        let began = now();
        let mut is_done = answer.is_ok();
        self.note(&self.request.clone(), &answer)?;
        while !self.is_settled(cluster) {
            let waited = now() - began;
            let words = || format!("{}\n{}", self.words.join("; "), cluster.logs());
            ensure!(waited < LIMIT, "nobody tells a way on: {}", words());
            thread::sleep(RETRY_AFTER);
            let is_patient = waited < PATIENCE && !self.is_lost;
            let Some(via) = self.spokesman(cluster) else { continue };
            let next = match cluster.status(via) {
                _ if !is_done => Some(self.request.clone()),
                Ok(status) if !is_patient => self.named_by(&status, cluster),
                _ => None,
            };
            let Some(next) = next else { continue };
            let answer = cluster.change(via, &next);
            self.note(&next, &answer)?;
            match answer {
                Ok(()) => is_done = true,
                Err(why) if !is_patient => {
                    for named in advice(&why) {
                        let answer = cluster.change(via, &named);
                        self.note(&named, &answer)?;
                    }
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Whether the members are as wanted, and all have a vote and are in step.
    fn is_settled(&self, cluster: &mut Cluster) -> bool {
        let Some(leader) = cluster.leader_now() else { return false };
        let Ok(status) = cluster.status(leader) else { return false };
        status.members.len() == self.wanted.len()
            && self.wanted.contains(&leader)
            && cluster.in_step(self.wanted.len())
            && self.named_by(&status, cluster).is_none()
    }

    /// A member that can answer: the leader, or one that was a member before.
    fn spokesman(&self, cluster: &mut Cluster) -> Option<usize> {
        let leader = cluster.leader_now().filter(|leader| self.wanted.contains(leader));
        leader.or_else(|| {
            let is_member =
                |place: &usize| cluster.status(*place).is_ok_and(|status| status.this_member > 0);
            self.wanted.iter().copied().find(is_member)
        })
    }

    /// The request that follows from the list of members: a listed member that does not exist has to be
    /// removed, and one that has no vote or is not in the list has to be added. `None` as long as a wanted
    /// member does not answer.
    fn named_by(&self, status: &Status, cluster: &Cluster) -> Option<Value> {
        let there = |place: &usize| {
            let id = cluster.status(*place).ok()?.this_member;
            Some((cluster.member_address(*place), id))
        };
        let wanted: Vec<(String, u64)> = self.wanted.iter().map(there).collect::<Option<_>>()?;
        let is_somebody = |id: u64| wanted.iter().any(|(_, wanted)| *wanted == id);
        if let Some(ghost) = status.members.iter().find(|member| !is_somebody(member.id)) {
            return Some(json!({"do": "remove", "member": ghost.id}));
        }
        let votes = |id: u64| {
            status.members.iter().any(|member| member.id == id && member.role != "learner")
        };
        let (address, _) = wanted.iter().find(|(_, id)| !votes(*id))?;
        Some(json!({"do": "add", "address": address}))
    }

    /// Keeps an answer.
    ///
    /// # Errors
    ///
    /// It is a refusal that does not say what to do.
    fn note(&mut self, request: &Value, answer: &Result<(), String>) -> Result<()> {
        let has_a_way_on = answer.as_ref().err().is_none_or(|why| names_a_way(why));
        let answer = answer.as_ref().map_or_else(String::as_str, |()| "done");
        let words = format!("{request}: {answer}");
        if self.words.last() != Some(&words) {
            self.words.push(words);
        }
        ensure!(has_a_way_on, "a refusal says nothing of how to go on: {answer}");
        Ok(())
    }
}

/// Whether a refusal says what to do. A member that ended meanwhile cannot say it.
fn names_a_way(refusal: &str) -> bool {
    let words = ["again", "first", "admin.sock"];
    words.iter().any(|word| refusal.contains(word)) || !advice(refusal).is_empty()
}

/// The requests that a refusal names: commands of `beanpole cluster` in backquotes.
fn advice(refusal: &str) -> Vec<Value> {
    let request = |quoted: &str| {
        let words: Vec<&str> = quoted.split_whitespace().collect();
        match words.strip_prefix(&["beanpole", "cluster"]).unwrap_or(&words) {
            ["add", address] => Some(json!({"do": "add", "address": address})),
            ["remove", member] => {
                let member: u64 = member.parse().ok()?;
                Some(json!({"do": "remove", "member": member}))
            }
            ["replace", member, address] => {
                let member: u64 = member.parse().ok()?;
                Some(json!({"do": "replace", "member": member, "address": address}))
            }
            _ => None,
        }
    };
    refusal.split('`').skip(1).step_by(2).filter_map(request).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_in_a_refusal_is_found_in_order() {
        let refusal = "member 1 is the only voter: `add 10.0.0.2:11400` first, and then `beanpole \
                       cluster remove 1`; or `replace 1 10.0.0.2:11400`, see `status`";
        let address = "10.0.0.2:11400";
        let expected = [
            json!({"do": "add", "address": address}),
            json!({"do": "remove", "member": 1}),
            json!({"do": "replace", "member": 1, "address": address}),
        ];
        assert_eq!(advice(refusal), expected);
        for text in ["there is no member 4", "`remove ID`", "`add` the others", "an odd `"] {
            assert_eq!(advice(text), Vec::<Value>::new(), "{text}");
        }
    }

    #[test]
    fn a_refusal_without_advice_is_noticed() {
        for (refusal, expected) in [
            ("another change is under way: ask again when it is over", true),
            ("member 1 is the only voter: `remove 2` is enough", true),
            ("the majority would be lost", false),
        ] {
            assert_eq!(names_a_way(refusal), expected, "{refusal}");
        }
    }
}
