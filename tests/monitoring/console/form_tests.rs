//! Every form changes what was edited, and nothing else.

use serde_json::{Value, json};

use super::change_tests::act;
use super::form::Form;
use super::{Visitor, flags, put, start};
use crate::support::{Server, ServerOptions, run_to_end, tube_command};

struct Scene {
    server: Server,
    visitor: Visitor,
    dir: tempfile::TempDir,
}

impl Scene {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (flags, data) = (flags(dir.path()), Some(dir.path().join("data")));
        let (server, port) = start(ServerOptions { flags, data, ..Default::default() });
        Self { server, visitor: Visitor::new(port), dir }
    }

    fn tube(&self, arguments: &[&str]) -> String {
        let ended = run_to_end(&mut tube_command(&self.dir.path().join("data"), arguments));
        let ended = ended.expect("it ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.stdout
    }

    /// The rules by pattern.
    fn rules(&self) -> Value {
        let reply: Value = serde_json::from_str(&self.tube(&["show", "--json"])).expect("JSON");
        let rules = reply["rules"].as_array().expect("a list").iter();
        rules.map(|it| (it["pattern"].as_str().expect("a string"), it["values"].clone())).collect()
    }

    fn form(&self, page: &str, action: &str) -> Form {
        Form::of(&self.visitor.get(page).body, action)
    }

    #[track_caller]
    fn submit(&self, action: &str, form: &Form, status: u16) -> String {
        let answer = self.visitor.post(action, &form.to_string());
        assert_eq!(answer.status, status, "{}", answer.body);
        answer.body
    }

    fn ask(&mut self, command: &str) -> String {
        self.server.connect().ask(command).expect("a reply")
    }

    fn stats<const N: usize>(&mut self, command: &str, keys: [&str; N]) -> [String; N] {
        let stats = self.ask(command);
        keys.map(|key| {
            let value = stats.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
            value.unwrap_or_else(|| panic!("{key}: {stats}")).replace('"', "")
        })
    }
}

#[test]
fn the_rules_form_edits_only_its_tube_and_keeps_inherited_rules() {
    let scene = Scene::new();
    scene.tube(&["set", "*", "max_failures=3", "expire=1h", "rate=9/s"]);
    let mut expected = scene.rules();
    let form = scene.form("/tube?name=video", "/rules");
    scene.submit("/rules", &form, 303);
    assert_eq!(scene.rules(), expected);
    scene.submit("/rules", &form.with("max_jobs", "5"), 303);
    let emptied =
        scene.form("/tube?name=mail", "/rules").with("max_failures", "").with("expire", "");
    scene.submit("/rules", &emptied.with("burst", "2"), 303);
    expected["video"] = json!({"expire": "1h", "max_jobs": "5"});
    expected["mail"] = json!({"max_failures": "off", "expire": "off", "rate": "9/s", "burst": "2"});
    assert_eq!(scene.rules(), expected);
}

#[test]
fn rules_for_a_pattern_are_confirmed_with_the_number_of_tubes() {
    let mut scene = Scene::new();
    for tube in ["video.a", "video.b"] {
        put(&mut scene.server, tube, b"x").expect("a reply");
    }
    let form = scene.form("/tube?name=video.a", "/rules").with("pattern", "video.*");
    let question = scene.submit("/rules", &form.with("max_jobs", "5"), 200);
    assert!(question.contains("matches 2 tubes"), "{question}");
    assert_eq!(scene.rules(), json!({}));
    scene.submit("/rules", &Form::of(&question, "/rules"), 303);
    assert_eq!(scene.rules(), json!({"video.*": {"max_jobs": "5"}}));
}

#[test]
fn untouched_rules_keep_their_bytes_and_concurrent_changes() {
    let scene = Scene::new();
    scene.tube(&[
        "set",
        "report",
        "schedule=0 0 1 1 *",
        "schedule_body=\n <a>\r\n\"b\"&\r ",
        "expire=61",
    ]);
    let form = scene.form("/tube?name=report", "/rules");
    scene.tube(&["set", "report", "expire=2d", "max_reserved=2"]);
    let mut expected = scene.rules();
    scene.submit("/rules", &form.clone().with("max_jobs", "5"), 303);
    expected["report"]["max_jobs"] = json!("5");
    assert_eq!(scene.rules(), expected);
    scene.submit("/rules", &scene.form("/tube?name=report", "/rules").with("max_jobs", ""), 303);
    assert_eq!(scene.rules()["report"].get("max_jobs"), None);
}

#[test]
fn editing_or_duplicating_a_delayed_job_keeps_it_delayed() {
    let mut scene = Scene::new();
    scene.server.connect().put("7 86400 3661", b"old").expect("a reply");
    for (page, id) in [("/put?id=1&mend=1", 2), ("/put?id=2", 3)] {
        scene.submit("/put", &scene.form(page, "/put").with("body", "new"), 303);
        let [left, rest @ ..] =
            scene.stats(&format!("stats-job {id}"), ["time-left", "state", "pri", "ttr"]);
        assert_eq!(rest, ["delayed", "7", "3661"]);
        assert!((86_000..=86_400).contains(&left.parse::<u32>().expect("a number")), "{left}");
        assert_eq!(scene.ask(&format!("peek {id}")), format!("FOUND {id} 3\r\nnew"));
    }
    scene.submit("/put", &scene.form("/put?id=2&mend=1", "/put").with("delay", "0"), 303);
    assert_eq!(scene.stats("stats-job 4", ["state"]), ["ready"]);
}

#[test]
fn editing_a_job_does_not_undo_concurrent_changes() {
    let mut scene = Scene::new();
    let mut worker = scene.server.connect();
    worker.put("7 86400 60", b"old").expect("a reply");
    let form = scene.form("/put?id=1&mend=1", "/put");
    worker.ask("reserve-job 1").expect("a reply");
    worker.ask("release 1 9 0").expect("a reply");
    act(&scene.visitor, "do=move&job=1&to=other");
    scene.submit("/put", &form.with("body", "new"), 303);
    assert_eq!(scene.stats("stats-job 2", ["tube", "state", "pri"]), ["other", "ready", "9"]);
    let form = scene.form("/put?id=2&mend=1", "/put").with("body", "newer");
    act(&scene.visitor, "do=bury&job=2");
    let again = scene.submit("/put", &form, 409);
    assert_eq!(scene.stats("stats-job 2", ["state"]), ["buried"]);
    assert!(again.contains("Save and kick"), "{again}");
    scene.submit("/put", &Form::of(&again, "/put"), 303);
    assert_eq!(scene.ask("peek 3"), "FOUND 3 5\r\nnewer");
    let form = scene.form("/put?id=3&mend=1", "/put").with("body", "newest");
    act(&scene.visitor, "do=delete&job=3");
    assert!(scene.submit("/put", &form, 409).contains("deleted while you were editing"));
}

#[test]
fn a_deletion_applies_only_to_jobs_as_they_were_confirmed() {
    let mut scene = Scene::new();
    put(&mut scene.server, "mail", b"x").expect("a reply");
    let [delete, other_tab] = [(); 2].map(|()| scene.form("/act?do=delete&job=1", "/act"));
    act(&scene.visitor, &delete.to_string());
    // Neither a double click nor a second tab must delete the job from the trash.
    assert!(act(&scene.visitor, &delete.to_string()).contains("Done: 1 job"));
    scene.submit("/act", &other_tab, 409);
    act(&scene.visitor, "do=bury&job=1");
    let purge = scene.form("/act?do=purge&job=1", "/act");
    assert_eq!(scene.ask("kick-job 1"), "KICKED");
    scene.submit("/act", &purge, 409);
    assert_eq!(scene.stats("stats-job 1", ["tube", "state"]), ["trash.mail", "ready"]);
}

#[test]
fn only_a_purge_deletes_a_job_from_the_trash() {
    let mut scene = Scene::new();
    for _ in 0..2 {
        put(&mut scene.server, "mail", b"x").expect("a reply");
    }
    act(&scene.visitor, "do=delete&job=1");
    for again in ["do=delete&job=1", "do=delete&tube=trash.mail"] {
        let reloaded = scene.visitor.get(&format!("/act?{again}"));
        assert!(reloaded.body.contains("in the trash already"), "{}", reloaded.body);
        assert_eq!(scene.visitor.post("/act", again).status, 409);
    }
    assert!(act(&scene.visitor, "do=delete&job=1&job=2").contains("Done: 1 job"));
    assert_eq!(scene.stats("stats-tube trash.mail", ["current-jobs-ready"]), ["2"]);
    for address in ["/job?id=1", "/tube?name=trash.mail"] {
        let page = scene.visitor.get(address).body;
        assert!(page.contains(r#"value="purge""#) && !page.contains("=\"delete"), "{page}");
    }
    assert!(act(&scene.visitor, "do=purge&tube=trash.mail").contains("Done: 2 jobs"));
}

#[test]
fn a_release_takes_a_job_only_from_the_worker_that_had_it_at_the_question() {
    let mut scene = Scene::new();
    put(&mut scene.server, "mail", b"x").expect("a reply");
    let (mut stuck, mut next) = (scene.server.connect(), scene.server.connect());
    stuck.expect_prefix("reserve-job 1", "RESERVED");
    for address in ["/job?id=1", "/tube?name=mail&state=reserved"] {
        assert!(scene.visitor.get(address).body.contains(r#"value="release""#));
    }
    let [release, other_tab] = [(); 2].map(|()| scene.form("/act?do=release&job=1", "/act"));
    assert!(act(&scene.visitor, &release.to_string()).contains("Done: 1 job"));
    assert_eq!(scene.stats("stats-job 1", ["state", "timeouts"]), ["ready", "0"]);
    next.expect_prefix("reserve-job 1", "RESERVED");
    scene.submit("/act", &other_tab, 409);
    next.expect_prefix("touch 1", "TOUCHED");
}

#[test]
fn every_duration_field_takes_units() {
    let mut scene = Scene::new();
    let form = scene.form("/put?tube=mail", "/put").with("body", "typed").with("ttr", "10 min");
    let again = scene.submit("/put", &form.with("delay", "soon"), 400);
    scene.submit("/put", &Form::of(&again, "/put").with("delay", "1h30m"), 303);
    assert_eq!(scene.stats("stats-job 1", ["delay", "ttr"]), ["5400", "600"]);
    assert_eq!(scene.ask("peek 1"), "FOUND 1 5\r\ntyped");
    scene.submit("/pause", &scene.form("/pause?tubes=mail", "/pause").with("seconds", "2h"), 303);
    assert_eq!(scene.stats("stats-tube mail", ["pause"]), ["7200"]);
    for (older, found) in [("2h", "0 jobs found"), ("0s", "1 job found")] {
        let page = scene.visitor.get(&format!("/search?older={older}&state=Delayed")).body;
        assert!(page.contains(found), "{page}");
    }
}

#[test]
fn a_refused_form_comes_back_with_its_values_and_the_message_beside_the_field() {
    let mut scene = Scene::new();
    put(&mut scene.server, "mail", b"x").expect("a reply");
    for (address, action, kept, (field, wrong, right), words) in [
        (
            "/tube?name=mail",
            "/rules",
            ("max_jobs", "7"),
            ("max_failures", "<3", "3"),
            "Max failures per job",
        ),
        (
            "/tube?name=mail",
            "/rules",
            ("max_jobs", "8"),
            ("schedule_ttr", "1m", ""),
            "Scheduled job TTR",
        ),
        ("/pause?tubes=mail", "/pause", ("tubes", "mail"), ("seconds", "soon", "1h"), "Duration"),
        ("/pause?tubes=mail", "/pause", ("tubes", "mail"), ("seconds", "0", "1h"), "at least 1s"),
        (
            "/act?do=move&tube=mail",
            "/act",
            ("count", "1"),
            ("to", "mail", "old"),
            "in this tube already",
        ),
        ("/put?tube=mail", "/put", ("body", "typed"), ("tube", "a b", "mail"), "<code>a b</code>"),
        (
            "/act?do=move&tube=mail",
            "/act",
            ("count", "1"),
            ("to", "-x", "other"),
            "<code>-x</code>",
        ),
    ] {
        let form = scene.form(address, action).with(kept.0, kept.1).with(field, wrong);
        let page = scene.submit(action, &form, 400);
        let (_, after) = page.split_once(&format!("name=\"{field}\" aria-invalid")).expect(&page);
        let label = after.split("</label>").next().expect("it ends");
        assert!(label.contains(words) && !page.contains('`'), "{page}");
        let again = Form::of(&page, action);
        assert_eq!(
            again.clone().with(kept.0, kept.1).with(field, wrong).to_string(),
            again.to_string()
        );
        scene.submit(action, &again.with(field, right), 303);
    }
}

#[test]
fn a_form_outlasts_its_session_and_acts_only_when_it_is_sent_again() {
    let mut scene = Scene::new();
    let form = scene.form("/put?tube=mail", "/put").with("body", "typed\n<b>");
    scene.visitor.post("/logout", "");
    let kept = Form::of(&scene.submit("/put", &form, 403), "/put");
    scene.visitor = Visitor::new(scene.visitor.port);
    let page = scene.submit("/put", &kept, 403);
    assert!(page.contains("earlier session") && !page.contains("carried out before"), "{page}");
    assert_eq!(scene.ask("peek 1"), "NOT_FOUND");
    scene.submit("/put", &Form::of(&page, "/put"), 303);
    assert_eq!(scene.ask("peek 1"), "FOUND 1 9\r\ntyped\n<b>");
}
