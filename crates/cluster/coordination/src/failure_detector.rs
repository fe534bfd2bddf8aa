//! The leader's view of the other members: which are alive, silent or dead, what they run, and
//! whether their state digests agree.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;
use super::reachability::Reachability;
use super::timing::Timing;
use super::versions::MemberInfo;
use beanpole_queue::{Incarnation, MemberId, Part, Queue};

/// The most digests kept for each member: those of its last pings.
const DIGESTS_MAX: usize = 32;

/// How long to wait for a proposed record on a member to be applied before it is proposed again,
/// ticks.
const REPEAT_TICKS: u64 = 10;

/// The leased sessions of a member that is silent for this long are detached, as are those of a silent trunk.
const SESSIONS_SILENCE_MAX: Duration = Duration::from_secs(5);

/// The workers of a member that is silent for this long no longer count as alive.
const WORKERS_SILENCE_MAX: Duration = Duration::from_secs(15);

/// What the leader has heard of each member.
#[derive(Debug)]
pub struct FailureDetector {
    silent_ticks: u64,
    dead_ticks: u64,
    silent_release: bool,
    /// For how long a leader may lead a majority in its own eyes after another was elected.
    deposed_ticks: u64,
    /// Until this tick, the last leader may have renewed leases.
    deposed_until: AtomicU64,
    members: Mutex<BTreeMap<u64, Seen>>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The tick of its last ping, or when this member began to lead, if that was later.
    heard_at: u64,
    /// The tick of its last ping.
    pinged_at: Option<u64>,
    /// The incarnation that pings, and the tick of its first ping.
    incarnation: Incarnation,
    began_at: u64,
    /// The number of its control links.
    links: u32,
    /// It is being removed: it gets no lease.
    is_leaving: bool,
    said_goodbye: bool,
    /// It cannot write jobs to disk as fast as they come.
    is_memory_full: bool,
    info: Option<MemberInfo>,
    /// The process that sent `info` still has a control link.
    is_info_current: bool,
    /// The tick at which a record on it was last proposed; 0 before the first.
    proposed_at: u64,
    /// Oldest first.
    digests: VecDeque<Digest>,
}

/// The index of an entry, and the running digest after it.
type Digest = (u64, u64);

/// The comparison of a member's digest with this member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The other member.
    pub member: u64,
    /// The entry after which the digests were compared.
    pub index: u64,
    /// Whether the digests are equal.
    pub agrees: bool,
}

/// Whether a member is alive, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It sends pings.
    Alive,
    /// It sends no pings or its links have ended, and it may still serve its clients.
    Silent,
    /// Its process has ended.
    Dead,
}

impl Seen {
    /// How `incarnation` of the member is, which the log knows, if the member itself is as `liveness` says. A
    /// member that has crashed pings before the log knows its next incarnation.
    fn liveness_of(
        &self,
        incarnation: Incarnation,
        liveness: Liveness,
        tick: u64,
        dead_ticks: u64,
    ) -> Liveness {
        match self.incarnation > incarnation {
            true if tick.saturating_sub(self.began_at) >= dead_ticks => Liveness::Dead,
            true if liveness == Liveness::Alive => Liveness::Silent,
            _ => liveness,
        }
    }

    /// True if the member has pinged since this one began to lead.
    fn has_pinged(&self) -> bool {
        self.pinged_at == Some(self.heard_at)
    }

    fn verdict(&self, member: u64, own: impl Fn(u64) -> Option<u64>) -> Option<Verdict> {
        self.digests.iter().rev().find_map(|(index, chain)| {
            let agrees = own(*index)? == *chain;
            Some(Verdict { member, index: *index, agrees })
        })
    }
}

impl FailureDetector {
    /// No member has been heard yet.
    pub fn new(timing: &Timing) -> Self {
        Self {
            silent_ticks: ticks(timing.silent_after),
            dead_ticks: ticks(timing.dead_after),
            silent_release: timing.silent_release,
            deposed_ticks: ticks(timing.election_max),
            deposed_until: AtomicU64::new(0),
            members: Mutex::new(BTreeMap::new()),
        }
    }

    /// Begins a term of this member as the leader, at `tick`: all members count as just heard.
    pub fn begin_term(&self, tick: u64) {
        self.deposed_until.store(tick + self.deposed_ticks, Ordering::Relaxed);
        for seen in self.members.lock().values_mut() {
            seen.heard_at = tick;
            seen.said_goodbye = false;
        }
    }

    /// Counts a control link that `member` has opened.
    pub fn connected(&self, member: u64) {
        let mut members = self.members.lock();
        let seen = members.entry(member).or_default();
        seen.links += 1;
        seen.said_goodbye = false;
    }

    /// Discounts a control link that has ended.
    pub fn disconnected(&self, member: u64) {
        if let Some(seen) = self.members.lock().get_mut(&member) {
            seen.links -= 1;
            seen.is_info_current &= seen.links > 0;
        }
    }

    /// Notes that a member is being removed, or no longer is.
    pub fn set_leaving(&self, member: u64, is_leaving: bool) {
        let mut members = self.members.lock();
        let seen = members.entry(member).or_default();
        (seen.is_leaving, seen.said_goodbye) = (is_leaving, false);
    }

    /// Whether a member is being removed.
    pub fn is_leaving(&self, member: u64) -> bool {
        self.members.lock().get(&member).is_some_and(|seen| seen.is_leaving)
    }

    /// True if a member has closed its clients: it has said so, or its lease of `lease_ticks` has
    /// expired. That its links have ended proves nothing, because it may serve clients within its
    /// lease.
    pub fn has_no_clients(&self, member: u64, tick: u64, lease_ticks: u64) -> bool {
        let members = self.members.lock();
        members
            .get(&member)
            .is_none_or(|seen| seen.said_goodbye || self.unleased_for(seen, tick) > lease_ticks)
    }

    /// For how many ticks no leader has renewed the lease of a member.
    fn unleased_for(&self, seen: &Seen, tick: u64) -> u64 {
        tick.saturating_sub(seen.heard_at.max(self.deposed_until.load(Ordering::Relaxed)))
    }

    /// Notes a ping of an incarnation of `member`.
    pub fn heard(&self, member: u64, incarnation: Incarnation, tick: u64) {
        let mut members = self.members.lock();
        let seen = members.entry(member).or_default();
        if incarnation > seen.incarnation {
            (seen.incarnation, seen.began_at) = (incarnation, tick);
        }
        (seen.heard_at, seen.pinged_at) = (tick, Some(tick));
    }

    /// For how many ticks the present incarnation of `member` has been pinging, up to its last ping.
    pub fn pinged_for(&self, member: u64) -> u64 {
        let members = self.members.lock();
        members
            .get(&member)
            .and_then(|seen| seen.pinged_at?.checked_sub(seen.began_at))
            .unwrap_or(0)
    }

    /// True if a member has pinged at `tick` or later.
    pub fn was_heard_since(&self, member: u64, tick: u64) -> bool {
        let members = self.members.lock();
        members.get(&member).and_then(|seen| seen.pinged_at).is_some_and(|at| at >= tick)
    }

    /// Sets whether a member cannot write jobs to disk as fast as they come.
    pub fn set_memory_full(&self, member: u64, is_full: bool) {
        self.members.lock().entry(member).or_default().is_memory_full = is_full;
    }

    /// True if a member that is alive cannot write jobs to disk as fast as they come.
    pub fn has_memory_full(&self, tick: u64) -> bool {
        let is_alive = |seen: &Seen| tick.saturating_sub(seen.heard_at) < self.silent_ticks;
        self.members.lock().values().any(|seen| seen.is_memory_full && is_alive(seen))
    }

    /// Notes that a member has shut down, or has closed its clients because it is being removed.
    pub fn goodbye(&self, member: u64) {
        self.members.lock().entry(member).or_default().said_goodbye = true;
    }

    /// Remembers what a member has said in its hello.
    pub fn hello(&self, member: u64, info: MemberInfo) {
        let mut members = self.members.lock();
        let seen = members.entry(member).or_default();
        (seen.info, seen.is_info_current) = (Some(info), true);
        // It may have restarted with another state.
        seen.digests.clear();
    }

    /// What a member last said in its hello.
    pub fn info(&self, member: u64) -> Option<MemberInfo> {
        self.members.lock().get(&member)?.info.clone()
    }

    /// The version that a member runs; `None` until the process that runs there has said it to this
    /// leader.
    pub fn version(&self, member: u64) -> Option<String> {
        let members = self.members.lock();
        let seen = members.get(&member).filter(|seen| seen.is_info_current)?;
        seen.info.as_ref().map(|info| info.version.clone())
    }

    /// Remembers a member's running digest after the entry `index`.
    pub fn add_digest(&self, member: u64, index: u64, chain: u64) {
        let mut members = self.members.lock();
        let digests = &mut members.entry(member).or_default().digests;
        if digests.back().is_none_or(|(last, _)| *last < index) {
            digests.push_back((index, chain));
        }
        if digests.len() > DIGESTS_MAX {
            digests.pop_front();
        }
    }

    /// The last entry that a member is known to have applied.
    pub fn applied(&self, member: u64) -> Option<u64> {
        self.members.lock().get(&member)?.digests.back().map(|(index, _)| *index)
    }

    /// Compares a member's digest with this member's, which is `own(index)`, at the newest entry
    /// for which both are known.
    pub fn verdict(&self, member: u64, own: impl Fn(u64) -> Option<u64>) -> Option<Verdict> {
        self.members.lock().get(&member)?.verdict(member, own)
    }

    /// [`Self::verdict`] for each member for which there is one.
    pub fn verdicts(&self, own: impl Fn(u64) -> Option<u64>) -> Vec<Verdict> {
        let members = self.members.lock();
        members.iter().filter_map(|(id, seen)| seen.verdict(*id, &own)).collect()
    }

    /// The size of the largest group of `members` with a common digest that differs from this
    /// member's, which is `own(index)`. Earlier digests on which all agreed do not count.
    pub fn agreeing_against(&self, members: &[u64], own: impl Fn(u64) -> Option<u64>) -> usize {
        let seen = self.members.lock();
        let all = || members.iter().filter_map(|member| Some(&seen.get(member)?.digests));
        let differs = |(index, chain): &&Digest| own(*index).is_some_and(|own| own != *chain);
        let count = |digest| all().filter(|digests| digests.contains(digest)).count();
        all().flatten().filter(differs).map(count).max().unwrap_or(0)
    }

    /// How a member is at `tick`.
    pub fn liveness(&self, member: u64, reachability: &Reachability, tick: u64) -> Liveness {
        let mut members = self.members.lock();
        let seen =
            members.entry(member).or_insert_with(|| Seen { heard_at: tick, ..Seen::default() });
        let silence = tick.saturating_sub(seen.heard_at);
        let refused =
            reachability.refused_for(member).is_some_and(|ticks| ticks >= self.dead_ticks);
        let is_overdue = self.unleased_for(seen, tick) >= self.dead_ticks;
        let gone = seen.links == 0 && refused && is_overdue;
        let given_up = self.silent_release && is_overdue;
        match () {
            () if seen.said_goodbye || gone || given_up => Liveness::Dead,
            () if silence > self.silent_ticks => Liveness::Silent,
            () if reachability.disconnected().contains(&member) => Liveness::Silent,
            () => Liveness::Alive,
        }
    }

    /// The record that applies the holding rule to the clients of a silent member, if one is missing. It may visit all sessions.
    pub fn record_on_clients(&self, member: MemberId, queue: &Queue, tick: u64) -> Option<Part> {
        let silence = self.unleased_for(self.members.lock().get(&member.0)?, tick);
        let exceeds = |limit| silence > ticks(limit);
        let detachment = queue.detachment_at(member).filter(|_| exceeds(SESSIONS_SILENCE_MAX));
        detachment
            .or_else(|| exceeds(WORKERS_SILENCE_MAX).then(|| queue.end_of_overruns_at(member))?)
    }

    /// The record on `member` that is missing in the log, if any. `members_now` are in the cluster.
    pub fn missing_record(
        &self,
        member: MemberId,
        queue: &Queue,
        liveness: Liveness,
        members_now: &[u64],
        tick: u64,
    ) -> Option<Part> {
        let status = queue.member(member)?;
        let is_member = members_now.contains(&member.0);
        if status.is_removed || status.incarnation.0 == 0 || (is_member && status.is_over) {
            return None;
        }
        let incarnation = status.incarnation;
        let mut members = self.members.lock();
        let seen = members.entry(member.0).or_default();
        let part = match seen.liveness_of(incarnation, liveness, tick, self.dead_ticks) {
            _ if !is_member => Part::Remove { member },
            Liveness::Dead => Part::EndIncarnation { member, incarnation },
            Liveness::Silent if status.is_heard => {
                Part::Hearing { member, incarnation, is_heard: false }
            }
            Liveness::Alive if !status.is_heard && seen.has_pinged() => {
                Part::Hearing { member, incarnation, is_heard: true }
            }
            Liveness::Silent | Liveness::Alive => return None,
        };
        let is_due = tick >= seen.proposed_at + REPEAT_TICKS || seen.proposed_at == 0;
        is_due.then(|| {
            seen.proposed_at = tick;
            part
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_queue::{Batch, LogicalTime, Nobody};

    fn queue(parts: Vec<Part>) -> Queue {
        let mut queue = Queue::new();
        queue.apply(&Batch { now: LogicalTime(1), parts }, &mut Nobody);
        queue
    }

    fn detector() -> FailureDetector {
        let detector = FailureDetector::new(&Timing::default());
        for (member, chains) in [(1, [10, 20, 30]), (2, [10, 21, 31]), (3, [10, 21, 31])] {
            for (index, chain) in (1..).zip(chains) {
                detector.add_digest(member, index, chain);
            }
        }
        detector
    }

    #[test]
    fn the_newest_digest_that_both_have_counts() {
        let detector = detector();
        let own = |index: u64| (index <= 2).then_some(index * 10);
        let verdict = |member, index, agrees| Verdict { member, index, agrees };
        assert_eq!(detector.verdict(1, own), Some(verdict(1, 2, true)));
        let first = |index| (index == 1).then_some(10);
        assert_eq!(detector.verdict(2, first), Some(verdict(2, 1, true)));
        assert_eq!(detector.verdict(2, |_| None), None, "nothing in common");
        assert_eq!(detector.verdict(9, own), None, "a member that was never heard");
        let all = [verdict(1, 2, true), verdict(2, 2, false), verdict(3, 2, false)];
        assert_eq!(detector.verdicts(own), all);
    }

    #[test]
    fn members_agree_where_they_differ_from_this_one() {
        let own = |index: u64| Some(index * 10);
        assert_eq!(detector().agreeing_against(&[2, 3], own), 2);
        assert_eq!(detector().agreeing_against(&[1], own), 0, "it does not differ");
        let strange = FailureDetector::new(&Timing::default());
        for (member, chain) in [(1, 11), (2, 12)] {
            strange.add_digest(member, 1, 10);
            strange.add_digest(member, 2, chain);
        }
        assert_eq!(strange.agreeing_against(&[1, 2], own), 1, "before, all agreed");
        assert_eq!(strange.agreeing_against(&[], own), 0);
    }

    #[test]
    fn the_clients_of_a_crashed_member_get_no_jobs_while_it_reads_its_log() {
        let (member, crashed, next) = (MemberId(2), Incarnation(3), Incarnation(4));
        let open = Part::Open { member, incarnation: crashed, grace_millis: 0 };
        let queue = queue(vec![Part::Enrol { member }, open]);
        let detector = FailureDetector::new(&Timing::default());
        let record = |tick| detector.missing_record(member, &queue, Liveness::Alive, &[2], tick);
        detector.heard(2, crashed, 100);
        assert_eq!(record(100), None);
        detector.heard(2, next, 200);
        let silent = Part::Hearing { member, incarnation: crashed, is_heard: false };
        assert_eq!(record(200), Some(silent));
        let dead = 200 + ticks(Timing::default().dead_after);
        assert_eq!(record(dead), Some(Part::EndIncarnation { member, incarnation: crashed }));
    }

    #[test]
    fn a_new_leader_takes_a_silent_member_for_alive_only_after_a_ping() {
        let (member, incarnation) = (MemberId(2), Incarnation(3));
        let queue = queue(vec![
            Part::Enrol { member },
            Part::Open { member, incarnation, grace_millis: 0 },
            Part::Hearing { member, incarnation, is_heard: false },
        ]);
        let detector = FailureDetector::new(&Timing::default());
        detector.heard(2, incarnation, 90);
        detector.begin_term(100);
        let record = |tick| detector.missing_record(member, &queue, Liveness::Alive, &[2], tick);
        assert_eq!(record(100), None);
        detector.heard(2, incarnation, 101);
        assert_eq!(record(101), Some(Part::Hearing { member, incarnation, is_heard: true }));
    }
}
