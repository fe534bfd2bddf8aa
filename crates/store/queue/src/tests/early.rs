//! Early ops have the outcomes that their members predicted.

use super::script::{Player, action};
use crate::*;

#[test]
fn every_sequence_of_four_changes_ends_as_predicted_even_at_the_limits() {
    let commands =
        ["use a", "use b", "watch a", "watch b", "watch default", "ignore a", "ignore default"];
    for sequence in 0..commands.len().pow(4) {
        let mut player = Player::new();
        player.play("! limit tubes 0\n! limit watches 0\n! limit sessions 0");
        let (session, limits) = (player.session_id(1), player.queue.limits());
        let mut tubes = player.queue.session_tubes(session).expect("it watches one tube");
        for place in 0..4 {
            let command = commands[sequence / commands.len().pow(place) % commands.len()];
            let (early, reply) = tubes.predict(&action(command)).expect("it has an early form");
            let mut line = bytes::BytesMut::new();
            reply.encode(&mut line);
            let expected = format!("1 {}", String::from_utf8_lossy(&line).trim_end());
            assert_eq!(player.ask(1, Action::Early(early)), expected);
            assert_eq!(player.queue.session_tubes(session).as_ref(), Some(&tubes));
        }
        assert_eq!(player.queue.limits(), limits);
    }
}

#[test]
fn early_ops_need_level_3_and_distance_from_each_limit() {
    assert!(!Queue::new().accepts_early_ops(0));
    for limit in ["tubes", "watches", "sessions"] {
        let mut player = Player::new();
        player.apply(vec![Part::Level { level: Level(3) }]);
        assert!(player.queue.accepts_early_ops(0));
        assert!(!player.queue.accepts_early_ops(50_000));
        player.play(&format!("! limit {limit} 8000"));
        assert!(!player.queue.accepts_early_ops(0), "{limit}");
    }
}

#[test]
fn an_early_opening_never_takes_over_an_existing_session() {
    let mut player = Player::new();
    let open = Action::Early(EarlyAction::Open { token: TokenHash([7; 32]), lease_millis: 1000 });
    player.ask(1, open.clone());
    assert_eq!(player.ask(2, open), player.ask(2, Action::CancelledOpen));
    let is_attached =
        |connection| player.queue.session_of(player.session_id(connection)).is_leased();
    assert_eq!([1, 2].map(is_attached), [true, false]);
}

#[test]
fn a_failed_resume_fences_a_delayed_opening() {
    let mut player = Player::new();
    player.apply((2..=4).map(|level| Part::Level { level: Level(level) }).collect());
    let token = TokenHash([7; 32]);
    let open = |epoch| Action::Early(EarlyAction::OpenInEpoch { token, lease_millis: 1000, epoch });
    assert_eq!(player.queue.session_epoch(), Some(0));
    player.ask(1, Action::Attach { token, lease_millis: 1000, answered: 0, opens: false });
    assert_eq!(player.ask(2, open(0)), player.ask(2, Action::CancelledOpen));
    assert!(!player.queue.has_leased_session(&token));
    player.ask(3, open(1));
    assert!(player.queue.has_leased_session(&token));
    assert!(player.queue.records().any(|record| record == Record::SessionEpoch(1)));
}
