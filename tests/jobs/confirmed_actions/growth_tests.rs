//! The time of each action and listing, in both interfaces, at a small size and at ten times that.

use std::time::Duration;

use super::bulk_tests::Case;
use super::scene::{Interface, Scene};
use crate::support::{alone, now};

const JOBS: u64 = 5_000;
const TUBES: u64 = 5_000;

/// Ten times the input may take so many times as long. These are wall times, which vary more than CPU times.
const GROWTH_MAX: u32 = 20;

/// A shorter time is mostly that of starting a command.
const TIME_MIN: Duration = Duration::from_millis(50);

/// Commands whose work may depend on the number of tubes.
const COMMANDS: [&str; 8] = [
    "tube list --sort bytes",
    "tube set shop.* pool=shops max_deliveries=5",
    "tube set * max_failures=3",
    "tube show shop.1",
    "tube pause shop.*",
    "tube list shop.*",
    "tube resume shop.*",
    "cluster status",
];

const PAGES: [&str; 4] = ["/", "/tubes?sort=bytes", "/tube?name=shop.1", "/pause?tubes=shop.*"];

#[derive(Default)]
struct Times(Vec<(String, Duration)>);

impl Times {
    fn of<T>(&mut self, name: &str, action: impl FnOnce() -> T) -> T {
        let began = now();
        let result = action();
        self.0.push((name.to_owned(), now() - began));
        result
    }
}

fn time_actions(jobs: u64, times: &mut Times) {
    let mut scene = Scene::new();
    for case in Case::all("growth") {
        let mut client = scene.client(&case.tube);
        let ids = Vec::from_iter((0..jobs / 1000).flat_map(|_| Case::put(&mut client, 1000)));
        case.select(&mut client, &ids);
        let name = format!("{}, {:?}", case.name, case.interface);
        let (question, _) = times.of(&format!("{name}: the question"), || case.ask(&scene));
        let result = times.of(&name, || question.confirm(&scene.visitor));
        assert!(case.says(&result, jobs), "{name}: {result}");
        if (case.name, case.interface) == ("delete", Interface::Console) {
            let number = result.split("/act?undo=").nth(1).and_then(|it| it.split('"').next());
            let address = format!("/act?undo={}", number.expect("it offers that"));
            let undo = || scene.open(&address, "/act").0.confirm(&scene.visitor);
            let result = times.of("undo, Console", undo);
            assert!(case.says(&result, jobs), "{result}");
        }
    }
}

fn time_tubes(tubes: u64, times: &mut Times) {
    let mut scene = Scene::new();
    let mut client = scene.client("default");
    for first in (0..tubes).step_by(100) {
        let puts = (first..first + 100).map(|it| format!("use shop.{it}\r\nput 0 0 60 1\r\nx\r\n"));
        client.send(String::from_iter(puts).as_bytes()).expect("the member answers");
        for expected in ["USING", "INSERTED"].into_iter().cycle().take(200) {
            assert!(client.reply_line().expect("the member answers").starts_with(expected));
        }
    }
    for line in COMMANDS {
        times.of(&format!("`{line}`"), || scene.output(line));
    }
    for address in PAGES {
        let page = times.of(&format!("`{address}`"), || scene.visitor.get(address));
        assert_eq!(page.status, 200, "{address}: {}", page.body);
    }
}

#[test]
#[ignore = "release: scale"]
fn actions_and_listings_grow_no_faster_than_their_input() {
    let _alone = alone();
    let [small, large] = [1, 10].map(|factor| {
        let mut times = Times::default();
        time_actions(factor * JOBS, &mut times);
        time_tubes(factor * TUBES, &mut times);
        times.0
    });
    println!("| Action | {JOBS} jobs or {TUBES} tubes, ms | Ten times that |");
    let mut too_slow = Vec::new();
    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        println!("| {name} | {} | {} |", small.as_millis(), large.as_millis());
        if large > small.max(TIME_MIN) * GROWTH_MAX {
            too_slow.push(name);
        }
    }
    assert!(too_slow.is_empty(), "{too_slow:?}");
}
