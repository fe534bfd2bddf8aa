//! Requests and replies as releases send them: to operators, and from member to member.
//!
//! JSON only grows: what is written today has all that a release wrote, and may have more. What a
//! release wrote is read, so that a new field needs a default. Each line of a file belongs to the value
//! at its place here; a new one is added at both ends.

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::*;
use beanpole_testing::golden::one_of_each;

#[test]
#[expect(clippy::too_many_lines, reason = "a table with an entry for each variant")]
fn requests_are_those_that_releases_send() {
    let address = || "10.0.0.3:11400".to_owned();
    let requests = one_of_each!(Request {
        "init": Request::Init { .. } => Request::Init { addresses: Vec::new() },
        "status": Request::Status => Request::Status,
        "add": Request::Add { .. } => Request::Add { address: address() },
        "remove": Request::Remove { .. } => Request::Remove { member: 3 },
        "replace": Request::Replace { .. } => Request::Replace { member: 3, address: address() },
        "transfer": Request::Transfer { .. } => Request::Transfer { to: Some(2) },
        "check": Request::Check => Request::Check,
        "memory": Request::Memory => Request::Memory,
        "limits": Request::Limits(_) => {
            Request::Limits(LimitsRequest { held: Some(7), ..LimitsRequest::default() })
        },
        "history": Request::History => Request::History,
        "waits": Request::Waits => Request::Waits,
        "checkpoint": Request::Checkpoint(_) => {
            Request::Checkpoint(CheckpointRequest { needed: Some(7), is_stale_enough: false })
        },
        "refusals": Request::Refusals => Request::Refusals,
        "backed-up": Request::BackedUp { .. } => Request::BackedUp { at_ms: 1_790_000_000_000 },
        "tubes": Request::Tubes(_) => {
            let after = Some("90:mail".into());
            Request::Tubes(TubesRequest { pattern: "mail.*".into(), sort: TubeSort::Wait, after, ..TubesRequest::default() })
        },
        "jobs": Request::Jobs(_) => {
            let after = Some("900:7".into());
            Request::Jobs(JobsRequest { selection: selection(), sort: JobSort::Age, after, ..JobsRequest::default() })
        },
        "job": Request::Job(_) => Request::Job(JobRequest { id: 7, offset: 32_768 }),
        "workers": Request::Workers => Request::Workers,
        "change jobs": Request::ChangeJobs(_) => {
            Request::ChangeJobs(JobChangeRequest {
                selection: selection(),
                change: JobChange::MoveTo("trash".into()),
                after: Some("ready:5:7:900:mail".into()),
                is_first: false,
                limit: None,
                operator: None,
            })
        },
        "put": Request::Put(_) => {
            Request::Put(PutRequest {
                tube: "mail".into(),
                priority: 5,
                delay: 0,
                ttr: 60,
                body: JobBody(b"to whom it may concern\0".into()),
                replaces: Some(7),
            })
        },
        "pause": Request::Pause(_) => {
            Request::Pause(PauseRequest { tubes: "mail.*".into(), seconds: 60 })
        },
        "rules": Request::Rules => Request::Rules,
        "change rules": Request::ChangeRules(_) => {
            let values = [("max_failures".to_owned(), "3".to_owned())].into();
            Request::ChangeRules(RulesChange { pattern: "mail.*".into(), values })
        },
        "failed": Request::Failed(_) => {
            let reason = Some(FailureReason::TtrExpired);
            Request::Failed(FailedSelection { tubes: "m*".into(), origin: "mail".into(), reason })
        },
        "schedules": Request::Schedules => Request::Schedules,
        "access": Request::Access(_) => Request::Access(AccessRequest::Revoke { name: "app".into() }),
        "usage": Request::Usage => Request::Usage,
        "problems": Request::Problems => Request::Problems,
        "findings": Request::Findings => Request::Findings,
        "client address": Request::ClientAddress => Request::ClientAddress,
        "files": Request::Files(_) => Request::Files(FilesRequest::Read { handle: 7, file: 1, offset: 9 }),
        "metrics": Request::Metrics(_) => Request::Metrics(MetricsRequest::Server),
        "stats": Request::Stats { .. } => Request::Stats { tubes: vec!["mail".into()] },
        "rotation": Request::Rotation(_) => Request::Rotation(RotationRequest::Report),
        "staging": Request::Staging(_) => {
            let change = StagingChange::Stage(vec![StagingJob::default()]);
            Request::Staging(StagingRequest::Step { transfer: "move-1".into(), command: 7, number: 2, change })
        },
        "setup": Request::Setup(_) => Request::Setup(SetupRequest::FinishUpgrade),
        "finished": Request::Finished(_) => Request::Finished(FinishedRequest::default()),
        "series": Request::Series { .. } => Request::Series { span: Span::Day },
        "clients": Request::Clients { .. } => Request::Clients { after: Some(("app".into(), None)) },
        "share": Request::Share(_) => Request::Share(ShareRequest::Clients { after: None }),
        "confirm": Request::Confirm => Request::Confirm,
        "dependent agents": Request::DependentAgents => Request::DependentAgents,
        "console link": Request::ConsoleLink { .. } => Request::ConsoleLink { users: vec![1000, 0] },
    });
    check(include_str!("golden/requests.txt"), requests);
}

#[test]
fn a_token_reaches_the_leader_with_its_issuer_as_releases_send_it() {
    let request = AccessRequest::NewTokenBy {
        issuer: "ops".into(),
        name: "app".into(),
        hash: "sha256:00".into(),
        allow: vec!["put mail".into()],
    };
    let pinned = r#"{"what":"new-token-by","issuer":"ops","name":"app","hash":"sha256:00","allow":["put mail"]}"#;
    check(pinned, vec![("new token by", request)]);
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table with an entry for each variant")]
fn replies_are_those_that_releases_send() {
    let replies = one_of_each!(Reply {
        "done": Reply::Done { .. } => Reply::Done { text: "member 2 leads".into() },
        "status": Reply::Status(_) => Reply::Status(status()),
        "check": Reply::Check { .. } => {
            Reply::Check { can_stop: false, reason: "member 3 is silent".into() }
        },
        "memory": Reply::Memory(_) => {
            let jobs = ShareStatus { name: "jobs".into(), limit: 30, used: 2 };
            Reply::Memory(MemoryStatus { budget: 100, resident: 50, shares: vec![jobs] })
        },
        "limits": Reply::Limits(_) => {
            let of = |limit| LimitStatus { limit, used: limit - 1 };
            let memory = LimitsMemory { bytes_max: 5, room: 6, enough: 7 };
            let (tubes, watches, held, sessions) = (of(1), of(2), of(3), of(4));
            Reply::Limits(LimitsStatus { tubes, watches, held, sessions, memory })
        },
        "refused": Reply::Refused { .. } => Reply::refused("no member leads"),
        "history": Reply::History(_) => history(),
        "waits": Reply::Waits { .. } => {
            Reply::Waits { tubes: [("mail".to_owned(), 90)].into() }
        },
        "checkpoint": Reply::Checkpoint(_) => {
            Reply::Checkpoint(NewestCheckpoint {
                keys: None,
                cluster: "00c0ffee00c0ffee00c0ffee00c0ffee".into(),
                needed: 7,
                newest: Some(9),
                is_confirmed: true,
                now_nanos: 5,
                applied_nanos: 4,
                has_old_rules: false,
            })
        },
        "refusals": Reply::Refusals { .. } => {
            let puts = RefusedPuts { reason: "disk".into(), count: 7, seconds: 60 };
            Reply::Refusals { puts: vec![puts], recent: Vec::new() }
        },
        "tubes": Reply::Tubes(_) => Reply::Tubes(tubes_page()),
        "jobs": Reply::Jobs(_) => {
            let next = Some("ready:5:7:900:mail".into());
            Reply::Jobs(JobsPage { jobs: vec![job_status()], looked_at: 12, next })
        },
        "job": Reply::Job(_) => {
            let holder = Some("member 1, connection 4".into());
            let body = JobBody(b"to whom it may concern".into());
            Reply::Job(Box::new(JobDetails { job: job_status(), holder, is_overdue: false, body }))
        },
        "workers": Reply::Workers(_) => Reply::Workers(workers_page()),
        "jobs changed": Reply::JobsChanged(_) => {
            let next = Some("ready:5:7:900:mail".into());
            Reply::JobsChanged(JobsChanged { jobs: 10, looked_at: 12, next, ..JobsChanged::default() })
        },
        "inserted": Reply::Inserted { .. } => Reply::Inserted { id: 901 },
        "rules": Reply::Rules { .. } => {
            let values = [("max_failures".to_owned(), "3".to_owned())].into();
            Reply::Rules { rules: vec![PatternRules { pattern: "mail.*".into(), values, inherits: false }] }
        },
        "failed": Reply::Failed(_) => Reply::Failed(failed_summary()),
        "schedules": Reply::Schedules { .. } => Reply::Schedules { schedules: vec![schedule()] },
        "access": Reply::Access(_) => Reply::Access(AccessReply::Tokens { tokens: Vec::new() }),
        "usage": Reply::Usage { .. } => Reply::Usage { members: vec![USAGE] },
        "problems": Reply::Problems { .. } => {
            Reply::Problems { problems: vec![Problem::new("dns", "what".into(), "how")] }
        },
        "findings": Reply::Findings(_) => findings(),
        "client address": Reply::ClientAddress { .. } => Reply::ClientAddress { address: "a:1".into() },
        "files": Reply::Files(_) => {
            let piece = FilePiece { path: "runs/a".into(), bytes: 9, data: JobBody(b"abc".into()) };
            Reply::Files(FilesReply::Piece(piece))
        },
        "metrics": Reply::Metrics(_) => Reply::Metrics(MetricsReply::Page { text: "a 1".into() }),
        "stats": Reply::Stats { .. } => Reply::Stats { server: "pid: 7".into(), tubes: vec!["name: mail".into()] },
        "rotation": Reply::Rotation(_) => Reply::Rotation(RotationReply::Follow { successor: None }),
        "staging": Reply::Staging(_) => {
            let refused = vec![(9, StagingRefusal::TooBig)];
            Reply::Staging(StagingReply::Applied { number: 2, refused, done: vec![(0, 9)] })
        },
        "setup": Reply::Setup(_) => Reply::Setup(SetupReply::Standing(Standing::default())),
        "finished": Reply::Finished(_) => {
            let (jobs, gaps) = (vec![FinishedJob::default()], vec![Period { from: None, until: Moment::new(7, 9000) }]);
            Reply::Finished(FinishedPage { jobs, gaps, ..FinishedPage::default() })
        },
        "series": Reply::Series(_) => {
            Reply::Series(Series { points: vec![Point::default()], marks: vec![Mark { at_ms: 7, member: 2, term: Some(3) }], ..Series::default() })
        },
        "clients": Reply::Clients(_) => Reply::Clients(ClientsPage { clients: vec![ClientStatus::default()], ..ClientsPage::default() }),
        "confirmation": Reply::Confirmation { .. } => Reply::Confirmation { is_current: true },
        "agents": Reply::Agents(_) => Reply::Agents(Agents { count: 2, names: vec!["app".into()] }),
    });
    check(include_str!("golden/replies.txt"), replies);
}

fn findings() -> Reply {
    Reply::Findings(Findings {
        settings: [("tls_only".to_owned(), "true".to_owned())].into(),
        problems: Vec::new(),
        unresolved: vec![(2, "no such name".into())],
        unreachable: vec![(3, "timed out".into())],
        ..Findings::default()
    })
}

const USAGE: MemberUsage = MemberUsage {
    member: 1,
    memory_resident: 2,
    memory_budget: 3,
    disk_free: Some(4),
    is_disk_full: false,
};

fn failed_summary() -> FailedSummary {
    let group = |reason| FailedGroup {
        origin: Some("mail".into()),
        reason,
        tube: "failed".into(),
        jobs: 2,
    };
    FailedSummary {
        // Those that the first release with this reply knew.
        groups: FailureReason::ALL.into_iter().take(5).map(group).collect(),
        left_out: 1,
        jobs: 11,
        unknown: 2,
    }
}

fn schedule() -> ScheduleStatus {
    ScheduleStatus {
        tube: "report".into(),
        zone: "Europe/Berlin".into(),
        last_run: Some("2027-01-04 03:30 +01:00".into()),
        next_runs: vec!["2027-01-11 03:30 +01:00".into(); 3],
        next_in: Some(600_000),
    }
}

fn history() -> Reply {
    let start = |incarnation, stopped_at_ms| StartStatus {
        incarnation,
        at_ms: 1_790_000_000_000,
        checkpoint: Some(900),
        torn_bytes: 17,
        stopped_at_ms,
    };
    let checkpoint = CheckpointStatus {
        index: 1000,
        at_ms: 1_790_000_000_001,
        jobs: 12,
        bytes: 4096,
        millis: Some(250),
    };
    let starts = vec![start(1, Some(1_790_000_000_002)), start(2, None)];
    Reply::History(HistoryStatus { starts, checkpoints: vec![checkpoint] })
}

fn selection() -> JobSelection {
    let states = one_of_each!(JobState {
        "ready": JobState::Ready => JobState::Ready,
        "reserved": JobState::Reserved => JobState::Reserved,
        "delayed": JobState::Delayed => JobState::Delayed,
        "buried": JobState::Buried => JobState::Buried,
    });
    JobSelection {
        tubes: "mail.*".into(),
        states: states.into_iter().map(|(_, state)| state).collect(),
        ids: vec![7, 8],
        older_than: Some(60),
        contains: Some("concern".into()),
        ignores_case: false,
        failed: None,
    }
}

fn job_status() -> JobStatus {
    JobStatus {
        id: 7,
        tube: "mail".into(),
        state: JobState::Buried,
        priority: 5,
        age: 90,
        delay: 1,
        ttr: 60,
        time_left: 2,
        reserves: 3,
        timeouts: 4,
        releases: 6,
        buries: 8,
        kicks: 9,
        bytes: 23,
        start: JobBody(b"to whom".into()),
        failure: None,
        class: None,
        arguments: None,
        found: None,
    }
}

fn tubes_page() -> TubesPage {
    let tube = TubeStatus {
        name: "mail".into(),
        ready: 1,
        reserved: 2,
        delayed: 3,
        buried: 4,
        created: 5,
        deleted: 6,
        using: 7,
        watching: 8,
        waiting: 9,
        pause: 10,
        wait: 11,
        rules: Some("mail.*".into()),
        ..TubeStatus::default()
    };
    TubesPage { tubes: vec![tube], matching: 12, paused: Vec::new(), next: Some("0:mail".into()) }
}

fn workers_page() -> WorkersPage {
    let worker = WorkerStatus {
        name: "member 1, connection 4".into(),
        token: None,
        is_waiting: true,
        tubes: vec!["mail".into()],
        held: vec![HeldJob { id: 7, tube: "mail".into(), time_left: 50 }],
        held_for: None,
        overdue: Vec::new(),
        held_count: 1,
    };
    WorkersPage { workers: vec![worker], left_out: 2 }
}

/// The longest page that a member may send.
fn longest<T: Clone>(item: T) -> Vec<T> {
    vec![item; PAGE_MAX]
}

fn longest_tube(name: &str) -> TubeStatus {
    let times = Some(RecentTimes { mean_ms: u32::MAX, max_ms: u32::MAX });
    TubeStatus {
        name: name.to_owned(),
        ready: u64::MAX,
        reserved: u64::MAX,
        delayed: u64::MAX,
        buried: u64::MAX,
        bytes: Some(u64::MAX),
        created: u64::MAX,
        deleted: u64::MAX,
        using: u64::MAX,
        watching: u64::MAX,
        waiting: u64::MAX,
        pause: u64::MAX,
        wait: u64::MAX,
        rules: Some(name.to_owned()),
        is_dead_letter: true,
        pool: Some(name.to_owned()),
        pool_tubes: Some(u64::MAX),
        held: Some(TubeHold { rule: "max_reserved".into(), is_of_pool: false }),
        activity: Some(TubeActivity {
            done: u64::MAX,
            done_per_minute: u32::MAX,
            wait: times,
            run: times,
        }),
    }
}

#[test]
fn the_longest_replies_fit_into_a_message() {
    let (name, next) = ("x".repeat(200), Some("x".repeat(400)));
    let job = JobStatus {
        id: u64::MAX,
        tube: name.clone(),
        state: JobState::Reserved,
        priority: u32::MAX,
        age: u64::MAX,
        delay: u32::MAX,
        ttr: u32::MAX,
        time_left: u64::MAX,
        reserves: u32::MAX,
        timeouts: u32::MAX,
        releases: u32::MAX,
        buries: u32::MAX,
        kicks: u32::MAX,
        bytes: u64::MAX,
        start: JobBody(vec![0; JOB_START_BYTES_MAX]),
        failure: Some(FailureStatus {
            origin: Some(name.clone()),
            reason: FailureReason::WorkerDisconnected,
            seconds_ago: Some(u64::MAX),
            attempts: Some(u32::MAX),
            worker_name: Some("x".repeat(100)),
            worker_address: Some("x".repeat(58)),
        }),
        // The server drops these from a page that would be too long.
        class: None,
        arguments: None,
        found: None,
    };
    let tube = longest_tube(&name);
    let body = JobBody(vec![0; JOB_BODY_PIECE_BYTES_MAX]);
    let (holder, jobs) = (Some(name.clone()), longest(job.clone()));
    let schedule = ScheduleStatus { tube: name.clone(), zone: "x".repeat(64), ..schedule() };
    let replies = [
        Reply::Schedules { schedules: vec![schedule; 256] },
        Reply::Tubes(TubesPage {
            tubes: longest(tube),
            matching: u64::MAX,
            paused: vec!["w".repeat(200); PAUSED_NAMES_MAX],
            next: next.clone(),
        }),
        Reply::Jobs(JobsPage { jobs, looked_at: u64::MAX, next }),
        Reply::Job(Box::new(JobDetails { job, holder, is_overdue: true, body })),
    ];
    for reply in replies {
        let bytes = serde_json::to_vec(&reply).expect("it is JSON").len() as u64;
        assert!(bytes < MESSAGE_BYTES_MAX, "{bytes}");
    }
    let body = JobBody(vec![0; u16::MAX.into()]);
    let (tube, most) = (name, u32::MAX);
    let replaces = Some(u64::MAX);
    let put = PutRequest { tube, priority: most, delay: most, ttr: most, body, replaces };
    let bytes = serde_json::to_vec(&Request::Put(put)).expect("it is JSON").len() as u64;
    assert!(bytes < MESSAGE_BYTES_MAX, "a job of the default size: {bytes}");
}

fn status() -> ClusterStatus {
    let roles = one_of_each!(Role {
        "leader": Role::Leader => Role::Leader,
        "follower": Role::Follower => Role::Follower,
        "learner": Role::Learner => Role::Learner,
    });
    let contacts = one_of_each!(Contact {
        "here": Contact::Here => Contact::Here,
        "heard": Contact::Heard => Contact::Heard,
        "silent": Contact::Silent => Contact::Silent,
        "dead": Contact::Dead => Contact::Dead,
        "unknown": Contact::Unknown => Contact::Unknown,
    });
    let member = |((id, (_, contact)), (_, role))| MemberStatus {
        id,
        address: format!("10.0.0.{id}:11400"),
        client_address: (id == 1).then(|| "10.0.0.1:11300".into()),
        role,
        contact,
        matched: (id == 2).then_some(900),
        lag_entries: (id == 2).then_some(3),
        is_in_step: None,
        problem: None,
        version: (id == 1).then(|| "0.1.0".into()),
    };
    ClusterStatus {
        cluster: "00c0ffee00c0ffee00c0ffee00c0ffee".into(),
        this_member: 1,
        leader: Some(1),
        term: 4,
        phase: PHASE_SERVING.into(),
        jobs: Some(12),
        applied: Some(AppliedStatus { index: 903, digest: "0123456789abcdef".into() }),
        members: (1..).zip(contacts).zip(roles.into_iter().cycle()).map(member).collect(),
        ..ClusterStatus::default()
    }
}

fn check<T>(pinned: &str, values: Vec<(&str, T)>)
where
    T: Serialize + DeserializeOwned + Debug + PartialEq,
{
    // `beanpole-json` reads the twin requests, and tests their lines.
    let twins = ["init-with", "pooled-tubes", "newest-jobs", "change-jobs-by"];
    let is_twin =
        |line: &str| twins.iter().any(|it| line.starts_with(&format!(r#"{{"do":"{it}""#)));
    let mut lines = pinned.lines().filter(|line| !line.starts_with('#') && !is_twin(line));
    for (name, value) in values {
        let today = serde_json::to_string(&value).unwrap();
        let line = lines.next().unwrap_or_else(|| panic!("{name} is not pinned yet:\n{today}"));
        assert_eq!(serde_json::from_str::<T>(line).unwrap(), value, "{name}");
        let [then, now] = [line, &today].map(|text| serde_json::from_str(text).unwrap());
        assert!(has_all(&now, &then), "{name}: a release wrote\n{line}\nand not\n{today}");
    }
    assert_eq!(lines.next(), None, "a line without a value");
}

/// Whether nothing of `then` is missing or different in `now`.
fn has_all(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            then.iter().all(|(key, then)| now.get(key).is_some_and(|now| has_all(now, then)))
        }
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| has_all(now, then))
        }
        _ => now == then,
    }
}
