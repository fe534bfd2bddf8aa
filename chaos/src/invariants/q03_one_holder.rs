//! Q3: a job has only one holder until its time to run is over or its holder has left, even if members fail.
//!
//! A reservation lasts at least until the earliest of these moments: its time to run after the `reserve` or
//! the last answered `touch` was sent; when the holder sent `release`, `bury` or `delete`; and the last
//! moment at which its connection surely existed. Two clients that got the same job are a violation, unless
//! one of them can have got it after the reservation of the other had ended. The same is true for two
//! reserves on one connection.
//!
//! Not checked: that reservations end (Q14), and the time after the last reply on a connection to a member, which
//! may have failed right then. A connection to an agent exists for as long as its client finds it open.

use super::Finding;
use super::index::Index;
use crate::history::History;
use beanpole_testbed::clock::Moment;

pub(super) fn check(history: &History) -> Finding {
    let mut finding = Finding::default();
    let index = Index::new(history);
    let mut again = 0_u64;
    for (id, job) in &index.jobs {
        // Of all earlier reservations, the one that surely lasts longest: comparing with it is enough.
        let mut longest: Option<(usize, Moment)> = None;
        for &place in &job.deliveries {
            finding.cases += 1;
            let ends = index.earliest_end(job, place);
            let returned = index.record(place).returned;
            if let Some((first, first_ends)) = longest {
                again += 1;
                let first_returned = index.record(first).returned;
                if returned < first_ends && first_returned < ends {
                    let what = format!(
                        "job {id} was handed out by {returned} and is held until {first_ends}"
                    );
                    finding.break_with(what, vec![first, place]);
                }
            }
            if longest.is_none_or(|(_, first_ends)| first_ends < ends) {
                longest = Some((place, ends));
            }
        }
    }
    finding.measure("handed out again", again);
    finding
}

#[cfg(test)]
mod tests {
    use super::super::testing::Story;
    use super::check;
    use crate::history::{Command, FaultState, Reply};

    /// Client 2 holds job 1 from 20 ms on, with 10 s to run. Its connection still answers at 9 s.
    fn held() -> Story {
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1);
        story.told(2, 9_000, Command::Stats, Reply::Stats { values: Default::default() });
        story
    }

    #[test]
    fn two_holders_are_noticed() {
        let mut story = held();
        story.reserve(3, 8_000, 1);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (2, 1));
    }

    #[test]
    fn the_same_connection_does_not_get_what_it_holds() {
        let mut story = held();
        story.reserve(2, 8_000, 1);
        assert_eq!(check(&story.history()).broken, 1);
    }

    #[test]
    fn a_touch_that_was_answered_makes_the_hold_longer() {
        let mut story = held();
        story.told(2, 9_500, Command::Touch { id: 1 }, Reply::Touched);
        story.told(2, 15_000, Command::Touch { id: 9 }, Reply::NotFound);
        story.reserve(3, 12_000, 1);
        assert_eq!(check(&story.history()).broken, 1);
        let mut story = held();
        story.told(2, 9_500, Command::Touch { id: 1 }, Reply::NotFound);
        story.told(2, 15_000, Command::Touch { id: 9 }, Reply::NotFound);
        story.reserve(3, 12_000, 1);
        assert_eq!(check(&story.history()).broken, 0);
    }

    #[test]
    fn a_hold_may_end_by_time_by_release_and_with_its_connection() {
        let mut story = held();
        story.reserve(3, 10_020, 1);
        assert_eq!(check(&story.history()).broken, 0);
        let mut story = held();
        story.unanswered(2, 9_100, Command::Release { id: 1, priority: 1, delay: 0 });
        story.reserve(3, 9_101, 1);
        assert_eq!(check(&story.history()).broken, 0);
        let mut story = Story::new();
        story.put(1, 10, 1).reserve(2, 20, 1).close(2, 5_000).reserve(3, 4_000, 1);
        let finding = check(&story.history());
        assert_eq!((finding.cases, finding.broken), (2, 0), "a client may notice the end late");
    }

    #[test]
    fn behind_an_agent_a_reservation_outlives_its_member() {
        let mut story = Story::new();
        story.head().has_agent = true;
        story.fault("kill", &[0], (4_000, 9_000), FaultState::Installed);
        story.at_member(3).put(1, 10, 1).reserve(2, 20, 1);
        story.at_member(3).reserve(3, 8_000, 1);
        assert_eq!(check(&story.history()).broken, 0, "it may have left");
        story.told(2, 9_000, Command::Stats, Reply::Stats { values: Default::default() });
        assert_eq!(check(&story.history()).broken, 1, "it was there");
    }

    #[test]
    fn a_connection_that_an_agent_leaves_open_keeps_its_job() {
        for (at, last, broken) in
            [(9_000, Command::Close, 1), (7_000, Command::Close, 0), (20, Command::Broken, 0)]
        {
            let mut story = Story::new();
            story.head().has_agent = true;
            story.at_member(3).put(1, 10, 1).reserve(2, 20, 1).reserve(3, 8_000, 1);
            story.op(2, (at, 9_001), last, Reply::Done);
            assert_eq!(check(&story.history()).broken, broken, "{at}");
        }
    }

    #[test]
    fn a_late_reply_does_not_reverse_the_order() {
        // Client 2 sent its reserve first, and got the reply last: its time to run may have been over before
        // that.
        let mut story = Story::new();
        story.put(1, 10, 1);
        story.reserve_in(2, (20, 16_000), 1).reserve_in(3, (10_500, 10_600), 1);
        story.told(2, 17_000, Command::Stats, Reply::Stats { values: Default::default() });
        story.told(3, 18_000, Command::Stats, Reply::Stats { values: Default::default() });
        assert_eq!(check(&story.history()).broken, 0);
    }
}
