//! Runs commands at a fake member, which has a few jobs and answers in short pages.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use beanpole_protocol::admin::*;
use parking_lot::Mutex;

use crate::commands::Command;
use crate::commands::tests::{read, refusal};
use beanpole_admin::{AdminSocket, AtMember, Route};

/// The jobs in a page, and those of a step.
const PAGE: usize = 2;

/// The bytes in a piece of a body.
const PIECE: usize = 4;

#[derive(Default)]
struct Fake {
    jobs: Mutex<Vec<(JobStatus, Vec<u8>)>>,
    /// What was asked and changes something.
    changes: Mutex<Vec<Request>>,
}

fn job(id: u64, tube: &str, state: JobState, body: &[u8]) -> (JobStatus, Vec<u8>) {
    let job = JobStatus {
        id,
        tube: tube.to_owned(),
        state,
        priority: 1024,
        age: 7300,
        delay: 0,
        ttr: 150,
        time_left: 0,
        reserves: 3,
        timeouts: 2,
        releases: 0,
        buries: 1,
        kicks: 0,
        bytes: body.len() as u64,
        start: JobBody(body[..body.len().min(JOB_START_BYTES_MAX)].to_vec()),
        failure: None,
        class: None,
        arguments: None,
        found: None,
    };
    (job, body.to_vec())
}

impl Fake {
    fn jobs(&self) -> Vec<(JobStatus, Vec<u8>)> {
        self.jobs.lock().clone()
    }

    /// A page of what is selected, as far as the tests select.
    fn page(
        &self,
        selection: &JobSelection,
        after: Option<&String>,
    ) -> (Vec<JobStatus>, Option<String>) {
        let after = after.map_or(0, |after| after.parse().expect("it is ours"));
        let contains = |body: &[u8]| {
            let text = String::from_utf8_lossy(body);
            selection.contains.as_ref().is_none_or(|part| text.contains(part))
        };
        let is_chosen = |(job, body): &&(JobStatus, Vec<u8>)| {
            (selection.tubes.is_empty() || selection.tubes == job.tube)
                && (selection.states.is_empty() || selection.states.contains(&job.state))
                && (selection.ids.is_empty() || selection.ids.contains(&job.id))
                && job.id > after
                && contains(body)
        };
        let all = self.jobs();
        let mut chosen: Vec<_> = all.iter().filter(is_chosen).map(|(job, _)| job.clone()).collect();
        let is_last = chosen.len() <= PAGE;
        chosen.truncate(PAGE);
        let next = chosen.last().filter(|_| !is_last).map(|job| job.id.to_string());
        (chosen, next)
    }

    fn tubes(&self) -> Vec<TubeStatus> {
        let jobs = self.jobs();
        let count = |tube: &str, state| {
            jobs.iter().filter(|(job, _)| job.tube == tube && job.state == state).count() as u64
        };
        let status = |name: &str| TubeStatus {
            name: name.to_owned(),
            ready: count(name, JobState::Ready),
            reserved: count(name, JobState::Reserved),
            buried: count(name, JobState::Buried),
            bytes: (name == "mail").then_some(2048),
            wait: 7300,
            rules: (name == "mail").then(|| "m*".to_owned()),
            ..TubeStatus::default()
        };
        ["mail", "odd", "sms"].map(status).to_vec()
    }

    fn answer(&self, request: Request) -> Reply {
        match request {
            Request::Tubes(request) => {
                let mut tubes = self.tubes();
                tubes.retain(|it| request.after.as_ref().is_none_or(|after| it.name > *after));
                let length = request.limit.map_or(PAGE, |limit| limit.get().min(PAGE));
                let next = (tubes.len() > length).then(|| tubes[length - 1].name.clone());
                tubes.truncate(length);
                Reply::Tubes(TubesPage { tubes, matching: 3, paused: Vec::new(), next })
            }
            Request::Jobs(JobsRequest { selection, after, .. }) => {
                let (jobs, next) = self.page(&selection, after.as_ref());
                Reply::Jobs(JobsPage { jobs, looked_at: 2, next })
            }
            Request::Job(JobRequest { id, offset }) => {
                let found = self.jobs().into_iter().find(|(job, _)| job.id == id);
                let Some((job, body)) = found else {
                    return Reply::refused_as(
                        beanpole_protocol::admin::RefusalKind::NoJob,
                        "there is no job 99",
                    );
                };
                let offset = usize::try_from(offset).expect("it is short");
                let piece = body[offset..].iter().copied().take(PIECE).collect();
                Reply::Job(Box::new(JobDetails {
                    job,
                    holder: None,
                    is_overdue: false,
                    body: JobBody(piece),
                }))
            }
            Request::Rules => Reply::Rules { rules: ["mail", "m*"].map(rules).to_vec() },
            Request::ChangeJobs(change) => {
                let (jobs, next) = self.page(&change.selection, change.after.as_ref());
                self.changes.lock().push(Request::ChangeJobs(change));
                Reply::JobsChanged(JobsChanged {
                    jobs: jobs.len() as u64,
                    looked_at: 2,
                    next,
                    ..JobsChanged::default()
                })
            }
            change @ Request::ChangeRules(_) => {
                self.changes.lock().push(change);
                Reply::Rules { rules: vec![rules("m*")] }
            }
            Request::Confirm => Reply::Confirmation { is_current: true },
            other => {
                self.changes.lock().push(other);
                Reply::Inserted { id: 12 }
            }
        }
    }
}

fn rules(pattern: &str) -> PatternRules {
    let values = [("expire".to_owned(), "1h".to_owned())].into();
    PatternRules { pattern: pattern.to_owned(), values, inherits: true }
}

impl Administrator for Fake {
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
        Box::pin(std::future::ready(self.answer(request)))
    }
}

struct Member {
    dir: tempfile::TempDir,
    fake: Arc<Fake>,
    _runtime: tokio::runtime::Runtime,
}

impl Member {
    fn start() -> Self {
        use JobState::{Buried, Ready, Reserved};
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("it starts");
        let socket = runtime.block_on(async { AdminSocket::bind(dir.path()) }).expect("it is new");
        let fake = Arc::new(Fake::default());
        *fake.jobs.lock() = vec![
            job(1, "mail", Buried, b"{\"to\": \"a\"}"),
            job(2, "mail", Ready, b"\x1b[2J\ntwo"),
            job(3, "mail", Buried, &[b'x'; 200]),
            job(4, "mail", Buried, "Gr\u{fc}\u{df}e\n".as_bytes()),
            job(5, "odd", Reserved, b""),
        ];
        runtime.spawn(socket.run(Arc::clone(&fake) as Arc<dyn Administrator>));
        Self { dir, fake, _runtime: runtime }
    }

    /// What `beanpole tube WORDS` prints, and whether it was done.
    fn command(&self, words: &[&str]) -> (bool, String) {
        let (is_done, bytes) = printed(self.dir.path(), words);
        (is_done, String::from_utf8(bytes).expect("it is text"))
    }
}

fn printed(dir: &Path, words: &[&str]) -> (bool, Vec<u8>) {
    let line: Vec<_> = ["tube"].iter().chain(words).map(Into::into).collect();
    let Some(Ok((Command::Tube(arguments), _))) = Command::read(&line) else { panic!("{words:?}") };
    let member = AtMember { route: Route::Socket(dir.to_owned()), limit: None };
    let mut out = Vec::new();
    let is_done = arguments.command.send(member, arguments.connection.json, &mut out);
    (is_done.expect("the member answers"), out)
}

#[test]
fn tubes_of_all_pages_are_one_table() {
    let expected = "\
TUBE  READY  RESERVED  DELAYED  BURIED  WATCHING  WAIT  PAUSE  RULES  POOL  HELD  BYTES
mail  1      0         0        3       0         2 h   -      m*     -     -     2048
odd   0      1         0        0       0         -     -      -      -     -     -
sms   0      0         0        0       0         -     -      -      -     -     -
";
    let member = Member::start();
    assert_eq!(member.command(&["list"]), (true, expected.to_owned()));
    let (_, json) = member.command(&["list", "--json", "--limit", "1"]);
    assert!(json.contains("\"matching\":3,\"next\":\"mail\"") && !json.contains("odd"), "{json}");
}

#[test]
fn jobs_of_all_pages_are_one_table_that_no_body_can_break() {
    let member = Member::start();
    let (is_done, shown) = member.command(&["jobs", "mail"]);
    let long = "x".repeat(60);
    let expected = format!(
        "\
ID  TUBE  STATE   PRIORITY  AGE  LEFT  RESERVES  TIMEOUTS  BYTES  BODY
1   mail  buried  1024      2 h  -     3         2         11     {{\"to\": \"a\"}}
2   mail  ready   1024      2 h  -     3         2         8      \\u{{1b}}[2J\\ntwo
3   mail  buried  1024      2 h  -     3         2         200    {long}..
4   mail  buried  1024      2 h  -     3         2         8      Gr\u{fc}\u{df}e\\n
"
    );
    assert_eq!((is_done, shown), (true, expected));
    let (_, found) = member.command(&["search", "two", "--tube", "mail"]);
    assert!(found.lines().count() == 2 && found.contains("\n2 "), "{found}");
}

#[test]
fn a_job_is_shown_with_its_whole_body() {
    let member = Member::start();
    let (_, shown) = member.command(&["job", "1"]);
    assert!(shown.contains("ttr          150 s\n"), "{shown}");
    assert!(shown.ends_with("bytes        11\n\n{\"to\": \"a\"}\n"), "{shown}");
    assert!(member.command(&["job", "2"]).1.contains("|.[2J.two|"));
    assert_eq!(printed(member.dir.path(), &["job", "3", "--raw"]), (true, vec![b'x'; 200]));
    assert_eq!(member.command(&["job", "99"]), (false, "refused: there is no job 99\n".to_owned()));
}

#[test]
fn changes_go_on_step_by_step_until_no_job_is_left() {
    let member = Member::start();
    let (is_done, said) =
        member.command(&["move", "mail", "--to", "sms", "--state", "buried", "--yes"]);
    assert_eq!((is_done, said.as_str()), (true, "jobs moved to sms: 3\n"));
    let mut steps = std::mem::take(&mut *member.fake.changes.lock());
    assert!(matches!(steps.remove(0), Request::Failed(_)), "it looks for failed jobs first");
    let after = |request: &Request| match request {
        Request::ChangeJobs(JobChangeRequest {
            change: JobChange::MoveTo(to),
            after,
            is_first: false,
            selection,
            limit: None,
            operator: None,
        }) => {
            assert_eq!((to.as_str(), &selection.states[..]), ("sms", &[JobState::Buried][..]));
            after.clone()
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(steps.iter().map(after).collect::<Vec<_>>(), [None, Some("3".to_owned())]);

    let (_, said) = member.command(&["clear", "--id", "1,2", "--yes", "--json"]);
    assert_eq!(said, "{\"reply\":\"jobs-changed\",\"jobs\":2,\"looked_at\":2,\"next\":null}\n");
    member.fake.changes.lock().clear();
    let (is_done, said) = member.command(&["kick", "mail", "--state", "ready", "--yes"]);
    assert_eq!((is_done, said.as_str()), (false, "refused: ready jobs cannot be kicked\n"));
    assert!(member.fake.changes.lock().is_empty());
}

#[test]
fn what_is_typed_is_what_is_asked() {
    let member = Member::start();
    for (words, asked) in [
        (
            &["put", "mail", "hello", "--ttr", "2m", "--priority", "7"][..],
            r#"{"do":"put","tube":"mail","priority":7,"delay":0,"ttr":120,"body":"aGVsbG8=","replaces":null}"#,
        ),
        (&["pause", "m*", "--for", "1h"], r#"{"do":"pause","tubes":"m*","seconds":3600}"#),
        (&["pause", "m*"], r#"{"do":"pause","tubes":"m*","seconds":4294967295}"#),
        (&["resume", "m*"], r#"{"do":"pause","tubes":"m*","seconds":0}"#),
        // The log stores only these spellings.
        (
            &["set", "m", "dead_letter=d", "expire=1.5h", "schedule=@daily"],
            r#"{"do":"change-rules","pattern":"m","values":{"expire":"90m","failed_to":"d","schedule":"0 0 * * *"}}"#,
        ),
        (
            &["set", "m*", "Max-Failures=3", "expire="],
            r#"{"do":"change-rules","pattern":"m*","values":{"expire":"","max_failures":"3"}}"#,
        ),
    ] {
        let (is_done, said) = member.command(words);
        let shown = if words[0] == "set" { said.contains("m*") } else { said == "inserted: 12\n" };
        assert!(is_done && shown, "{words:?}: {said}");
        let request = member.fake.changes.lock().pop().expect("it was asked");
        assert_eq!(serde_json::to_string(&request).expect("it is JSON"), asked);
    }
}

#[test]
fn rules_are_shown_with_the_pattern_in_force() {
    let member = Member::start();
    let table = "PATTERN  RULE    VALUE\nm*       expire  1h\n";
    let (_, shown) = member.command(&["show", "mx"]);
    assert_eq!(shown, format!("effective rules for mx\n{table}"));
    assert_eq!(member.command(&["show", "m*"]).1, table);
    assert_eq!(member.command(&["show", "x"]).1, "no rules apply to x\n");
    assert_eq!(member.command(&["show"]).1.lines().count(), 3);
}

#[test]
fn bad_arguments_say_what_is_wanted() {
    for (words, expected) in [
        ("clear", "<PATTERN>"),
        ("clear a,b", "invalid tube pattern"),
        ("clear --id x", "invalid digit found in string"),
        ("move a", "--to"),
        ("move a --to b*", "invalid tube name"),
        ("jobs a --state new", "ready, reserved, delayed, buried"),
        ("jobs a --older-than 3x", "such as 90s"),
        ("jobs a --sort size", "queue, id, age, priority"),
        ("job 1 --raw --json", "cannot be used with"),
        ("set a", "KEY=VALUE"),
        ("set a expire", "expected KEY=VALUE"),
        ("set a sing=1", "unknown rule `sing`"),
        ("set a expire=never", "such as 90s"),
    ] {
        let error = refusal(&format!("tube {words}"));
        assert!(error.contains(expected), "{words}: {error}");
    }
}

#[test]
fn incomplete_commands_are_usage_errors() {
    for line in ["set a", "retry", "retry a --rate 0", "failed --reason bad", "show --inherit"] {
        assert!(read(&format!("tube {line}")).is_err_and(|error| error.use_stderr()), "{line}");
    }
    for line in ["set a --inherit", "retry --id 1 --rate 5", "failed --summary --json -b dir"] {
        read(&format!("tube {line}")).expect(line);
    }
}

#[test]
fn the_help_of_set_lists_every_rule() {
    let help = read("tube set --help").expect_err("it is the help").to_string();
    let error = beanpole_protocol::known_key("?").expect_err("there is no such rule").to_string();
    for key in error.split_once("expected ").expect("it lists the keys").1.split(", ") {
        assert!(help.contains(&format!("{key}=")), "{key}");
    }
}
