use super::*;

const NEAR: Duration = Duration::ZERO;

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn in_term(term: u64) -> Ballot {
    Ballot { term, ..Ballot::default() }
}

/// A follower whose last contact was at 1,000 ms.
fn follower() -> Elections {
    let elections = Elections::new(&Timing::default(), 1, false, at(0));
    elections.renewed(1, at(1_000));
    elections
}

/// The time of the first beat from `from` at which the member asks for votes.
fn asks_at(
    elections: &Elections,
    from: u64,
    beat: (Ballot, Standing),
    distance: Duration,
) -> Option<u64> {
    (from..from + 60_000).step_by(20).find(|now| {
        elections.observe(beat.0, beat.1, at(*now));
        elections.campaign(distance, at(*now)).is_some()
    })
}

#[test]
fn a_leader_is_defended_for_exactly_the_time_that_is_set_at_any_pace() {
    for round_trip in [0, 300].map(at) {
        let standing =
            Standing { pace: Pace { round_trip, commit: round_trip }, ..Standing::default() };
        let elections = follower();
        assert_eq!(asks_at(&elections, 1_000, (in_term(1), standing), NEAR), Some(1_400));
        assert!(elections.defends_leader(at(1_399)) && !elections.refuses_pre_votes(at(1_400)));
    }
}

#[test]
fn a_member_that_has_just_started_defends_the_leader_that_it_had() {
    for (has_followed, expected) in [(true, 400), (false, 200)] {
        let elections = Elections::new(&Timing::default(), 1, has_followed, at(0));
        assert_eq!(elections.refuses_pre_votes(at(0)), has_followed);
        assert_eq!(asks_at(&elections, 0, (in_term(1), Standing::default()), NEAR), Some(expected));
    }
}

#[test]
fn a_leader_that_was_given_up_and_is_heard_again_is_defended() {
    let elections = follower();
    elections.give_up(0);
    assert!(elections.defends_leader(at(1_020)), "that was an earlier leader");
    elections.give_up(1);
    assert_eq!(asks_at(&elections, 1_020, (in_term(1), Standing::default()), NEAR), Some(1_020));
    elections.contact(1, at(1_030));
    assert!(elections.defends_leader(at(1_030)) && elections.campaign(NEAR, at(1_030)).is_none());
}

#[test]
fn a_member_that_delays_its_leader_does_not_ask() {
    let delaying = Standing { delays_leader: true, ..Standing::default() };
    assert_eq!(asks_at(&follower(), 1_000, (in_term(1), delaying), NEAR), None);
}

#[test]
fn a_far_member_asks_two_round_trips_and_a_beat_late() {
    let beat = (in_term(1), Standing::default());
    assert_eq!(asks_at(&follower(), 1_000, beat, Duration::from_micros(300)), Some(1_400));
    assert_eq!(asks_at(&follower(), 1_000, beat, at(100)), Some(1_700));
}

#[test]
fn the_pause_after_a_new_term_follows_the_disk_and_doubles_until_there_is_a_leader() {
    let (elections, mut now) = (follower(), 2_000);
    let mut pause_in = |term, saving_millis| {
        let beat =
            (Ballot { saving_time: at(saving_millis), ..in_term(term) }, Standing::default());
        let began = now;
        now = asks_at(&elections, began, beat, NEAR).expect("the pause ends");
        assert!(
            elections.refuses_pre_votes(at(now - 20)) && !elections.defends_leader(at(now - 20))
        );
        now - began
    };
    for (term, factor) in [(2, 1), (3, 2), (4, 4), (5, 8), (6, 8)] {
        assert!((200 * factor..=280 * factor).contains(&pause_in(term, 0)), "term {term}");
    }
    assert_eq!(pause_in(7, 2_000), 10_000);
    elections.contact(7, at(0));
    assert!((4_200..=4_280).contains(&pause_in(8, 2_000)));
}

#[test]
fn no_election_begins_while_a_vote_is_being_saved() {
    let (elections, saving) = (follower(), Ballot { is_saving: true, ..in_term(1) });
    assert_eq!(asks_at(&elections, 1_000, (saving, Standing::default()), NEAR), None);
    assert!(elections.refuses_pre_votes(at(61_000)));
}

#[test]
fn refused_requests_are_repeated_less_often_after_a_while() {
    let elections = follower();
    assert_eq!(asks_at(&elections, 1_000, (in_term(1), Standing::default()), NEAR), Some(1_400));
    assert_eq!(
        [3_399, 3_400].map(|now| elections.campaign(NEAR, at(now))),
        [Some(TICK), Some(RETRY_RARELY)]
    );
}

#[test]
fn a_leader_is_heard_for_a_short_while() {
    let elections = follower();
    assert!(elections.is_heard(at(1_180)) && !elections.is_heard(at(1_181)));
    assert_eq!(elections.calm_for(at(1_040)), at(100));
    elections.lost();
    assert!(!elections.is_heard(at(1_040)) && elections.calm_for(at(1_040)).is_zero());
}

#[test]
fn a_pause_of_the_process_delays_only_its_first_request() {
    let (elections, beat) = (follower(), (in_term(1), Standing::default()));
    elections.excuse(at(5_000));
    assert_eq!(asks_at(&elections, 5_000, beat, NEAR), Some(5_180));
    elections.excuse(at(5_300));
    assert_eq!(asks_at(&elections, 5_300, beat, NEAR), Some(5_300));
}
