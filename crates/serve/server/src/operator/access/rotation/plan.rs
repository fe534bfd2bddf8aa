//! Derives the state of a rotation, and its next step, from the members' reports. It is pure.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_protocol::admin::{KeysReport, RotationStatus, RotationStep};

/// The most hosts or fleets that a status names, so that it fits into a message with the longest names.
pub(super) const NAMED_MAX: usize = 200;

/// The report of each member, or why there is none.
pub(super) type Reports = BTreeMap<u64, Result<KeysReport, String>>;

/// The CA to which `own` is moving, or has moved ahead of other members.
pub(super) fn goal<'a>(own: &'a KeysReport, reports: &Reports) -> Option<&'a str> {
    let is_wanted =
        || answered(reports).any(|it| it.next.as_ref().is_some_and(|it| it.0 == own.ca));
    own.next.as_ref().map(|it| it.0.as_str()).or_else(|| is_wanted().then_some(own.ca.as_str()))
}

/// Why no step can be taken, if that is so. Every step needs all members.
pub(super) fn obstacle(own: &KeysReport, reports: &Reports) -> Option<String> {
    let goal = goal(own, reports);
    reports.iter().find_map(|(member, report)| match report {
        Err(why) => Some(format!(
            "member {member} {why}. Every member must take part: fix that, or run `beanpole cluster remove {member}`"
        )),
        Ok(report) if goal.is_some_and(|goal| taken(report, goal).is_some()) => None,
        Ok(KeysReport { next: Some((_, step)), .. }) if *step > RotationStep::Trust => Some(format!(
            "member {member} has new keys that the leader lacks: run `beanpole cluster transfer {member}`"
        )),
        Ok(report) if report.ca != own.ca => {
            Some(format!("member {member} has another CA than the leader: replace it"))
        }
        Ok(_) => None,
    })
}

/// The next step to `goal`, and the members that have to take it. `None` when all have finished.
pub(super) fn next_step(reports: &Reports, goal: &str) -> Option<(RotationStep, Vec<u64>)> {
    let lowest = lowest(reports, goal);
    let step = match lowest {
        None => RotationStep::Trust,
        Some(RotationStep::Trust) => RotationStep::Sign,
        Some(RotationStep::Sign) => RotationStep::Announce,
        Some(RotationStep::Announce) => RotationStep::Retire,
        Some(RotationStep::Retire) => return None,
    };
    let is_behind = |report: &KeysReport| taken(report, goal) == lowest;
    let behind = reports.iter().filter(|(_, report)| report.as_ref().is_ok_and(is_behind));
    Some((step, behind.map(|(member, _)| *member).collect()))
}

/// `hosts` are the names of all hosts that have to follow.
pub(super) fn status(
    own: &KeysReport,
    reports: &Reports,
    mut hosts: Vec<String>,
) -> RotationStatus {
    let rotating = answered(reports).filter(|it| it.next.is_some());
    let ahead = rotating.max_by_key(|it| it.next.as_ref().map(|next| next.1));
    let goal = ahead.and_then(|it| it.next.as_ref()).map(|next| next.0.as_str());
    let furthest = goal.and_then(|goal| answered(reports).filter_map(|it| taken(it, goal)).max());
    let behind = |(member, report): (&u64, &Result<KeysReport, String>)| match report {
        Err(why) => Some(format!("member {member} {why}")),
        Ok(report) => {
            (taken(report, goal?) < furthest).then(|| format!("member {member} is a step behind"))
        }
    };
    let newest = goal.unwrap_or(&own.ca);
    let current = answered(reports).filter(|it| taken(it, newest).is_some());
    let followers: BTreeSet<&String> = current.flat_map(|it| &it.followers).collect();
    hosts.retain(|host| !followers.contains(host));
    RotationStatus {
        ca: ahead.unwrap_or(own).ca.clone(),
        is_under_way: goal.is_some(),
        step: goal.and_then(|goal| lowest(reports, goal)),
        members: reports.keys().copied().collect(),
        recipients: answered(reports).flat_map(|it| it.recipients.iter().copied()).collect(),
        members_behind: reports.iter().filter_map(behind).collect(),
        hosts_behind_count: hosts.len(),
        hosts_behind: hosts.into_iter().take(NAMED_MAX).collect(),
        trunks: answered(reports).map(|it| it.trunks).max().unwrap_or(0),
        ..RotationStatus::default()
    }
}

/// The first of `hosts` that are not known to trust a CA which outlasts another rotation.
pub(super) fn at_risk(reports: &Reports, hosts: &[String]) -> Vec<String> {
    let safe: BTreeSet<&String> =
        answered(reports).flat_map(|it| it.followers.iter().chain(&it.recent)).collect();
    hosts.iter().filter(|it| !safe.contains(it)).take(NAMED_MAX / 4).cloned().collect()
}

/// The last step to `goal` that a member has taken.
fn taken(report: &KeysReport, goal: &str) -> Option<RotationStep> {
    match &report.next {
        Some((ca, step)) if ca == goal => Some(*step),
        _ => (report.ca == goal).then_some(RotationStep::Retire),
    }
}

fn lowest(reports: &Reports, goal: &str) -> Option<RotationStep> {
    reports.values().map(|report| taken(report.as_ref().ok()?, goal)).min().flatten()
}

fn answered(reports: &Reports) -> impl Iterator<Item = &KeysReport> {
    reports.values().flatten()
}

#[cfg(test)]
mod tests {
    use super::RotationStep::{Announce, Retire, Sign, Trust};
    use super::*;

    fn at(ca: &str, next: Option<(&str, RotationStep)>) -> KeysReport {
        let next = next.map(|(ca, step)| (ca.to_owned(), step));
        KeysReport { ca: ca.to_owned(), next, ..KeysReport::default() }
    }

    fn of(reports: &[KeysReport]) -> Reports {
        (1..).zip(reports.iter().cloned().map(Ok)).collect()
    }

    #[test]
    fn the_members_that_are_furthest_behind_take_the_next_step() {
        let on = |step| at("old", Some(("new", step)));
        let cases = [
            ([on(Trust), at("old", None)], Some((Trust, vec![2]))),
            ([on(Trust), at("old", Some(("abandoned", Trust)))], Some((Trust, vec![2]))),
            ([on(Trust), on(Trust)], Some((Sign, vec![1, 2]))),
            ([on(Announce), at("old", None)], Some((Trust, vec![2]))),
            ([on(Sign), on(Announce)], Some((Announce, vec![1]))),
            ([at("new", None), on(Announce)], Some((Retire, vec![2]))),
            ([on(Announce), at("new", None)], Some((Retire, vec![1]))),
        ];
        for (members, expected) in cases {
            let reports = of(&members);
            assert_eq!(obstacle(&members[0], &reports), None, "{members:?}");
            assert_eq!(goal(&members[0], &reports), Some("new"), "{members:?}");
            assert_eq!(next_step(&reports, "new"), expected, "{members:?}");
            let status = status(&members[0], &reports, Vec::new());
            assert_eq!((status.is_under_way, status.ca.as_str()), (true, "old"), "{members:?}");
        }
        assert_eq!(next_step(&of(&[at("new", None), at("new", None)]), "new"), None);
    }

    #[test]
    fn keys_that_a_member_signs_with_are_never_replaced() {
        let members = [at("old", None), at("old", Some(("new", Sign)))];
        assert!(obstacle(&members[0], &of(&members)).unwrap().contains("transfer 2"));
        let members = [at("old", None), at("old", Some(("abandoned", Trust)))];
        assert_eq!(obstacle(&members[0], &of(&members)), None);
        assert_eq!(goal(&members[0], &of(&members)), None);
    }

    #[test]
    fn a_silent_member_stops_the_rotation_and_is_named() {
        let own = at("old", Some(("new", Trust)));
        let reports = [(1, Ok(own.clone())), (2, Err("is unreachable".to_owned()))].into();
        assert!(obstacle(&own, &reports).unwrap().contains("cluster remove 2"));
        let status = status(&own, &reports, Vec::new());
        assert_eq!(
            (status.step, status.members_behind),
            (None, vec!["member 2 is unreachable".to_owned()])
        );
    }
}
