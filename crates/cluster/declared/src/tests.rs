//! The pure decisions. Peers are letters, and a list is a word.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::declaration::{Declaration, DeclaredClient, DeclaredSecret};
use crate::fate::{self, Fate};
use crate::formation::{self, Step};
use crate::report::{MemberReport, Promise, Report, Stop, Survey};
use crate::stop::{self, Verdict};
use crate::{Member, Peers, plan, rules};
use beanpole_protocol::admin::{
    Administrator, ClusterStatus, Contact, MemberStatus, PatternRules, Reply, Request, Role,
};

fn list(letters: &str) -> BTreeSet<String> {
    letters.chars().map(String::from).collect()
}

pub(crate) fn declared(letters: &str) -> Declaration {
    let secret = DeclaredSecret::new(&"s".repeat(32)).unwrap();
    Declaration::new(list(letters).into_iter().collect(), secret)
}

fn promise(cluster: &str) -> Promise {
    Promise { cluster: cluster.to_owned(), founder: "a".to_owned() }
}

fn empty(address: &str, peers: &str, promise: Option<Promise>) -> Report {
    let (address, rules_digest) = (address.to_owned(), String::new());
    Report { address, peers: list(peers), rules_digest, promise, member: None }
}

/// A member of the cluster `x` of a, b and c, which `a` leads.
fn member(address: &str, peers: &str, id: u64, change: impl FnOnce(&mut MemberReport)) -> Report {
    let (cluster, leader) = ("x".to_owned(), Some("a".to_owned()));
    let mut member = MemberReport {
        cluster,
        id,
        leader,
        voters: (1..).zip(list("abc")).collect(),
        ..Default::default()
    };
    change(&mut member);
    Report { member: Some(member), ..empty(address, peers, None) }
}

fn survey(reports: impl IntoIterator<Item = Report>, unreachable: &str) -> Survey {
    let down = list(unreachable).into_iter().map(|it| (it, Err("timed out".to_owned())));
    reports.into_iter().map(|it| (it.address.clone(), Ok(it))).chain(down).collect()
}

/// The status at the leader `a`. The ids of the voters count from 1.
fn status(voters: &str, down: &str) -> ClusterStatus {
    let member = |(address, id): (char, u64)| MemberStatus {
        id,
        address: address.to_string(),
        client_address: None,
        role: if address == 'a' { Role::Leader } else { Role::Follower },
        contact: if down.contains(address) { Contact::Silent } else { Contact::Heard },
        matched: None,
        lag_entries: None,
        is_in_step: None,
        version: None,
        problem: None,
    };
    let members = voters.chars().zip(1..).map(member).collect();
    ClusterStatus { cluster: "x".to_owned(), this_member: 1, members, ..ClusterStatus::default() }
}

/// Members with the ids of [`status`], and these lists.
fn holding(lists: &[&str], unreachable: &str) -> Survey {
    let peers = ('a'..).zip(1..).zip(lists).filter(|((it, _), _)| !unreachable.contains(*it));
    survey(peers.map(|((it, id), peers)| member(&it.to_string(), peers, id, |_| {})), unreachable)
}

fn next(status: &ClusterStatus, survey: &Survey) -> Result<Option<Request>, String> {
    plan::next(status, plan::agreed_list(status, survey).as_ref(), survey)
}

#[test]
fn a_cluster_forms_only_when_every_peer_has_promised_its_id() {
    let (own, abc) = (promise("1"), declared("abc"));
    let founder = |c: Option<Report>| {
        let unreachable = if c.is_some() { "" } else { "c" };
        let b = empty("b", "abc", Some(promise("1")));
        formation::decide("a", &abc, Some(&own), &survey([b].into_iter().chain(c), unreachable))
    };
    assert_eq!(founder(Some(empty("c", "abc", Some(promise("1"))))), Step::Form);
    assert_eq!(founder(Some(empty("c", "abc", Some(promise("2"))))), Step::Pause);
    assert_eq!(founder(Some(empty("c", "abc", None))), Step::Pause);
    assert_eq!(founder(Some(member("c", "abc", 3, |_| {}))), Step::Release);
    assert!(matches!(founder(Some(empty("c", "abcd", Some(promise("1"))))), Step::Wait(_)));
    assert!(matches!(founder(None), Step::Wait(_)));
}

#[test]
fn a_peer_keeps_its_promise_until_the_founder_drops_it_even_under_a_new_list() {
    let (own, running) = (promise("1"), || member("c", "bc", 3, |_| {}));
    let decide = |survey| formation::decide("b", &declared("bc"), Some(&own), &survey);
    assert!(matches!(decide(survey([running()], "a")), Step::Wait(_)));
    assert_eq!(decide(survey([running(), empty("a", "abc", Some(promise("1")))], "")), Step::Pause);
    assert_eq!(decide(survey([running(), empty("a", "abc", None)], "")), Step::Release);
}

#[test]
fn without_formation_nobody_proposes_or_promises() {
    let mut off = declared("ab");
    off.may_form = false;
    for (own, other) in [("a", empty("b", "ab", None)), ("b", empty("a", "ab", Some(promise("1"))))]
    {
        assert!(matches!(formation::decide(own, &off, None, &survey([other], "")), Step::Wait(_)));
    }
}

#[test]
fn an_empty_peer_joins_only_the_newest_generation_and_only_with_a_quorum() {
    let decide = |b, c| formation::decide("a", &declared("abc"), None, &survey([b, c], ""));
    let newer = |leader: Option<&str>| {
        member("c", "abc", 1, |it| {
            (it.cluster, it.generation, it.leader) = ("y".into(), 5, leader.map(String::from));
        })
    };
    let old = || member("b", "abc", 2, |_| {});
    assert!(matches!(decide(old(), newer(Some("c"))), Step::Join { leader, .. } if leader == "c"));
    assert!(matches!(decide(old(), newer(None)), Step::Wait(_)));
    assert!(matches!(
        decide(old(), member("c", "abc", 1, |it| it.cluster = "y".into())),
        Step::Wait(_)
    ));
}

#[test]
fn a_member_is_replaced_even_if_the_lists_differ() {
    let mut survey = holding(&["abc", "abcd"], "");
    survey.insert("c".to_owned(), Ok(member("c", "ac", 4, |_| {})));
    assert_eq!(
        next(&status("abc", "c"), &survey),
        Ok(Some(Request::Add { address: "c".to_owned() }))
    );
}

#[test]
fn the_membership_shrinks_when_those_who_stay_agree() {
    let five = |down| status("abcde", down);
    let removal = |member| Ok(Some(Request::Remove { member }));
    assert_eq!(next(&five(""), &holding(&["abc", "abc", "abc", "abcde", "abcde"], "")), removal(4));
    assert_eq!(next(&five("e"), &holding(&["abc", "abc", "abc", "abcde", ""], "e")), removal(5));
    assert_eq!(next(&five("c"), &holding(&["abc", "abc", "", "abcde", "abcde"], "c")), removal(4));
    assert!(next(&five(""), &holding(&["abc", "abc", "abcde", "abcde", "abcde"], "")).is_err());
    // A running member without an answer is no vote for the leader's list.
    assert!(next(&status("abc", ""), &holding(&["ab", "", ""], "bc")).is_err());
    assert!(next(&status("abc", ""), &holding(&["a", "abc", "abc"], "")).is_err());
}

#[test]
fn a_stopping_majority_with_the_old_list_leaves_if_three_voters_stay() {
    let shrink = |old: &str, new: &str, stop| {
        let report = |(address, id): (String, u64)| match new.contains(&address) {
            true => member(&address, new, id, |_| {}),
            false => member(&address, old, id, |it| it.stop = stop),
        };
        next(&status(old, ""), &survey(list(old).into_iter().zip(1..).map(report), ""))
    };
    assert_eq!(shrink("abcdefg", "abc", Stop::Wanted), Ok(Some(Request::Remove { member: 4 })));
    assert!(shrink("abcdefg", "abc", Stop::No).is_err());
    assert!(shrink("abc", "a", Stop::Wanted).is_err());
}

#[test]
fn a_voter_is_lost_if_a_learner_has_its_address_or_if_it_is_down_and_unlisted() {
    let leaderless = |address, id| member(address, "abc", id, |it| it.leader = None);
    let has_word = |own: Report, peers, survey| {
        fate::recovery_word(&own.member.unwrap(), &declared(peers), &survey).is_some()
    };
    let (survivor, learner, wiped) =
        (leaderless("a", 1), leaderless("b", 4), empty("c", "abc", None));
    assert!(has_word(survivor.clone(), "abc", survey([learner.clone(), wiped.clone()], "")));
    assert!(!has_word(learner, "abc", survey([empty("a", "abc", None), wiped], "")));
    assert!(has_word(survivor.clone(), "ade", survey([], "bc")));
    assert!(!has_word(survivor, "abe", survey([], "bc")));
}

#[test]
fn only_the_survivor_with_the_newest_log_has_a_recovery_word() {
    let survivor = |address, id, log_end| {
        member(address, "abcde", id, |it| {
            (it.leader, it.voters, it.log_end) =
                (None, (1..).zip(list("abcde")).collect(), log_end);
        })
    };
    let has_word = |own: &Report, other: &Report| {
        let wiped = ["a", "b", "c"].map(|it| empty(it, "abcde", None));
        let survey = survey(wiped.into_iter().chain([other.clone()]), "");
        fate::recovery_word(own.member.as_ref().unwrap(), &declared("abcde"), &survey).is_some()
    };
    let (stale, newest) = (survivor("d", 4, (1, 90)), survivor("e", 5, (2, 80)));
    assert!(has_word(&newest, &stale) && !has_word(&stale, &newest));
}

#[test]
fn a_member_stays_until_its_successor_votes() {
    assert!(next(&status("abc", ""), &holding(&["abd", "abd", "abc", ""], "d")).is_err());
    let all = holding(&["abd", "abd", "abc", "abd"], "");
    assert_eq!(next(&status("abc", ""), &all), Ok(Some(Request::Add { address: "d".to_owned() })));
    assert_eq!(next(&status("abcd", ""), &all), Ok(Some(Request::Remove { member: 3 })));
}

/// Every assignment of lists to four peers, from three voters: no address joins or leaves twice.
#[test]
fn no_lists_make_the_membership_oscillate() {
    let lists = ["abc", "abcd", "abd", "ab", "acd", "a"];
    for choice in 0..lists.len().pow(4) {
        let held: Vec<_> =
            (0..4).map(|at| lists[choice / lists.len().pow(at) % lists.len()]).collect();
        let (mut status, survey) = (status("abc", ""), holding(&held, ""));
        let mut changed = BTreeSet::new();
        while let Ok(Some(request)) = next(&status, &survey) {
            let id = match request {
                Request::Remove { member } => {
                    status.members.retain(|it| it.id != member);
                    member
                }
                Request::Add { address } => {
                    let mut all = self::status("abcd", "").members.into_iter();
                    status.members.extend(all.find(|it| it.address == address));
                    status.members.last().unwrap().id
                }
                other => panic!("{other:?}"),
            };
            assert!(changed.insert(id), "{held:?}");
        }
    }
}

#[test]
fn data_in_the_wrong_place_is_reported_and_not_added() {
    for wrong in
        [member("c", "abc", 2, |_| {}), member("c", "abc", 9, |it| it.cluster = "y".into())]
    {
        let mut survey = holding(&["abc", "abc"], "");
        survey.insert("c".to_owned(), Ok(wrong));
        assert!(next(&status("abc", "c"), &survey).unwrap_err().contains("has the data of"));
    }
}

#[test]
fn nobody_is_told_to_empty_a_restored_peer() {
    let mut survey = holding(&["abc", "abc"], "");
    let restored = member("c", "abc", 1, |it| (it.cluster, it.generation) = ("y".into(), 1));
    survey.insert("c".to_owned(), Ok(restored));
    assert!(next(&status("abc", "c"), &survey).unwrap_err().contains("empty the other peers"));
}

#[test]
fn the_recovery_word_acts_only_on_its_member_and_only_while_the_others_are_empty() {
    let own = member("a", "abc", 1, |it| it.leader = None).member.unwrap();
    let lost = survey([empty("b", "abc", None), empty("c", "abc", None)], "");
    let mut declaration = declared("abc");
    assert_eq!(fate::decide(&own, false, &declaration, &lost), None);
    declaration.recover = fate::recovery_word(&own, &declaration, &lost);
    assert_eq!(fate::decide(&own, false, &declaration, &lost), Some(Fate::Recover));
    assert_eq!(
        fate::decide(&own, false, &declaration, &survey([empty("b", "abc", None)], "c")),
        None
    );
    assert_eq!(fate::decide(&MemberReport { id: 2, ..own }, false, &declaration, &lost), None);
}

#[test]
fn only_a_serving_majority_of_a_newer_generation_supersedes_a_member() {
    let own = member("a", "abc", 1, |_| {}).member.unwrap();
    let other = |address, generation| {
        member(address, "abc", 1, |it| (it.cluster, it.generation) = ("y".into(), generation))
    };
    let decide = |survey| fate::decide(&own, false, &declared("abc"), &survey);
    assert_eq!(decide(survey([other("b", 1), other("c", 1)], "")), Some(Fate::Superseded));
    assert_eq!(decide(survey([other("b", 1)], "c")), None);
    assert_eq!(decide(survey([other("b", 0), other("c", 0)], "")), None);
}

#[test]
fn members_stop_one_at_a_time_unless_all_are_stopping() {
    let decide = |a, c, down| {
        let status = ClusterStatus { this_member: 2, ..status("abc", down) };
        let others =
            [member("a", "abc", 1, |it| it.stop = a), member("c", "abc", 3, |it| it.stop = c)];
        stop::decide("b", &status, &survey(others, down))
    };
    assert_eq!(decide(Stop::No, Stop::Wanted, ""), Verdict::Claim);
    assert_eq!(decide(Stop::Wanted, Stop::No, ""), Verdict::After("a".to_owned()));
    assert_eq!(decide(Stop::No, Stop::Claimed, ""), Verdict::After("c".to_owned()));
    assert_eq!(decide(Stop::Wanted, Stop::Wanted, ""), Verdict::Go);
    assert_eq!(decide(Stop::Wanted, Stop::No, "c"), Verdict::Go);
    assert_eq!(decide(Stop::No, Stop::No, "c"), Verdict::Claim);
    let unanswered = survey([member("b", "abc", 2, |_| {})], "c");
    assert_eq!(
        stop::decide("a", &status("abc", ""), &unanswered),
        Verdict::Unknown("c".to_owned())
    );
}

#[test]
fn voters_that_answer_keep_a_member_from_stopping_although_the_leader_has_not_heard_them() {
    let status = ClusterStatus { this_member: 2, ..status("abc", "ac") };
    let others = [member("a", "abc", 1, |_| {}), member("c", "abc", 3, |_| {})];
    assert_eq!(stop::decide("b", &status, &survey(others, "")), Verdict::Claim);
}

/// A restored member that has no quorum.
#[derive(Default)]
struct Restored {
    status: ClusterStatus,
    refuses_puts: AtomicBool,
    changes: AtomicUsize,
}

impl Administrator for Restored {
    fn execute(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(async move {
            if matches!(request, Request::Rules) {
                return Reply::Rules { rules: Vec::new() };
            }
            self.changes.fetch_add(1, Ordering::Relaxed);
            Reply::refused("no leader")
        })
    }
}

impl Member for Restored {
    fn local_status(&self) -> ClusterStatus {
        self.status.clone()
    }
    fn ca(&self) -> (String, u64) {
        (String::new(), 1)
    }
    fn log_end(&self) -> (u64, u64) {
        (1, 1)
    }
    fn is_removed(&self, _: u64) -> bool {
        false
    }
    fn local_rules(&self) -> Vec<PatternRules> {
        Vec::new()
    }
    fn has_old_rules(&self) -> bool {
        false
    }
    fn set_old_rules(&self, _: bool) -> BoxFuture<'_, ()> {
        unreachable!()
    }
    fn enrol(&self) -> BoxFuture<'_, Result<u64, String>> {
        unreachable!()
    }
    fn admit(&self, _: &[DeclaredClient]) {}
    fn note_replacement(&self) -> BoxFuture<'_, ()> {
        unreachable!()
    }
    fn refuse_puts(&self, refuses: bool) {
        self.refuses_puts.store(refuses, Ordering::Relaxed);
    }
    fn expel(&self, _: &str) {}
}

#[test]
fn a_restored_member_refuses_puts_until_its_learner_votes() {
    let peers = Peers::new("a".to_owned(), declared("abc"));
    let mut member = Restored { status: status("ab", ""), ..Restored::default() };
    for (role, refuses) in [(Role::Learner, true), (Role::Follower, false)] {
        member.status.members[1].role = role;
        peers.admit_clients(&member);
        assert_eq!(member.refuses_puts.load(Ordering::Relaxed), refuses);
    }
}

#[test]
fn without_a_quorum_only_one_pattern_is_tried() {
    let status = ClusterStatus { level: Some(8), ..ClusterStatus::default() };
    let (member, mut declaration) = (Restored { status, ..Restored::default() }, declared("abc"));
    let values = || [("max_jobs".to_owned(), "1".to_owned())].into();
    declaration.tubes = list("xyz").into_iter().map(|pattern| (pattern, values())).collect();
    let survey = Survey::new();
    let followed = rules::follow(&member, &declaration, &survey);
    assert!(followed.now_or_never().unwrap().is_err());
    assert_eq!(member.changes.into_inner(), 1);
}
