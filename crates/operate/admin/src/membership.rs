//! Finds changes of the membership that are probably mistakes. Each text names the right command.

use beanpole_protocol::admin::{ClusterStatus, Contact, MemberStatus, Role, Setup};

/// Why `member` should be neither removed nor replaced, unless the operator insists.
pub fn obstacle_to_removal(status: &ClusterStatus, member: u64) -> Option<String> {
    let voters = || status.members.iter().filter(|it| it.role != Role::Learner);
    let address = &voters().find(|it| it.id == member && is_up(it))?.address;
    if status.setup == Some(Setup::Declared) {
        return Some(format!(
            "the peer list decides who is a member of this cluster, so member {member} would delete its data and \
             join again. Remove {address} from `peers` on all hosts instead, or pass --force"
        ));
    }
    let down = voters().find(|it| is_down(it))?;
    Some(format!(
        "member {member} is running, but member {0} at {1} is down, so the quorum would be at risk. Name member {0} \
         instead, or pass --force",
        down.id, down.address
    ))
}

/// Why an empty host should not join at `address`.
pub fn obstacle_to_address(status: &ClusterStatus, address: &str) -> Option<String> {
    // Only a leader knows who is running.
    status.leader?;
    let id = status.members.iter().find(|it| it.address == address && is_up(it))?.id;
    Some(format!(
        "member {id} is running at {address}: pass this host's own --address, or another --port"
    ))
}

/// Why an empty host should not join in the place of `member`.
pub fn obstacle_to_replacement(
    status: &ClusterStatus,
    member: u64,
    is_forced: bool,
) -> Option<String> {
    status.leader?;
    if status.members.iter().all(|it| it.id != member) {
        return Some(format!(
            "there is no member {member}: check the id with `beanpole cluster status`, or leave out --replace"
        ));
    }
    obstacle_to_removal(status, member).filter(|_| !is_forced)
}

/// Whether `status` shows for certain if it is a mistake to remove `member`. Only a leader knows who is running, and a member
/// that is silent for a moment looks like a stopped one. A command should read the status again, and prefer one that does.
pub fn is_conclusive(status: &ClusterStatus, member: Option<u64>) -> bool {
    let voters = || status.members.iter().filter(|it| it.role != Role::Learner);
    let is_silent = voters().any(|it| Some(it.id) == member && it.contact == Contact::Silent);
    let is_another_down = voters().any(|it| Some(it.id) != member && is_down(it));
    let is_leaders_view =
        status.leader.is_some() && voters().all(|it| it.contact != Contact::Unknown);
    is_leaders_view && !(is_silent && is_another_down)
}

/// Whether the member is known not to answer.
pub fn is_down(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Silent | Contact::Dead)
}

/// Whether the member is known to be running.
pub fn is_up(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Here | Contact::Heard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_inconclusive_without_a_leader_or_if_the_member_may_be_back_soon() {
        use Contact::{Dead, Heard, Here, Silent, Unknown};
        let member = |(contact, role), id| MemberStatus {
            id,
            address: format!("host{id}:11301"),
            client_address: None,
            role,
            contact,
            matched: None,
            lag_entries: None,
            is_in_step: None,
            version: None,
            problem: None,
        };
        let voter = |contact| (contact, Role::Follower);
        let cases = [
            (Some(1), vec![voter(Here), voter(Heard), voter(Dead)], true),
            (None, vec![voter(Here), voter(Heard), voter(Dead)], false),
            (Some(1), vec![voter(Here), voter(Silent), voter(Dead)], false),
            (Some(2), vec![voter(Here), voter(Heard), voter(Unknown)], false),
            (Some(1), vec![voter(Here), voter(Dead), voter(Dead)], true),
            (Some(1), vec![voter(Here), voter(Silent), voter(Heard)], true),
            (Some(1), vec![voter(Here), voter(Silent), (Dead, Role::Learner)], true),
        ];
        for (leader, members, expected) in cases {
            let members = members.into_iter().zip(1..).map(|(it, id)| member(it, id)).collect();
            let status = ClusterStatus { leader, members, ..ClusterStatus::default() };
            assert_eq!(is_conclusive(&status, Some(2)), expected, "{status:?}");
        }
    }
}
