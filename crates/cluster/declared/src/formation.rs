//! Decides the next step of a peer whose data directory is empty.
//!
//! The peer with the lowest address is the *founder*. It chooses a cluster id, and forms that cluster when all listed
//! peers have promised it. A peer that has promised stays empty until the founder has formed the cluster or dropped its
//! own promise. So the answers of a survey, which come at different times, prove that all peers were empty at once.

use std::collections::BTreeSet;

use crate::declaration::Declaration;
use crate::report::{Promise, Report, Survey, joined, members, report};
use beanpole_planted::{self as planted, Bug};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Choose a cluster id, and promise it.
    Propose,
    Promise(Promise),
    /// Drop the promise.
    Release,
    /// Become the first member of the promised cluster.
    Form,
    Join {
        cluster: String,
        leader: String,
        ca: String,
    },
    /// With the reason.
    Wait(String),
    /// The others are about to take their steps.
    Pause,
}

/// `survey` has the listed peers except for `own`, and the founder of `promise`.
pub(crate) fn decide(
    own: &str,
    declaration: &Declaration,
    promise: Option<&Promise>,
    survey: &Survey,
) -> Step {
    let list = declaration.list();
    let founder = list.first().map_or(own, String::as_str);
    let has_data = members(survey).next().is_some();
    match promise {
        Some(promise) if promise.founder == own && (has_data || founder != own) => {
            return Step::Release;
        }
        Some(promise) if promise.founder != own => return keep(promise, survey),
        _ => {}
    }
    if !list.contains(own) {
        return Step::Wait(format!("{own} is not in the peer list: {}", joined(&list)));
    }
    if has_data {
        return join(survey);
    }
    if let Some(why) = obstacle(declaration, survey) {
        return Step::Wait(why);
    }
    let promise_of = |address: &str| report(survey, address).and_then(|it| it.promise.as_ref());
    match promise {
        None if founder == own => Step::Propose,
        None => match promise_of(founder).filter(|it| it.founder == founder) {
            Some(promise) => Step::Promise(promise.clone()),
            None => Step::Pause,
        },
        Some(promise) => {
            let mut asked = survey.iter().filter(|(_, it)| it.is_ok()).map(|(address, _)| address);
            match asked.all(|address| promise_of(address) == Some(promise)) {
                true => Step::Form,
                false => Step::Pause,
            }
        }
    }
}

/// Only the founder can release a peer from its promise.
fn keep(promise: &Promise, survey: &Survey) -> Step {
    let founder = &promise.founder;
    match survey.get(founder) {
        Some(Ok(report)) if report.promise.as_ref() != Some(promise) => Step::Release,
        Some(Err(why)) => Step::Wait(format!(
            "{founder} may have formed the cluster that this peer has promised to join, and is unreachable: {why}. \
             Start it. If it is gone for good, delete the file `promise` in the data directory, and restart this peer"
        )),
        _ => Step::Pause,
    }
}

/// A restore or recovery supersedes the members that remain of its predecessor.
fn join(survey: &Survey) -> Step {
    let generation = members(survey).map(|(_, it)| it.generation).max();
    let newest = || members(survey).filter(|(_, it)| Some(it.generation) == generation);
    let addresses = joined(newest().map(|(address, _)| address));
    if newest().map(|(_, it)| &it.cluster).collect::<BTreeSet<_>>().len() > 1 {
        return Step::Wait(format!(
            "{addresses} belong to different clusters: stop the peers of the wrong one, and move the contents of their data directories elsewhere"
        ));
    }
    match newest().find_map(|(_, it)| Some((it, it.leader.clone()?))) {
        Some((it, leader)) => Step::Join { cluster: it.cluster.clone(), leader, ca: it.ca.clone() },
        None => Step::Wait(format!(
            "the cluster of {addresses} has no quorum, so this empty peer cannot join it, and no second cluster is \
             formed. Start the other members with their data. If that is lost, the survivor's log says how to recover"
        )),
    }
}

/// Why no cluster can be formed, although no reachable peer has data.
fn obstacle(declaration: &Declaration, survey: &Survey) -> Option<String> {
    let list = declaration.list();
    let of_peer = |(address, answer): (&String, &Result<_, String>)| match answer {
        Err(_) if planted::is(Bug::FormsWithoutAll) => None,
        Err(why) => Some(format!(
            "{address} may have data, and is unreachable: {why}. A new cluster forms only when all peers are running"
        )),
        Ok(Report { peers, .. }) => {
            (*peers != list).then(|| format!("{address} has another peer list: {}", joined(peers)))
        }
    };
    let is_off = "all peers are empty, and `form` is false: mount their data or restore a backup, or set it to true for \
                  a new, empty queue";
    survey.iter().find_map(of_peer).or_else(|| (!declaration.may_form).then(|| is_off.to_owned()))
}
