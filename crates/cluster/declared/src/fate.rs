//! Decides whether a member's data can no longer serve its cluster.

use std::collections::BTreeMap;
use std::fmt;

use crate::declaration::Declaration;
use crate::report::{MemberReport, Survey, members};

/// Why a member has to give up its data directory as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// Its cluster has removed it, and so has all its jobs.
    Removed,
    /// It was started from an old copy of its directory, and the others have a quorum.
    RolledBack,
    /// Other peers belong to a cluster that was restored or recovered later.
    Superseded,
    /// The quorum is lost, and the operator has chosen this member to found the successor.
    Recover,
    /// A part of its log or its vote is lost, and the others have a quorum.
    DamagedLog,
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Removed => "this member was removed from its cluster",
            Self::RolledBack => "this member's data directory is an old copy",
            Self::Superseded => {
                "other peers belong to a cluster that was restored or recovered later"
            }
            Self::Recover => "the declaration tells this member to recover the cluster",
            Self::DamagedLog => "this member's log is damaged",
        })
    }
}

pub(crate) fn decide(
    own: &MemberReport,
    is_rolled_back: bool,
    declaration: &Declaration,
    survey: &Survey,
) -> Option<Fate> {
    let fellows = || members(survey).map(|(_, it)| it).filter(|it| it.cluster == own.cluster);
    if fellows().any(|it| it.is_asker_removed) {
        return Some(Fate::Removed);
    }
    if is_rolled_back {
        return fellows().any(|it| it.leader.is_some()).then_some(Fate::RolledBack);
    }
    let mut successors = BTreeMap::<&str, usize>::new();
    for (address, it) in members(survey) {
        let is_newer = it.generation > own.generation && it.leader.is_some();
        *successors.entry(&it.cluster).or_default() +=
            usize::from(is_newer && declaration.peers.contains(address));
    }
    let needed = if is_restored_alone(own) { 1 } else { declaration.peers.len() / 2 + 1 };
    if successors.values().any(|count| *count >= needed) {
        return Some(Fate::Superseded);
    }
    let word = recovery_word(own, declaration, survey)?;
    (declaration.recover.as_ref() == Some(&word)).then_some(Fate::Recover)
}

/// Whether one newer peer supersedes this member. If a backup is restored on several peers, each is a cluster of one,
/// and none would ever have most peers.
pub(crate) fn is_restored_alone(own: &MemberReport) -> bool {
    own.generation > 0 && own.voters.len() == 1
}

/// The word that makes this voter recover; `None` unless too many are lost for a quorum. So a word that stays in a
/// declaration does nothing in a later outage. Only the reachable survivors with the newest log have one.
pub(crate) fn recovery_word(
    own: &MemberReport,
    declaration: &Declaration,
    survey: &Survey,
) -> Option<String> {
    // A successor that is still a learner cannot vote in its place.
    let is_lost = |(id, address): &(&u64, &String)| match survey.get(*address) {
        Some(Ok(report)) => {
            report.member.as_ref().is_none_or(|it| it.cluster != own.cluster || it.id != **id)
        }
        Some(Err(_)) => !declaration.peers.contains(address),
        None => **id != own.id && own.voters.get(&own.id) == Some(address),
    };
    let lost = own.voters.iter().filter(is_lost).count();
    let is_led = own.leader.is_some() || members(survey).any(|(_, it)| it.leader.is_some());
    let votes = |it: &MemberReport| it.cluster == own.cluster && it.voters.contains_key(&it.id);
    let is_behind = members(survey).any(|(_, it)| votes(it) && it.log_end > own.log_end);
    (!is_led && votes(own) && !is_behind && 2 * lost >= own.voters.len())
        .then(|| word_of(&own.cluster, own.id))
}

pub(crate) fn word_of(cluster: &str, member: u64) -> String {
    format!("lost-{cluster:.8}-{member}")
}
