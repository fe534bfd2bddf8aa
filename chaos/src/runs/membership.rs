//! Interrupts changes of members, under load. At any step of `add`, `remove` and `replace`, the member that
//! is added or removed, or the leader, is killed, is frozen or loses its disk, or the command is killed. An
//! operator who only knows what the members report must then be able to complete the change (`operator`).
//!
//! Three members become one, then three again, and one is replaced. That is repeated while there is time.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};

use crate::check::Verdict;
use crate::faults::UP_WITHIN;
use crate::history::{Fault, FaultState, Line};
use beanpole_testbed::clock::{Moment, now};
use beanpole_testbed::{Cluster, PATIENCE, Random, Status};

use super::live::perform;
use super::operator::Wish;
use super::recording::record;
use super::stage::Stage;
use super::verdict::conclude;
use super::{Live, bed};

/// The most members of such a run.
const MEMBERS: usize = 3;
/// The pause between two changes.
const PAUSE: Duration = Duration::from_secs(2);
/// How long after a step the interruption comes, milliseconds.
const AFTER_STEP: std::ops::Range<u64> = 0..200;
/// How long a member is stopped: longer than others need to declare it dead.
const STOPPED: Duration = Duration::from_secs(3);

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Add,
    Remove,
    Replace,
}

/// What is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The member that is added, removed or replaced.
    Subject,
    Leader,
    /// The process of the operator's command, which waits for the answer.
    Command,
}

/// How it is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Kill,
    Freeze,
    /// It is killed, and loses its data.
    LoseDisk,
}

/// The progress of a change, as `status` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Asked,
    /// A new member is in the list; one that is removed has no vote.
    Listed,
    /// A new member has a vote; one that is removed is not in the list.
    Voting,
    Answered,
}

const STEPS: [Step; 4] = [Step::Asked, Step::Listed, Step::Voting, Step::Answered];

/// One change with its interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Round {
    change: Change,
    /// The index of the member that is added, removed or replaced.
    subject: usize,
    victim: Victim,
    stop: Stop,
    step: Step,
}

/// Interrupts changes of members for `live.time`, each kind at least once.
///
/// # Errors
///
/// The run itself failed, or a change could not be completed.
pub fn membership(live: &Live) -> Result<Verdict> {
    let random = Random::new(live.seed);
    let server = bed::version(&live.program)?;
    let ended = record(&live.out, |lines| {
        perform(live, server, (&[], random), lines, |stage, _| {
            let end = now() + live.time;
            let first = usize::try_from(live.seed % STEPS.len() as u64).expect("a few");
            let mut members: Vec<usize> = (0..MEMBERS).collect();
            for turn in first.. {
                for round in rounds(turn, &mut stage.random) {
                    stage.stay(PAUSE);
                    round.play(stage, &mut members)?;
                }
                if now() >= end {
                    break;
                }
            }
            Ok(())
        })
    })?;
    conclude(live, ended)
}

/// Every change once. In as many turns as there are steps, each change is interrupted at each step.
fn rounds(turn: usize, random: &mut Random) -> Vec<Round> {
    let one = random.index(MEMBERS);
    let other = (one + 1 + random.index(MEMBERS - 1)) % MEMBERS;
    let changes = [
        (Change::Remove, one),
        (Change::Remove, other),
        (Change::Add, one),
        (Change::Add, other),
        (Change::Replace, random.index(MEMBERS)),
    ];
    let rounds = changes.into_iter().enumerate().map(|(place, (change, subject))| {
        let victim = random.pick(&[Victim::Subject, Victim::Leader, Victim::Command]);
        let step = STEPS[(turn + place) % STEPS.len()];
        let stops = match victim {
            Victim::Subject => &[Stop::Kill, Stop::Freeze, Stop::LoseDisk][..],
            Victim::Leader if step == Step::Answered => &[Stop::Kill, Stop::Freeze, Stop::LoseDisk],
            // The leader must not lose its disk: it may be the only member with all acknowledged data.
            Victim::Leader => &[Stop::Kill, Stop::Freeze],
            Victim::Command => &[Stop::Kill],
        };
        Round { change, subject, victim, stop: random.pick(stops), step }
    });
    rounds.collect()
}

/// What the history records of a round.
struct Account {
    /// The first moment at which clients may have noticed something.
    began: Moment,
    /// The indexes of members that may not have served all the time.
    hurt: Vec<usize>,
    /// Requests and answers, as text.
    words: Vec<String>,
}

impl Round {
    /// Makes the change with its interruption, and completes it. `members` are the indexes of the members,
    /// before and after.
    fn play(self, stage: &mut Stage<'_, Cluster>, members: &mut Vec<usize>) -> Result<()> {
        let mut hurt: Vec<usize> = (0..MEMBERS).filter(|it| !members.contains(it)).collect();
        hurt.push(self.subject);
        let mut account = Account { began: stage.clock.now(), hurt, words: Vec::new() };
        let mut wanted: Vec<usize> =
            members.iter().copied().filter(|place| *place != self.subject).collect();
        if self.change != Change::Remove {
            wanted.push(self.subject);
        }
        stage.watch.fault_begins(&self.to_string());
        let made = self.make(stage, members, &wanted, &mut account);
        stage.watch.fault_ends(&self.to_string(), if made.is_ok() { "done" } else { "not done" });
        self.tell(stage, account)?;
        *members = wanted;
        made.with_context(|| self.to_string())
    }

    fn make(
        self,
        stage: &mut Stage<'_, Cluster>,
        members: &[usize],
        wanted: &[usize],
        account: &mut Account,
    ) -> Result<()> {
        let request = self.request(&mut stage.subject)?;
        let leader = leader(&mut stage.subject)?;
        // Clients notice it at once if a member is replaced, because it is killed first, and if the leader is
        // removed.
        let is_harmless = self.change != Change::Replace && leader != self.subject;
        let others: Vec<usize> =
            members.iter().copied().filter(|place| *place != self.subject).collect();
        let asked = stage.subject.ask_apart(stage.random.pick(&others), &request);
        let asked = asked.map_err(|why| anyhow!(why))?;
        let address = stage.subject.member_address(self.subject);
        let reached = stage.subject.wait_until("a step of the change", PATIENCE, |cluster| {
            asked.is_answered()
                || cluster.status(leader).is_ok_and(|status| self.has_come(&status, &address))
        });
        account.words.extend(reached.err());
        let pause = Duration::from_millis(stage.random.within(AFTER_STEP));
        stage.stay(pause);
        if is_harmless {
            // Clients could not notice anything before this.
            account.began = stage.clock.now();
        }
        match self.victim {
            Victim::Command => asked.give_up(),
            Victim::Subject => self.stop(stage, self.subject, account)?,
            Victim::Leader => {
                let leader = stage.subject.leader_now().unwrap_or(leader);
                self.stop(stage, leader, account)?;
            }
        }
        let answer = asked.wait();
        let is_lost = self.stop == Stop::LoseDisk;
        let mut wish = Wish { request, wanted: wanted.to_vec(), is_lost, words: Vec::new() };
        let done = wish.bring_about(&mut stage.subject, answer);
        account.words.append(&mut wish.words);
        if is_harmless && self.victim == Victim::Command {
            account.began = stage.clock.now();
        }
        if self.change == Change::Remove {
            // The member was removed. It ends by itself soon, unless it has not heard of that.
            stage.subject.kill(self.subject);
        }
        done
    }

    /// The request for the change. Starts the new member, if there is one: it waits with an empty data
    /// directory.
    fn request(self, cluster: &mut Cluster) -> Result<Value> {
        let id = match self.change {
            Change::Add => 0,
            Change::Remove | Change::Replace => id_of(cluster, self.subject)?,
        };
        if self.change != Change::Remove {
            cluster.begin_anew(self.subject).map_err(|why| anyhow!(why))?;
        }
        let address = cluster.member_address(self.subject);
        Ok(match self.change {
            Change::Add => json!({"do": "add", "address": address}),
            Change::Remove => json!({"do": "remove", "member": id}),
            Change::Replace => json!({"do": "replace", "member": id, "address": address}),
        })
    }

    /// Stops a member for a while.
    fn stop(
        self,
        stage: &mut Stage<'_, Cluster>,
        victim: usize,
        account: &mut Account,
    ) -> Result<()> {
        account.hurt.push(victim);
        let can_be_lost = victim == self.subject
            || stage.subject.status(victim).is_ok_and(|status| voters(&status) > 1);
        let stop = match self.stop {
            Stop::LoseDisk if !can_be_lost => Stop::Kill,
            stop => stop,
        };
        stop.begin(&mut stage.subject, victim)?;
        stage.stay(STOPPED);
        Stop::end(&mut stage.subject, victim);
        Ok(())
    }

    /// Whether a change has come to the step at which it is to be interrupted.
    fn has_come(self, status: &Status, address: &str) -> bool {
        let listed = status.members.iter().find(|member| member.address == address);
        let votes = listed.is_some_and(|member| member.role != "learner");
        match (self.step, self.change) {
            (Step::Asked, _) => true,
            (Step::Listed, Change::Remove) => !votes,
            (Step::Voting, Change::Remove) => listed.is_none(),
            (Step::Listed, _) => listed.is_some(),
            (Step::Voting, _) => votes,
            (Step::Answered, _) => false,
        }
    }

    fn tell(self, stage: &Stage<'_, Cluster>, account: Account) -> Result<()> {
        let Account { began, mut hurt, words } = account;
        hurt.sort_unstable();
        hurt.dedup();
        let place = |place| u32::try_from(place).expect("a cluster has few members");
        stage.write(Line::Fault(Fault {
            name: self.change.name().to_owned(),
            target: self.to_string(),
            members: hurt.into_iter().map(place).collect(),
            began,
            healed: Some(stage.clock.now()),
            state: FaultState::Installed,
            note: words.join("; "),
        }))
    }
}

impl Change {
    fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Remove => "remove",
            Self::Replace => "replace",
        }
    }
}

impl Stop {
    fn begin(self, cluster: &mut Cluster, member: usize) -> Result<()> {
        match self {
            Self::Kill => cluster.kill(member),
            // A removed member may have ended.
            Self::Freeze if cluster.is_running(member) => cluster.freeze(member),
            Self::Freeze => {}
            Self::LoseDisk => {
                cluster.kill(member);
                cluster.try_lose_disk(member).map_err(|why| anyhow!(why))?;
            }
        }
        Ok(())
    }

    /// Thaws the member, or starts it with the data that it has.
    fn end(cluster: &mut Cluster, member: usize) {
        cluster.thaw_if_frozen(member);
        if !cluster.is_running(member) {
            cluster.spawn(member);
        }
    }
}

impl fmt::Display for Round {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { change, subject, victim, stop, step } = self;
        let stop = match stop {
            Stop::Kill => "killed",
            Stop::Freeze => "frozen",
            Stop::LoseDisk => "lost with its disk",
        };
        let victim = match victim {
            Victim::Subject => "it",
            Victim::Leader => "the leader",
            Victim::Command => "the command",
        };
        let step = match step {
            Step::Asked => "at once",
            Step::Listed => "half way",
            Step::Voting => "when it counts",
            Step::Answered => "after the answer",
        };
        write!(out, "{} of member {subject}, {victim} is {stop} {step}", change.name())
    }
}

/// How many members have a vote.
fn voters(status: &Status) -> usize {
    status.members.iter().filter(|member| member.role != "learner").count()
}

/// The index of the leader.
fn leader(cluster: &mut Cluster) -> Result<usize> {
    let mut leader = None;
    let found = cluster.wait_until("a leader", UP_WITHIN, |cluster| {
        leader = cluster.leader_now();
        leader.is_some()
    });
    found.map_err(|why| anyhow!(why))?;
    leader.context("it was waited for")
}

/// The id of a member that serves.
fn id_of(cluster: &mut Cluster, member: usize) -> Result<u64> {
    let mut id = 0;
    let said = cluster.wait_until("a member to name its id", UP_WITHIN, |cluster| {
        id = cluster.status(member).map_or(0, |status| status.this_member);
        id > 0
    });
    said.map_err(|why| anyhow!(why))?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_change_meets_every_step_and_all_are_members_at_last() {
        for seed in 0..50 {
            let mut random = Random::new(seed);
            let mut met = BTreeSet::new();
            for turn in 0..STEPS.len() {
                let mut members: BTreeSet<usize> = (0..MEMBERS).collect();
                for round in rounds(turn, &mut random) {
                    met.insert((round.change.name(), format!("{:?}", round.step)));
                    match round.change {
                        Change::Add => assert!(members.insert(round.subject), "{round:?}"),
                        Change::Remove => assert!(members.remove(&round.subject), "{round:?}"),
                        Change::Replace => assert!(members.contains(&round.subject), "{round:?}"),
                    }
                    assert!(!members.is_empty(), "seed {seed}");
                }
                assert_eq!(members.len(), MEMBERS, "seed {seed}");
            }
            assert_eq!(met.len(), 3 * STEPS.len(), "seed {seed}: {met:?}");
        }
    }
}
