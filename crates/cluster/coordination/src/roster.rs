//! The members and voters of a cluster, and the steps by which they change.
//!
//! This is pure, so that the tests can interrupt a change at every point. The next step follows
//! from the members and voters alone, so that any leader can continue a change that another has
//! begun. That works because a member without a vote is always a new one, and a voter that loses
//! its vote leaves the cluster in the same step.

use std::collections::BTreeSet;
use std::fmt;

/// Members, by their numbers.
pub type Members = BTreeSet<u64>;

/// Who belongs to the cluster, and who votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Roster {
    /// The sets of voters: each decision needs a majority of every set. There are several while
    /// voters change (joint consensus); the last set will remain.
    pub voters: Vec<Members>,
    /// All members, also those without a vote.
    pub members: Members,
}

/// A change that an operator asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The member that is to get a vote.
    pub newcomer: Option<u64>,
    /// The members that are to leave.
    pub gone: Members,
}

/// A step towards a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Make these the voters. A voter that is not among them leaves the cluster.
    Vote(Members),
    /// Remove a member without a vote.
    Leave(u64),
}

impl Step {
    /// True if a majority of the future voters `keeps_up`. Else nothing could be committed after
    /// the step.
    pub fn is_safe(&self, keeps_up: impl Fn(u64) -> bool) -> bool {
        match self {
            Self::Vote(voters) => {
                voters.iter().filter(|voter| keeps_up(**voter)).count() > voters.len() / 2
            }
            Self::Leave(_) => true,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vote(voters) => {
                let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
                write!(out, "the voters will be {}", voters.join(", "))
            }
            Self::Leave(member) => write!(out, "learner {member} is removed"),
        }
    }
}

impl Roster {
    /// The voters after the present change of voters.
    fn next_voters(&self) -> &Members {
        self.voters.last().expect("a cluster has voters")
    }

    /// True if `members` are a majority of each set of voters.
    pub fn is_quorum(&self, members: &Members) -> bool {
        self.voters.iter().all(|voters| (voters & members).len() > voters.len() / 2)
    }

    /// The members of all sets of voters.
    pub fn all_voters(&self) -> Members {
        self.voters.iter().flatten().copied().collect()
    }

    /// The step that ends joint consensus, if voters are changing. It must come before any other.
    fn unfinished(&self) -> Option<Step> {
        (self.voters.len() > 1).then(|| Step::Vote(self.next_voters().clone()))
    }

    /// The next step of `change`; `None` when it is done.
    pub fn next_step(&self, change: &Change) -> Option<Step> {
        let voters = self.next_voters();
        let leaves = |member: &&u64| change.gone.contains(member) && !voters.contains(member);
        let wanted = voters.iter().copied().chain(change.newcomer);
        let wanted: Members = wanted.filter(|voter| !change.gone.contains(voter)).collect();
        let leave = || self.members.iter().find(leaves).map(|member| Step::Leave(*member));
        let vote = || (*voters != wanted).then_some(Step::Vote(wanted));
        self.unfinished().or_else(leave).or_else(vote)
    }

    /// The next step if no operator waits for a change. A member without a vote that `keeps_up`
    /// gets one, but only if all voters keep up: else one more voter could cost the majority.
    pub fn left_over(&self, keeps_up: impl Fn(u64) -> bool) -> Option<Step> {
        let promote = || {
            let voters = self.next_voters();
            if !voters.iter().all(|voter| keeps_up(*voter)) {
                return None;
            }
            let newcomer = self.members.difference(voters).find(|member| keeps_up(**member))?;
            Some(Step::Vote(voters.iter().chain([newcomer]).copied().collect()))
        };
        self.unfinished().or_else(promote)
    }

    /// True if every majority, now and after the present change of voters, needs `member`. It then
    /// has everything that was ever acknowledged. This holds for each of two voters.
    pub fn is_indispensable(&self, member: u64) -> bool {
        self.voters.iter().all(|set| set.contains(&member) && set.len() <= 2)
    }

    /// The other voter of the newest set that consists of `member` and one other.
    pub fn partner_of(&self, member: u64) -> Option<u64> {
        let pairs = self.voters.iter().rev().filter(|set| set.len() == 2 && set.contains(&member));
        pairs.flatten().copied().find(|voter| *voter != member)
    }

    /// True if `member` has joined before all other voters: numbers only grow.
    pub fn is_first(&self, member: u64) -> bool {
        self.voters.iter().all(|set| set.first() == Some(&member))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn members<const N: usize>(members: [u64; N]) -> Members {
        members.into()
    }

    fn roster(voters: &[Members], members: Members) -> Roster {
        Roster { voters: voters.to_vec(), members }
    }

    /// A cluster by the rules of Raft: the newest membership entry is in force at once, and the
    /// next one may follow when it is committed.
    #[derive(Clone, Debug, PartialEq, Eq, Hash)]
    struct World {
        committed: Roster,
        newest: Roster,
        /// The members that are lost for good.
        lost: Members,
    }

    impl World {
        fn is_up(&self, member: u64) -> bool {
            !self.lost.contains(&member)
        }

        /// True if each set of voters has its majority.
        fn is_led(&self) -> bool {
            let has_majority = |set: &Members| Step::Vote(set.clone()).is_safe(|it| self.is_up(it));
            self.newest.voters.iter().all(has_majority)
        }

        /// The cluster after the first entry of `step`. openraft writes a second one for new
        /// voters, and another leader may have to do that.
        fn written(&self, step: Step) -> Self {
            let Roster { voters, mut members } = self.newest.clone();
            let voters = match step {
                Step::Leave(member) => {
                    members.remove(&member);
                    voters
                }
                Step::Vote(wanted) if voters.contains(&wanted) => vec![wanted],
                Step::Vote(wanted) => vec![self.newest.next_voters().clone(), wanted],
            };
            let newest = Roster { voters, members };
            let without_vote = &self.newest.all_voters() - &newest.all_voters();
            let newest = Roster { members: &newest.members - &without_vote, ..newest };
            Self { newest, ..self.clone() }
        }

        /// The members of which one can be lost without harm. Two voters need each other: while
        /// they change, only a member that is joining or leaving can be lost.
        fn may_be_lost(&self) -> Members {
            let sets = [self.committed.voters.clone(), self.newest.voters.clone()].concat();
            let has_seat = |it: &u64| sets.iter().all(|set| set.contains(it));
            let is_steady = sets.iter().all(|set| *set == sets[0]);
            let least = sets.iter().map(Members::len).min().unwrap_or_default();
            let bears_any = least > 2 || is_steady && least > 1;
            let members = self.newest.members.iter().copied();
            members.filter(|it| self.lost.is_empty() && (bears_any || !has_seat(it))).collect()
        }

        /// All states that can follow while an operator asks for `change`.
        fn nexts(&self, change: &Change) -> Vec<Self> {
            let mut nexts = Vec::new();
            if self.newest != self.committed {
                if self.is_led() {
                    nexts.push(Self { committed: self.newest.clone(), ..self.clone() });
                }
                // The leader has died, and no other member had the entry.
                nexts.push(Self { newest: self.committed.clone(), ..self.clone() });
            } else if self.is_led() {
                let left_over = self.newest.left_over(|member| self.is_up(member));
                let steps = self.newest.next_step(change).into_iter().chain(left_over);
                let steps = steps.filter(|step| step.is_safe(|member| self.is_up(member)));
                nexts.extend(steps.map(|step| self.written(step)));
            }
            let lose = |lost| Self { lost: members([lost]), ..self.clone() };
            nexts.extend(self.may_be_lost().into_iter().map(lose));
            nexts
        }

        /// Continues with the one voter that is up, if every majority needs it, as the module
        /// `force_single` does.
        fn without_majority(&self) -> Option<Self> {
            let voters = [self.committed.voters.clone(), self.newest.voters.clone()].concat();
            let in_force = Roster { voters, members: self.newest.members.clone() };
            let all = in_force.all_voters();
            let alone =
                all.iter().find(|it| self.is_up(**it) && in_force.is_indispensable(**it))?;
            let newest = roster(&[members([*alone])], &self.newest.members - &self.lost);
            Some(Self { committed: newest.clone(), newest, lost: self.lost.clone() })
        }

        /// The cluster after `change` was asked for until it was done.
        fn settled(&self, change: &Change) -> Option<Roster> {
            let mut world = self.clone();
            for _ in 0..10 {
                if !world.is_led() {
                    world = world.without_majority()?;
                }
                world.committed = world.newest.clone();
                match world.newest.next_step(change) {
                    Some(step) => world = world.written(step),
                    None => return Some(world.newest),
                }
            }
            None
        }
    }

    /// Checks every state in which a change of a cluster of one to five members can be, with
    /// leaders that die at any point and the loss of any member that can be lost without harm.
    fn for_every_world(mut check: impl FnMut(&World, &Change, &Members)) {
        for size in 1..=5 {
            let voters: Members = (1..=size).collect();
            let gone = voters.iter().filter(|_| size > 1).map(|it| members([*it]));
            let gone: Vec<Members> = gone.chain([Members::new()]).collect();
            for (gone, newcomer) in gone.iter().flat_map(|it| [(it, None), (it, Some(9))]) {
                let change = Change { newcomer, gone: gone.clone() };
                let all: Members = voters.iter().copied().chain(newcomer).collect();
                let start = roster(std::slice::from_ref(&voters), all);
                let start = World { committed: start.clone(), newest: start, lost: Members::new() };
                let (mut seen, mut open) = (HashSet::from([start.clone()]), vec![start]);
                while let Some(world) = open.pop() {
                    check(&world, &change, &voters);
                    let nexts = world.nexts(&change);
                    open.extend(nexts.into_iter().filter(|next| seen.insert(next.clone())));
                }
            }
        }
    }

    #[test]
    fn an_interrupted_change_can_be_asked_for_again() {
        let mut tried = 0;
        for_every_world(|world, change, voters| {
            if world.lost.is_empty() {
                let wanted = voters.iter().copied().chain(change.newcomer);
                let wanted: Members = wanted.filter(|it| !change.gone.contains(it)).collect();
                let settled = world.settled(change);
                let wanted = roster(std::slice::from_ref(&wanted), wanted.clone());
                assert_eq!(settled, Some(wanted), "{change:?} {world:?}");
                tried += 1;
            }
        });
        assert!(tried > 100, "{tried}");
    }

    #[test]
    fn a_member_that_is_lost_during_a_change_can_be_removed() {
        let mut tried = 0;
        for_every_world(|world, change, _| {
            let removal = Change { newcomer: None, gone: world.lost.clone() };
            let settled = world.settled(&removal);
            let settled = settled.unwrap_or_else(|| panic!("{change:?} {world:?}"));
            assert!(settled.members.is_disjoint(&world.lost), "{change:?} {world:?}: {settled:?}");
            assert_eq!(settled.voters.len(), 1, "{change:?} {world:?}: {settled:?}");
            tried += 1;
        });
        assert!(tried > 500, "{tried}");
    }

    #[test]
    fn each_of_two_voters_has_everything_and_only_one_is_first() {
        let two = roster(&[members([1, 2])], members([1, 2, 3]));
        assert!(two.is_indispensable(1) && two.is_indispensable(2) && !two.is_indispensable(3));
        assert!(two.is_first(1) && !two.is_first(2));
        let three = roster(&[members([1, 2]), members([1, 2, 3])], members([1, 2, 3]));
        assert!(!three.is_indispensable(1), "the others may have gone on without it");
    }

    #[test]
    fn an_unfinished_change_is_finished_and_a_member_that_keeps_up_gets_its_vote() {
        let all = members([1, 2, 3, 4]);
        let replacing = roster(&[members([1, 2, 3]), members([1, 2, 4])], all.clone());
        assert_eq!(replacing.left_over(|_| true), Some(Step::Vote(members([1, 2, 4]))));
        let learner = roster(&[members([1, 2, 3])], all.clone());
        assert_eq!(learner.left_over(|_| true), Some(Step::Vote(all)));
        assert_eq!(learner.left_over(|it| it != 4), None, "it does not keep up");
        assert_eq!(learner.left_over(|it| it != 3), None, "a voter is missing");
    }
}
