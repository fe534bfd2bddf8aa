//! Q16: clients of an agent do not notice that a member fails.
//!
//! *Always*: the agent closes and refuses no connection, and answers no command with INTERNAL_ERROR. Without
//! a majority, sessions survive, because their leases run in the time of the cluster. The agent gives up only
//! after a minute without any member. Only a `reserve-job` may get that error, if its job has timed out and was deleted
//! during a failover: its true reply needs the body, and Q11 allows no other. With `--fail-after`, so may a put, but only
//! once there has been no majority for that long.
//!
//! *With a majority*: every command is answered within [`PAUSE_MAX`]. Not checked near faults that hurt half
//! of the members, as in Q14. Faults that hurt all members one after the other count as one member at a time,
//! unless there is another fault.
//!
//! So no reservation ends because a member fails: for Q3, Q4 and Q11, a connection to the agent exists until
//! its client closes it, whatever happens to members.
//!
//! Measured: commands without a reply, and the longest pause of a client while there was a majority, for each
//! kind of fault. For a reserve, only the time beyond its timeout is a pause.
//!
//! Not checked: clients that are connected to members.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::time::Duration;

use super::Finding;
use super::calm::is_felt;
use super::fate::{self, NEVER};
use super::index::{self, Connection, Index};
use crate::history::{Command, Fault, Head, History, Outcome, Record, Reply};

/// The longest time without a reply. P7 aims at 1.5 s, but the machine may be busy.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The default `--fail-after`, less the time before a fault in which the agent may have heard nothing.
const OUTAGE_MIN: Duration = Duration::from_millis(4_500);

/// Longer pauses are counted.
const PAUSE_AIM: Duration = Duration::from_millis(1_500);

/// A member may need this long to serve again after its fault was healed.
const RECOVERY: Duration = Duration::from_secs(5);

/// Faults of several members that hurt only one at a time.
const ONE_BY_ONE: [&str; 2] = ["terminate", "reset"];

/// The name under which pauses without a fault are counted.
const CALM: &str = "no fault";

pub(super) fn check(history: &History) -> Finding {
    let mut finding = Finding::default();
    let Some(agent) = history.head.agent() else { return finding };
    let mut tally = Tally {
        given_up: given_up(history),
        without_body: without_body(history),
        ..Tally::default()
    };
    let mut faults: VecDeque<&Fault> = history.faults.iter().collect();
    for (place, record) in history.records.iter().enumerate() {
        // Records are in order of time: a fault without an effect on this one has none on later ones.
        while faults.front().is_some_and(|fault| !is_felt(fault, (record.invoked, NEVER), RECOVERY))
        {
            faults.pop_front();
        }
        if record.member == agent {
            let span = (record.invoked, record.returned);
            let begun = faults.iter().copied().take_while(|fault| fault.began <= span.1);
            let felt = begun.filter(|fault| is_felt(fault, span, RECOVERY)).collect();
            let Head { members, fails_fast, .. } = history.head;
            let around = Around { felt, members, fails_fast };
            judge((place, record), &around, &mut tally, &mut finding);
        }
    }
    finding.measure("commands without an answer", tally.unanswered);
    finding.measure("of these while a majority lived", tally.unanswered_in_time);
    finding.measure("connections that the agent closed", tally.closed);
    finding.measure("pauses above 1.5 s while a majority lived", tally.above_aim);
    for (name, pause) in &tally.pauses {
        finding.measure(&format!("longest pause, {name}"), format!("{pause:.2?}"));
    }
    finding.measure("longest pause without a majority", format!("{:.2?}", tally.without_majority));
    finding
}

#[derive(Debug, Default)]
struct Tally {
    unanswered: u64,
    unanswered_in_time: u64,
    closed: u64,
    above_aim: u64,
    /// The longest pauses with a majority, by the names of the faults in effect.
    pauses: BTreeMap<String, Duration>,
    without_majority: Duration,
    /// Connections that their clients closed because no reply came.
    given_up: HashSet<Connection>,
    /// The places of the commands that may get INTERNAL_ERROR.
    without_body: HashSet<usize>,
}

/// The faults that may affect a command.
struct Around<'a> {
    felt: Vec<&'a Fault>,
    members: u32,
    fails_fast: bool,
}

fn judge(
    (place, record): (usize, &Record),
    around: &Around<'_>,
    tally: &mut Tally,
    finding: &mut Finding,
) {
    finding.cases += 1;
    let pause = pause_of(record);
    match (&record.command, &record.outcome) {
        (Command::Broken, _) if tally.given_up.contains(&index::connection(record)) => {}
        (Command::Broken, _) => {
            tally.closed += 1;
            finding.break_with("the agent closed a connection".to_owned(), vec![place]);
        }
        (Command::Connect, Outcome::Unknown { .. } | Outcome::NoEffect { .. }) => {
            finding.break_with("the agent took no connection".to_owned(), vec![place]);
        }
        (Command::Put { .. }, Outcome::Replied(Reply::InternalError))
            if around.may_fail_fast(record) => {}
        (_, Outcome::Replied(Reply::InternalError)) if !tally.without_body.contains(&place) => {
            finding.break_with("the agent does not know what happened".to_owned(), vec![place]);
        }
        (_, Outcome::NoEffect { .. }) => {}
        (_, Outcome::Unknown { .. }) => {
            tally.unanswered += 1;
        }
        (_, Outcome::Replied(_)) => {}
    }
    if !around.has_majority() {
        tally.without_majority = tally.without_majority.max(pause);
        return;
    }
    let longest = tally.pauses.entry(around.names(record)).or_default();
    *longest = pause.max(*longest);
    tally.above_aim += u64::from(pause > PAUSE_AIM);
    tally.unanswered_in_time += u64::from(matches!(record.outcome, Outcome::Unknown { .. }));
    if pause >= PAUSE_MAX {
        let what = format!("nothing was answered for {pause:.1?} while a majority lived");
        finding.break_with(what, vec![place]);
    }
}

/// Connections that their clients closed because no reply came. Other connections with unanswered commands
/// were closed by the agent, and have a record of that.
fn given_up(history: &History) -> HashSet<Connection> {
    let is_such = |record: &&Record| {
        matches!(record.outcome, Outcome::Unknown { .. }) && pause_of(record) >= PAUSE_MAX
    };
    history.records.iter().filter(is_such).map(index::connection).collect()
}

/// The places of each `reserve-job` whose job may have timed out and been deleted before the reply.
fn without_body(history: &History) -> HashSet<usize> {
    let (index, mut places) = (Index::new(history), HashSet::new());
    for job in index.jobs.values() {
        let is_deleted_during = |reserve: &Record| {
            job.records.iter().map(|&place| index.record(place)).any(|it| {
                matches!(it.command, Command::Delete { .. })
                    && fate::may_fall_into(it, reserve.invoked, reserve.returned)
            })
        };
        places.extend(job.records.iter().copied().filter(|&place| {
            let record = index.record(place);
            matches!(record.command, Command::ReserveJob { .. })
                && index.may_outlast_ttr(record)
                && is_deleted_during(record)
        }));
    }
    places
}

/// How long a client had to wait, without the timeout that it had asked for.
fn pause_of(record: &Record) -> Duration {
    let took = record.returned.since(record.invoked);
    match record.command {
        // This record begins with the last reply: it is no command.
        Command::Broken => Duration::ZERO,
        Command::Reserve { timeout: Some(seconds), .. } => {
            took.saturating_sub(index::seconds(seconds))
        }
        Command::Reserve { timeout: None, .. } => Duration::ZERO,
        _ => took,
    }
}

impl Around<'_> {
    /// The names of the faults in effect.
    fn names(&self, record: &Record) -> String {
        let span = (record.invoked, record.returned);
        let on = self.felt.iter().filter(|fault| is_felt(fault, span, Duration::ZERO));
        let mut names: Vec<&str> = on.map(|fault| &*fault.name).collect();
        names.sort_unstable();
        names.dedup();
        if names.is_empty() { CALM.to_owned() } else { names.join(" and ") }
    }

    /// Whether the agent may have been without a member for its `--fail-after` when it answered.
    fn may_fail_fast(&self, record: &Record) -> bool {
        let is_old = |fault: &&Fault| record.returned >= fault.began.after(OUTAGE_MIN);
        self.fails_fast && !self.has_majority() && self.felt.iter().any(is_old)
    }

    /// Whether more than half of the members surely worked all the time.
    fn has_majority(&self) -> bool {
        if let [only] = self.felt[..]
            && ONE_BY_ONE.contains(&&*only.name)
        {
            return self.members > 2;
        }
        let hurt: BTreeSet<u32> =
            self.felt.iter().flat_map(|fault| fault.members.iter().copied()).collect();
        hurt.len() * 2 < self.members as usize
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Story, inserted, measure, put, reserve};
    use super::*;
    use crate::history::{FaultState, PhaseName};

    const AGENT: u32 = 3;

    /// Three members behind an agent. The fault hurts `members` from 10 s to 20 s.
    fn story(name: &str, members: &[u32]) -> Story {
        let mut story = Story::new();
        story.head().has_agent = true;
        story.fault(name, members, (10_000, 20_000), FaultState::Installed);
        story.phase(PhaseName::Faults, 0).at_member(AGENT);
        story
    }

    fn judged(story: &mut Story) -> (u64, u64) {
        let finding = check(&story.history());
        (finding.cases, finding.broken)
    }

    fn broken_off(story: &mut Story, client: u32, span: (u64, u64)) {
        story.op(client, span, Command::Broken, Reply::Done);
    }

    #[test]
    fn a_connection_that_the_agent_closes_is_noticed_with_or_without_a_majority() {
        for members in [&[0][..], &[0, 1, 2]] {
            let mut story = story("kill", members);
            story.unanswered(1, 11_000, put(1));
            broken_off(&mut story, 1, (10_500, 11_003));
            let finding = check(&story.history());
            assert_eq!((finding.cases, finding.broken), (2, 1), "{members:?}");
            assert_eq!(measure(&finding, "connections that the agent closed"), "1");
            assert_eq!(measure(&finding, "commands without an answer"), "1");
        }
        let mut story = story("kill", &[0]);
        let why = "refused".to_owned();
        story.ask(1, (11_000, 11_001), Command::Connect, Outcome::NoEffect { why });
        story.told(2, 11_000, put(1), Reply::InternalError);
        assert_eq!(judged(&mut story), (2, 2));
    }

    #[test]
    fn only_a_put_may_fail_fast_and_only_after_five_seconds_without_a_majority() {
        for (fails_fast, members, command, until, broken) in [
            (true, &[0, 1][..], put(1), 15_000, 0),
            (false, &[0, 1], put(1), 15_000, 1),
            (true, &[0], put(1), 15_000, 1),
            (true, &[0, 1], put(1), 14_000, 1),
            (true, &[0, 1], Command::Delete { id: 1 }, 15_000, 1),
        ] {
            let mut story = story("freeze", members);
            story.head().fails_fast = fails_fast;
            story.op(1, (10_000, until), command, Reply::InternalError);
            assert_eq!(judged(&mut story).1, broken, "{fails_fast} {members:?} {until}");
        }
    }

    #[test]
    fn a_session_that_opens_just_before_a_long_outage_may_not_be_closed() {
        let mut story = story("kill", &[0, 1, 2]);
        story.told(1, 9_990, Command::Connect, Reply::Done);
        story.ask(1, (10_020, 17_400), put(1), Outcome::Unknown { why: "closed".to_owned() });
        broken_off(&mut story, 1, (10_019, 17_400));
        assert_eq!(judged(&mut story).1, 1);
    }

    #[test]
    fn a_reserve_by_id_may_fail_only_if_its_job_was_deleted_meanwhile() {
        for (took, deleted_at, broken) in
            [(3_000, 13_000, 0), (3_000, 15_000, 1), (3_000, 9_000, 1), (500, 11_100, 1)]
        {
            let mut story = story("freeze", &[0]);
            story.op(
                1,
                (11_000, 11_000 + took),
                Command::ReserveJob { id: 1 },
                Reply::InternalError,
            );
            assert_eq!(judged(story.delete(2, deleted_at, 1)).1, broken, "{took} {deleted_at}");
        }
    }

    #[test]
    fn clients_of_a_member_may_notice_that_it_fails() {
        let mut story = story("kill", &[0]);
        story.at_member(0).unanswered(1, 11_000, put(1));
        broken_off(&mut story, 1, (10_500, 11_003));
        assert_eq!(judged(&mut story), (0, 0));
        story.head().has_agent = false;
        assert_eq!(judged(&mut story), (0, 0));
    }

    /// The violations if a client sends a put at `at`, and gives up after ten seconds.
    fn given_up(story: &mut Story, at: u64) -> u64 {
        let why = "no reply in time".to_owned();
        story.ask(1, (at, at + 10_001), put(1), Outcome::Unknown { why });
        broken_off(story, 1, (at - 10, at + 10_002));
        judged(story).1
    }

    #[test]
    fn an_unanswered_command_is_noticed_if_there_was_a_majority() {
        assert_eq!(given_up(&mut story("freeze", &[2]), 9_000), 1);
        assert_eq!(given_up(&mut story("freeze", &[0, 2]), 9_000), 0);
        assert_eq!(given_up(&mut story("freeze", &[0, 2]), 25_001), 1, "it was over");
        assert_eq!(given_up(&mut story("freeze", &[0, 2]), 24_999), 0, "it may be felt");
        assert_eq!(given_up(&mut story("terminate", &[0, 1, 2]), 9_000), 1, "one by one");
        let mut both = story("terminate", &[0, 1, 2]);
        both.fault("freeze", &[0], (12_000, 13_000), FaultState::Installed);
        assert_eq!(given_up(&mut both, 9_000), 0);
    }

    #[test]
    fn an_answer_that_comes_late_is_a_pause_and_too_late_is_noticed() {
        for (took, broken, above) in [(1_000, 0, "0"), (9_999, 0, "1"), (10_000, 1, "1")] {
            let mut story = story("kill", &[1]);
            story.op(1, (11_000, 11_000 + took), put(1), inserted(1));
            let finding = check(&story.history());
            assert_eq!(finding.broken, broken, "{took}");
            assert_eq!(measure(&finding, "pauses above 1.5 s while a majority lived"), above);
            let longest = format!("{:.2?}", Duration::from_millis(took));
            assert_eq!(measure(&finding, "longest pause, kill"), longest);
        }
    }

    #[test]
    fn the_timeout_of_a_reserve_is_no_pause() {
        let mut story = story("kill", &[1]);
        story.op(1, (11_000, 71_500), reserve(), Reply::TimedOut);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (1, 0));
        assert_eq!(measure(&finding, "longest pause, kill"), "500.00ms");
    }
}
