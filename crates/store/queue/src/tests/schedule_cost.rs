//! All schedules can be due in one entry, so a run must not cost in proportion to the number of rules.

use beanpole_protocol::{TubeName, TubePattern, TubeRules};

use crate::{Batch, Level, LogicalTime, Nobody, Part, Queue};

#[test]
fn a_scheduled_run_does_not_derive_the_dead_letter_routes_again() {
    let tube = TubeName::new(b"report").expect("it is a name");
    let pattern = TubePattern::new("report").expect("it is a name");
    let mut rules = TubeRules::default();
    for (key, value) in [("schedule", "* * * * *"), ("max_failures", "1"), ("failed_to", "failed")]
    {
        rules.change(key, value).expect(key);
    }
    let mut queue = Queue::new();
    let parts = vec![Part::Level { level: Level(3) }, Part::Rules { pattern, rules, minute: 1 }];
    queue.apply(&Batch { now: LogicalTime(1), parts }, &mut Nobody);
    assert!(queue.rule_book.dead_letter_tubes.pop_first().is_some());
    let parts = vec![Part::Scheduled { tube: tube.clone(), minute: 2 }];
    queue.apply(&Batch { now: LogicalTime(2), parts }, &mut Nobody);
    assert_eq!((queue.last_turn(&tube), queue.last_run(&tube)), (Some(2), Some(2)));
    assert!(queue.rule_book.dead_letter_tubes.is_empty(), "deriving would have restored it");
}
