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
    let down = voters().find(|it| matches!(it.contact, Contact::Silent | Contact::Dead))?;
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

fn is_up(member: &MemberStatus) -> bool {
    matches!(member.contact, Contact::Here | Contact::Heard)
}
