//! The actions on many jobs, in both interfaces: with jobs that change after the question, repeated, and with a failover.

use super::scene::{Interface, Question, Scene, figure};
use crate::support::Client;

/// Its name, the state of its jobs, the arguments of its command, and the address of its question in the console. `TUBE`
/// stands for the tube.
const ACTIONS: [(&str, &str, &str, &str); 8] = [
    ("purge", "buried", "clear TUBE --state buried", "/act?do=purge&tube=TUBE&state=buried"),
    (
        "delete",
        "buried",
        "move TUBE --to trash.TUBE --state buried",
        "/act?do=delete&tube=TUBE&state=buried",
    ),
    ("kick", "buried", "kick TUBE", "/act?do=kick&tube=TUBE"),
    ("bury", "ready", "bury TUBE --state ready", "/act?do=bury&tube=TUBE&state=ready"),
    ("release", "reserved", "release TUBE", "/act?do=release&tube=TUBE"),
    (
        "move",
        "buried",
        "move TUBE --to to.TUBE --state buried",
        "/act?do=move&tube=TUBE&state=buried&to=to.TUBE",
    ),
    (
        "copy",
        "buried",
        "copy TUBE --to to.TUBE --state buried",
        "/act?do=copy&tube=TUBE&state=buried&to=to.TUBE",
    ),
    ("retry", "buried", "retry TUBE", "/retry?tube=TUBE"),
];

/// Enough for several steps.
const MANY: u64 = 3000;

pub(super) struct Case {
    pub(super) name: &'static str,
    state: &'static str,
    line: String,
    address: String,
    pub(super) interface: Interface,
    pub(super) tube: String,
}

impl Case {
    pub(super) fn all(purpose: &str) -> impl Iterator<Item = Self> {
        let pairs = ACTIONS
            .into_iter()
            .flat_map(|it| [(it, Interface::CommandLine), (it, Interface::Console)]);
        pairs.map(move |((name, state, line, address), interface)| {
            let tube = format!("{purpose}.{name}.{interface:?}");
            let [line, address] = [line, address].map(|it| it.replace("TUBE", &tube));
            Self { name, state, line, address, interface, tube }
        })
    }

    pub(super) fn ask(&self, scene: &Scene) -> (Question, String) {
        match self.interface {
            Interface::CommandLine => scene.type_in(&format!("tube {}", self.line)),
            Interface::Console if self.name == "retry" => scene.open(&self.address, "/retry"),
            Interface::Console => scene.open(&self.address, "/act"),
        }
    }

    /// Puts delayed jobs, which no action selects.
    pub(super) fn put(client: &mut Client, jobs: u64) -> Vec<String> {
        client
            .send("put 0 3600 600 1\r\nx\r\n".repeat(jobs as usize).as_bytes())
            .expect("the member answers");
        (0..jobs)
            .map(|_| client.reply_line().expect("the member answers").replace("INSERTED ", ""))
            .collect()
    }

    /// Brings jobs into the state that the action selects.
    pub(super) fn select(&self, client: &mut Client, ids: &[String]) {
        for ids in ids.chunks(100) {
            let then = |id| match self.state {
                "buried" => format!("bury {id} 0"),
                "ready" => format!("release {id} 0 0"),
                _ => format!("touch {id}"),
            };
            let commands = ids.iter().map(|id| format!("reserve-job {id}\r\n{}\r\n", then(id)));
            client.send(String::from_iter(commands).as_bytes()).expect("the member answers");
            for _ in 0..2 * ids.len() {
                assert!(
                    !client
                        .reply(crate::support::PATIENCE)
                        .expect("the member answers")
                        .starts_with(b"NOT_FOUND")
                );
            }
        }
    }

    /// How many jobs the action has changed, if the tube would have `selected` ones without it.
    fn changed(&self, client: &mut Client, selected: u64) -> u64 {
        match self.name {
            "copy" => figure(client, &format!("to.{}", self.tube), "current-jobs-buried"),
            _ => selected - figure(client, &self.tube, &format!("current-jobs-{}", self.state)),
        }
    }

    pub(super) fn says(&self, result: &str, jobs: u64) -> bool {
        match self.interface {
            Interface::CommandLine => result.contains(&format!(": {jobs}\r\n")),
            Interface::Console => result.replace(',', "").contains(&format!("Done: {jobs} jobs.")),
        }
    }
}

#[test]
#[ignore = "release: long"]
fn an_action_takes_only_the_jobs_of_its_question_and_a_repetition_shows_the_first_result() {
    let mut scene = Scene::new();
    println!(
        "| Action | Interface | Asked about | Changed, after 1 finished, 1 failed and 50 arrived | Repeated |"
    );
    for case in Case::all("between") {
        let mut client = scene.client(&case.tube);
        let ids = Case::put(&mut client, 4);
        case.select(&mut client, &ids[..3]);
        let (question, asked) = case.ask(&scene);
        assert!([" 3 ", "\n3 "].iter().any(|it| asked.contains(it)), "{}: {asked}", case.tube);
        client.expect(&format!("delete {}", ids[0]), "DELETED");
        let late = [&ids[3..], &Case::put(&mut client, 50)].concat();
        case.select(&mut client, &late);
        let repetition = question.repetition();
        let result = question.confirm(&scene.visitor);
        assert!(case.says(&result, 2), "{}: {result}", case.tube);
        let repeated = repetition.map_or("never sent twice", |again| {
            let result = again.confirm(&scene.visitor);
            assert!(case.says(&result, 2), "{}: {result}", case.tube);
            "the first result"
        });
        assert_eq!(case.changed(&mut client, 53), 2, "{}", case.tube);
        for id in late {
            let stats = client.ask(&format!("stats-job {id}")).unwrap();
            assert!(stats.contains(&format!("state: {}\n", case.state)), "{}: {stats}", case.tube);
        }
        println!("| {} | {:?} | 3 | 2 | {repeated} |", case.name, case.interface);
    }
}

#[test]
#[ignore = "release: long"]
fn a_failover_changes_no_job_twice_and_the_result_says_what_is_known() {
    let mut scene = Scene::new();
    println!("| Action | Interface | Changed of {MANY} | The result says |");
    for case in Case::all("failover") {
        let mut client = scene.client(&case.tube);
        let ids = Case::put(&mut client, MANY);
        case.select(&mut client, &ids);
        let (question, _) = case.ask(&scene);
        let late = Case::put(&mut client, 5);
        case.select(&mut client, &late);
        let has_begun = || case.changed(&mut client, MANY + 5) > 0;
        let result = scene.with_failover(has_begun, |visitor| question.confirm(visitor));
        let changed = case.changed(&mut client, MANY + 5);
        // An interrupted copy also states a number, which is exact if its last step was lost.
        let said = if result.contains("may or may not") {
            assert_eq!(case.name, "copy", "{}: {result}", case.tube);
            "that the last step is unknown"
        } else if case.says(&result, changed) {
            "that number"
        } else {
            assert!(result.contains(" or more"), "{}: {changed}, {result}", case.tube);
            "a lower bound"
        };
        let is_complete = changed == MANY || said.ends_with("unknown") && changed < MANY;
        assert!(is_complete, "{}: {changed}, {result}", case.tube);
        println!("| {} | {:?} | {changed} | {said} |", case.name, case.interface);
        // That frees the reserved jobs, whose number has a limit.
        drop(client);
    }
}

#[test]
#[ignore = "release: long"]
fn a_job_that_was_reserved_at_the_question_is_not_taken_unless_the_question_said_so() {
    let mut scene = Scene::new();
    for (tube, filter, changed) in
        [("a", "--contains x", 1), ("b", "--id IDS", 1), ("c", "", 2), ("d", "console", 0)]
    {
        let mut client = scene.client(tube);
        let ids = Case::put(&mut client, 2);
        client.expect_prefix(&format!("reserve-job {}", ids[1]), "RESERVED");
        let (question, asked) = match filter {
            "console" => {
                scene.open(&format!("/act?do=move&to=e&job={}", ids.join("&job=")), "/act")
            }
            _ => scene.type_in(
                format!("tube clear {tube} {}", filter.replace("IDS", &ids.join(","))).trim(),
            ),
        };
        client.expect(&format!("release {} 0 3600", ids[1]), "RELEASED");
        let result = question.confirm(&scene.visitor);
        assert_eq!(
            2 - figure(&mut client, tube, "current-jobs-delayed"),
            changed,
            "{filter}: {result}"
        );
        assert_eq!(asked.contains("that workers give back"), changed == 2, "{asked}");
    }
}
