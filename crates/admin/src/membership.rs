//! Finds changes of the membership that are probably mistakes. Each text names the right command.

use beanpole_protocol::admin::{ClusterStatus, Contact, MemberStatus, Role, Setup};

/// Ends the refusal of an address that is in use, which has an exit code of its own.
pub const ADDRESS_ADVICE: &str = "pass this host's own --address, or another --port";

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

/// Why an empty host should not join at `address`, in the place of `replaced`.
pub fn obstacle_to_join(
    status: &ClusterStatus,
    address: &str,
    replaced: Option<u64>,
    is_forced: bool,
) -> Option<String> {
    // Only a leader knows who is running.
    status.leader?;
    if let Some(it) = status.members.iter().find(|it| it.address == address && is_up(it)) {
        return Some(format!("member {} is running at {address}: {ADDRESS_ADVICE}", it.id));
    }
    let member = replaced?;
    if status.members.iter().all(|it| it.id != member) {
        return Some(format!(
            "there is no member {member}: check the id with `beanpole cluster status`, or leave out --replace"
        ));
    }
    obstacle_to_removal(status, member).filter(|_| !is_forced)
}

/// Whether `status` is a reason to withdraw a refusal. A running member that is silent for a moment looks like a stopped
/// one, and if another is down, the cluster has no quorum for that moment.
pub fn can_lift_refusal(status: &ClusterStatus) -> bool {
    let voters = || status.members.iter().filter(|it| it.role != Role::Learner);
    status.leader.is_some() && 2 * voters().filter(|it| is_down(it)).count() < voters().count()
}

fn is_down(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Silent | Contact::Dead)
}

fn is_up(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Here | Contact::Heard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_status_with_a_leader_and_a_quorum_lifts_a_refusal() {
        use Contact::{Dead, Heard, Here, Silent};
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
            (Some(1), vec![voter(Here), voter(Silent)], false),
            (Some(1), vec![voter(Here), (Dead, Role::Learner)], true),
        ];
        for (leader, members, expected) in cases {
            let members = members.into_iter().zip(1..).map(|(it, id)| member(it, id)).collect();
            let status = ClusterStatus { leader, members, ..ClusterStatus::default() };
            assert_eq!(can_lift_refusal(&status), expected, "{status:?}");
        }
    }
}
