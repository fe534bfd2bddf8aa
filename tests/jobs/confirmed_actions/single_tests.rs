//! The actions that are one request: sent twice, and sent while the leader fails.

use super::scene::{Question, Scene, figure};
use crate::monitoring::console::Form;
use crate::support::run_to_end;

/// How often the leader is killed during a put.
const PUT_FAILOVERS: u64 = 3;

impl Scene {
    fn form(&self, address: &str, action: &'static str, typed: &[(&str, &str)]) -> Question {
        let form = Form::of(&self.visitor.get(address).body, action);
        Question::Shown(
            action,
            typed.iter().fold(form, |form, (name, value)| form.with(name, value)),
        )
    }
}

#[test]
#[ignore = "release: long"]
fn a_form_that_is_sent_twice_during_a_failover_acts_once_or_says_that_it_does_not_know() {
    let mut scene = Scene::new();
    scene.output("tube set run schedule=@yearly");
    let old = scene.client("edit").put("0 0 60", b"old").unwrap().replace("INSERTED ", "");
    let edit = format!("/put?id={old}&mend=1");
    println!("| Form | Times that it has acted | The result |");
    for (name, address, action, typed, key) in [
        ("put", "/put?tube=put", "/put", &[("body", "x")][..], "total-jobs"),
        ("edit", &edit, "/put", &[("tube", "edited")], "total-jobs"),
        ("run", "/schedules", "/run", &[], "total-jobs"),
        ("pause", "/pause?tubes=pause", "/pause", &[("seconds", "1h")], "pause"),
        ("rules", "/tube?name=rules", "/rules", &[("max_jobs", "7")], ""),
    ] {
        let mut question = scene.form(address, action, typed);
        if let Question::Shown("/run", form) = &mut question {
            form.press("tube", "run");
        }
        let again = question.repetition().unwrap();
        let results = scene.with_failover(|| true, |it| [question.confirm(it), again.confirm(it)]);
        let is_unknown = results.each_ref().map(|it| it.contains("The outcome is unknown"));
        let times = match name {
            "rules" => scene.output("tube show rules").contains("max_jobs  7").into(),
            "pause" => figure(&mut scene.client("x"), name, key) / 3600,
            _ => figure(&mut scene.client("x"), if name == "edit" { "edited" } else { name }, key),
        };
        assert_eq!(is_unknown[0], is_unknown[1], "{name}: {results:?}");
        assert!(times == 1 || times == 0 && is_unknown[0], "{name}: {times}, {results:?}");
        println!("| {name} | {times} | {} |", if is_unknown[0] { "unknown" } else { "done" });
    }
}

#[test]
#[ignore = "release: long"]
fn a_put_of_the_command_line_is_never_repeated_after_a_failover() {
    let mut scene = Scene::new();
    for round in 0..PUT_FAILOVERS {
        let (tube, mut turns) = (format!("put{round}"), 0..round * 10);
        let mut command = scene.command(&format!("tube put {tube} x"));
        let mut client = scene.client("x");
        let has_begun = || figure(&mut client, &tube, "total-jobs") > 0 || turns.next().is_none();
        let ended = scene.with_failover(has_begun, |_| run_to_end(&mut command).unwrap());
        let jobs = figure(&mut client, &tube, "total-jobs");
        let is_unknown = format!("{ended:?}").contains("may or may not");
        assert!(
            jobs == u64::from(ended.code == Some(0)) || is_unknown && jobs <= 1,
            "{jobs}: {ended:?}"
        );
    }
}

#[test]
#[ignore = "release: long"]
fn a_command_that_sets_something_survives_a_failover_and_can_be_repeated() {
    let mut scene = Scene::new();
    for (line, look, words) in [
        ("tube set mail max_jobs=7", "tube show mail", "max_jobs  7"),
        ("tube pause m* --for 1h", "tube list --json", r#""paused":["m*"]"#),
        ("tube resume m*", "tube list --json", r#""matching":1,"next""#),
        ("cluster limits --tubes 777", "cluster limits", "777"),
    ] {
        let mut command = scene.command(line);
        let ended = scene.with_failover(|| true, |_| run_to_end(&mut command).unwrap());
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        for _ in 0..2 {
            assert!(scene.output(look).contains(words), "{line}: {}", scene.output(look));
            scene.output(line);
        }
    }
    let id = scene.cluster.id(scene.member);
    for _ in 0..2 {
        scene.output(&format!("cluster transfer {id}"));
        assert_eq!(scene.cluster.leader(), scene.member);
    }
    let other = scene.cluster.follower_beside(scene.member);
    let remove = format!("cluster remove {}", scene.cluster.id(other));
    scene.output(&remove);
    let again = run_to_end(&mut scene.command(&remove)).unwrap();
    println!("| {remove}, repeated | {} |", again.stdout.trim());
    assert_eq!(scene.cluster.status(scene.member).unwrap().members.len(), 2, "{again:?}");
}

#[test]
#[ignore = "release: long"]
fn a_pause_of_a_pattern_covers_new_tubes_until_they_are_resumed() {
    let mut scene = Scene::new();
    scene.output("tube pause *");
    scene.output("tube resume free*");
    let delivers = |scene: &mut Scene, tube: &str| {
        let mut client = scene.client(tube);
        client.put("0 0 60", b"x").unwrap();
        client.expect("ignore default", "NOT_IGNORED");
        client.expect_prefix(&format!("watch {tube}"), "WATCHING");
        client.expect(&format!("pause-tube {tube} 0"), "PAUSED");
        client.ask("reserve-with-timeout 0").unwrap().starts_with("RESERVED")
    };
    assert!(!delivers(&mut scene, "new") && delivers(&mut scene, "free"));
    scene.with_failover(|| true, |_| ());
    assert!(!delivers(&mut scene, "newer"));
    let overview = scene.visitor.get("/").body;
    assert!(overview.contains(">*</a>") && overview.contains(">default</a>"), "{overview}");
    scene.client("unused").expect_prefix("use default", "USING");
    scene.client("x").expect("stats-tube unused", "NOT_FOUND");
    scene.output("tube resume *");
    assert!(delivers(&mut scene, "new") && delivers(&mut scene, "newest"));
}
