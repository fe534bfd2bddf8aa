//! Decides the leader's next change of the membership.
//!
//! A member at a known address is replaced whatever the lists say. Any other change needs one list that a majority of
//! the voters supports, and that no reachable peer in it contradicts. After such a change the list still has that
//! support, so peers with different lists cannot undo each other's changes.

use std::collections::BTreeSet;

use crate::declaration::CORE_PEERS;
use crate::report::{Stop, Survey, joined, members, report};
use beanpole_protocol::admin::{ClusterStatus, Contact, MemberStatus, Request, Role};

type List = BTreeSet<String>;

/// The list that the membership follows. The error says why there is none. `survey` includes the leader.
pub(crate) fn agreed_list(status: &ClusterStatus, survey: &Survey) -> Result<List, String> {
    let voters: Vec<_> = status.members.iter().filter(|it| it.role != Role::Learner).collect();
    let list_of = |address: &String| report(survey, address).map(|it| &it.peers);
    let lists: BTreeSet<&List> = voters.iter().filter_map(|it| list_of(&it.address)).collect();
    let is_agreed = |list: &&&List| {
        // A supervisor may give no new list to the members that it is stopping, and those can be the majority.
        let keeps_core =
            voters.iter().filter(|it| list_of(&it.address) == Some(list)).count() >= CORE_PEERS;
        let is_leaving = |address: &String| {
            keeps_core && members(survey).any(|(at, it)| at == address && it.stop > Stop::No)
        };
        // A running voter that does not answer has another secret, or is not declared yet: its list is unknown.
        let supports = |voter: &&&MemberStatus| match list_of(&voter.address) {
            Some(own) => own == **list || is_leaving(&voter.address),
            None => !is_up(voter) && list.contains(&voter.address),
        };
        2 * voters.iter().filter(supports).count() > voters.len()
            && list.iter().filter_map(list_of).all(|own| own == **list)
    };
    if let [list] = lists.iter().filter(is_agreed).collect::<Vec<_>>()[..] {
        return Ok((*list).clone());
    }
    let told = survey.iter().map(|(address, answer)| match answer {
        Ok(report) => format!("{address} lists {}", joined(&report.peers)),
        Err(why) => format!("{address} does not answer: {why}"),
    });
    Err(format!(
        "no member is added or removed until the peer lists agree: {}",
        told.collect::<Vec<_>>().join("; ")
    ))
}

/// The next request, if any. The error says why the membership differs from the list and stays so.
pub(crate) fn next(
    status: &ClusterStatus,
    agreed: Result<&List, &String>,
    survey: &Survey,
) -> Result<Option<Request>, String> {
    let known: List = status.members.iter().map(|it| it.address.clone()).collect();
    let is_wanted = |address: &&String| agreed.map_or(true, |list| list.contains(*address));
    let new = agreed.into_iter().flatten().filter(|address| !known.contains(*address));
    let mut obstacle = None;
    for address in known.iter().filter(is_wanted).chain(new) {
        match needs_adding(status, address, survey) {
            Ok(true) => return Ok(Some(Request::Add { address: address.clone() })),
            Ok(false) => {}
            Err(why) => obstacle = obstacle.or(Some(why)),
        }
    }
    let list = agreed.map_err(String::clone)?;
    let votes = |address: &String| {
        status.members.iter().any(|it| it.address == *address && it.role != Role::Learner)
    };
    let unlisted = status.members.iter().filter(|it| !list.contains(&it.address));
    // A voter leaves only when its successors vote. Those that are down go first, and the leader last.
    let leaving = unlisted
        .filter(|it| it.role == Role::Learner || list.iter().all(votes))
        .min_by_key(|it| (is_up(it), it.role == Role::Leader));
    match (leaving, obstacle) {
        (Some(member), _) => Ok(Some(Request::Remove { member: member.id })),
        (None, Some(why)) => Err(why),
        (None, None) => Ok(None),
    }
}

/// Whether the process at `address` has an id of this cluster, and is not yet the only voter there.
fn needs_adding(status: &ClusterStatus, address: &str, survey: &Survey) -> Result<bool, String> {
    let there: Vec<_> = status.members.iter().filter(|it| it.address == address).collect();
    let peer = match survey.get(address) {
        Some(Ok(report)) => report.member.as_ref(),
        Some(Err(why)) if there.is_empty() => {
            return Err(format!(
                "the listed peer {address} is not a member, and is unreachable: {why}"
            ));
        }
        _ => None,
    };
    let Some(peer) = peer else { return Ok(false) };
    if peer.cluster != status.cluster {
        let is_newer = members(survey)
            .any(|(_, it)| it.cluster == status.cluster && it.generation < peer.generation);
        let advice = match is_newer {
            true => {
                "that was restored or recovered later. To keep it, empty the other peers, and restart them. To keep \
                 the jobs of this cluster instead, empty that peer"
            }
            false => "if its jobs are not needed, empty its data directory, and restart it",
        };
        return Err(format!(
            "the listed peer {address} has the data of another cluster, {}: {advice}",
            peer.cluster
        ));
    }
    match status.members.iter().find(|it| it.id == peer.id) {
        Some(member) if member.address != address => Err(format!(
            "the peer {address} has the data of member {}, whose address is {}: move the data back, or delete it",
            member.id, member.address
        )),
        // Adding it would remove the others at its address, of which one has replaced it.
        _ if there.iter().any(|it| it.id > peer.id && it.role != Role::Learner) => Ok(false),
        Some(member) => Ok(member.role == Role::Learner || there.len() > 1),
        None => Ok(true),
    }
}

pub(crate) fn is_up(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Here | Contact::Heard)
}
