//! The bytes of what the log keeps, as releases wrote them.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_protocol::{RuleKey, TubeName, TubePattern, TubeRule, TubeRules};
use bytes::Bytes;

use super::super::encoding;
use super::super::types::{Command, Entry, Payload};
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::codec;
use beanpole_queue::{
    Action, Batch, CommandStart, ConnectionNumber, Credential, CredentialKind, CredentialsChange,
    EarlyAction, Incarnation, InvitationRecord, JobCommand, JobId, Level, LimitsChange,
    LogicalTime, MemberId, Numbered, Op, OpNumber, OperatorAction, Part, Peer, Precondition,
    PutKey, TokenHash, TokenRecord, Turn, Unreceived, Wait, WorkScope,
};
use beanpole_testing::golden;
use beanpole_testing::variants::Variants;
use beanpole_wal::wal::EntryId;

const ENTRIES: &str = "crates/cluster/raft/src/golden/entries.txt";
const MEMBER: MemberId = MemberId(3);
const LIFE: Incarnation = Incarnation(300);

fn entry(payload: Payload) -> Entry {
    Entry { log_id: encoding::log_id(EntryId::default()), payload }
}

fn batch(parts: Vec<Part>) -> Payload {
    Payload::Normal(Command::new(Batch { now: LogicalTime(1_000_000_007), parts }))
}

fn ops(ops: Vec<Op>) -> Payload {
    let ops = ops.into();
    batch(vec![Part::Ops { member: MEMBER, incarnation: LIFE, first: OpNumber(70_000), ops }])
}

fn does(action: Action) -> Payload {
    ops(vec![Op::plain(ConnectionNumber(12), Turn(1), action)])
}

fn put(key: Option<Box<PutKey>>) -> Action {
    let body = Bytes::from_static(b"what is to be done");
    Action::Put { priority: 1024, delay: 5, ttr: 60, body, key }
}

fn tube() -> TubeName {
    TubeName::new(b"mail").unwrap()
}

fn membership(configs: &[&[u64]], nodes: &[u64]) -> openraft::Membership<u64, openraft::BasicNode> {
    let configs: Vec<BTreeSet<u64>> =
        configs.iter().map(|config| config.iter().copied().collect()).collect();
    let node = |id: &u64| (*id, openraft::BasicNode::new(format!("10.0.0.{id}:11301")));
    openraft::Membership::new(configs, nodes.iter().map(node).collect::<BTreeMap<_, _>>()).unwrap()
}

fn parts() -> Vec<(&'static str, Payload)> {
    let change = LimitsChange {
        tubes: Some(1),
        watches: Some(200),
        reserved_jobs: None,
        sessions: Some(40_000_000_000),
    };
    let (member, incarnation) = (MEMBER, LIFE);
    vec![
        ("time goes on", batch(vec![])),
        ("enrol", batch(vec![Part::Enrol { member }])),
        ("open", batch(vec![Part::Open { member, incarnation, grace_millis: 2000 }])),
        ("end life", batch(vec![Part::EndIncarnation { member, incarnation }])),
        ("silent", batch(vec![Part::Hearing { member, incarnation, is_heard: false }])),
        ("heard", batch(vec![Part::Hearing { member, incarnation, is_heard: true }])),
        ("remove", batch(vec![Part::Remove { member }])),
        ("no ops", ops(vec![])),
        ("limits", batch(vec![Part::Limits { change }])),
        ("returned", batch(vec![Part::Returned])),
        ("steps of a transfer", steps_of_a_transfer()),
        ("delete by a named operator", conditional_delete(Some("ann"))),
        ("hold timers", batch(vec![Part::HoldTimers { waiting_jobs_max: 300 }])),
        ("locked out", batch(vec![Part::LockedOut])),
        (
            "end of overruns",
            batch(vec![Part::EndOverruns { jobs: vec![beanpole_queue::JobId(7)] }]),
        ),
        ("detach sessions", batch(vec![Part::DetachSessions { member }])),
        ("level", batch(vec![Part::Level { level: Level(2) }])),
        ("several parts", batch(vec![Part::Returned, Part::Enrol { member }, Part::Returned])),
        ("rules", batch(vec![rules()])),
        (
            "backoff and zone",
            batch(vec![rules_of(&[("backoff", "10s,1m"), ("schedule_zone", "Europe/Berlin")])]),
        ),
        ("turn of a schedule", batch(vec![Part::Scheduled { tube: tube(), minute: 29_000_000 }])),
    ]
}

fn rules() -> Part {
    rules_of(&[
        ("max_failures", "3"),
        ("failed_to", "mail.failed"),
        ("retry_delays", "10s,1m,10m"),
        ("expire", "7d"),
        ("max_jobs", "1000000"),
        ("max_reserved", "10"),
        ("schedule", "30 3 * * 1"),
        ("schedule_body", "weekly report"),
        ("schedule_ttr", "1h"),
    ])
}

fn rules_of(values: &[(&str, &str)]) -> Part {
    let mut rules = TubeRules::default();
    for (key, value) in values {
        rules.change(key, value).expect("a rule that is right");
    }
    let pattern = TubePattern::new("mail.*").expect("a pattern");
    Part::Rules { pattern, rules, minute: 29_000_000 }
}

fn actions() -> Vec<(&'static str, Payload)> {
    let job = JobId(5_000_000_000);
    let reserve = |wait, half_closed| does(Action::Reserve { wait, half_closed });
    let scoped = |command| {
        let tubes = [TubePattern::new("mail.*").expect("a pattern")].into();
        does(Action::Scoped { command, job, tubes })
    };
    let identify =
        |address: &str| does(Action::Identify(Peer::new(Some("app-1"), address.parse().ok())));
    let ignoring = Action::ReserveIgnoringDefault { wait: Wait::Forever, half_closed: false };
    let token = TokenHash(std::array::from_fn(|at| at as u8));
    let key = PutKey { key: [0xAB; 32], body: [0xCD; 16], since: None };
    let numbered = Some(Numbered { number: 17, answered: 15 });
    let touch = Op {
        connection: ConnectionNumber(12),
        turn: Turn(2),
        numbered,
        action: Action::Touch { job },
    };
    let mut unreceived = Box::<Unreceived>::default();
    (unreceived.jobs, unreceived.may_be_read) = (vec![job], true);
    (unreceived.from_reservation, unreceived.after_command) = (Some(300), Some(15));
    vec![
        ("put", does(put(None))),
        ("put with a key", does(put(Some(Box::new(key))))),
        ("late put", does(put(Some(Box::new(PutKey { since: Some(300), ..key }))))),
        ("use", does(Action::Use { tube: tube() })),
        ("watch", does(Action::Watch { tube: tube() })),
        ("ignore", does(Action::Ignore { tube: tube() })),
        ("reserve", reserve(Wait::Forever, false)),
        ("reserve, half closed", reserve(Wait::Forever, true)),
        ("reserve-with-timeout", reserve(Wait::Seconds(300), false)),
        ("reserve-job", does(Action::ReserveJob { job })),
        ("delete", does(Action::Delete { job })),
        ("release", does(Action::Release { job, priority: 7, delay: 8 })),
        ("bury", does(Action::Bury { job, priority: 9 })),
        ("touch", does(Action::Touch { job })),
        ("kick", does(Action::Kick { bound: u32::MAX })),
        ("kick-job", does(Action::KickJob { job })),
        ("pause-tube", does(Action::PauseTube { tube: tube(), delay: 3600 })),
        ("stop waiting", does(Action::StopWaiting)),
        ("close", does(Action::Close)),
        ("attach", does(Action::Attach { token, lease_millis: 60_000, answered: 16, opens: true })),
        ("detach", does(Action::Detach)),
        ("disconnect", does(Action::Disconnect)),
        ("give back", does(Action::GiveBack { job, is_repeated: true })),
        ("leave", does(Action::Leave)),
        ("early use", does(Action::Early(EarlyAction::Use { tube: tube() }))),
        ("early watch", does(Action::Early(EarlyAction::Watch { tube: tube() }))),
        ("early ignore", does(Action::Early(EarlyAction::Ignore { tube: tube() }))),
        ("early open", does(Action::Early(EarlyAction::Open { token, lease_millis: 60_000 }))),
        ("early close", does(Action::Early(EarlyAction::Close))),
        ("cancelled open", does(Action::CancelledOpen)),
        ("identify over IPv4", identify("10.0.0.7:41830")),
        ("identify over IPv6", identify("[2001:db8::7]:41830")),
        ("scoped delete", scoped(JobCommand::Delete)),
        ("scoped reserve-job", scoped(JobCommand::Reserve)),
        ("scoped kick-job", scoped(JobCommand::Kick)),
        ("reserve, ignoring default", does(ignoring)),
        ("end", does(Action::End { is_by_client: true, unreceived })),
        ("several ops, one of a leased session", ops(vec![touch.clone(), touch])),
    ]
}

fn deliveries() -> Vec<(&'static str, Payload)> {
    let rules = rules_of(&[
        ("pool", "mail"),
        ("weight", "5"),
        ("rate", "300/15m"),
        ("burst", "50"),
        ("coalesce", "true"),
        ("jitter", "20%"),
    ]);
    let scope = || WorkScope::new(&["mail", "mail.*"].map(|it| TubePattern::new(it).unwrap()));
    let reserve = Action::ReserveWithin {
        wait: Wait::Seconds(300),
        half_closed: false,
        ignores_default: true,
        scope: scope(),
    };
    let rescope = Action::Rescope { token: Box::new(TokenHash([7; 32])), scope: scope() };
    let token = TokenHash([7; 32]);
    let open = Action::Early(EarlyAction::OpenInEpoch { token, lease_millis: 60_000, epoch: 300 });
    assert_eq!([rules.level(), reserve.level(), rescope.level(), open.level()], [Level(4); 4]);
    vec![
        ("delivery rules", batch(vec![rules])),
        ("reserve within a scope", does(reserve)),
        ("rescope", does(rescope)),
        ("early open in an epoch", does(open)),
    ]
}

fn operator_actions() -> Vec<(&'static str, Payload)> {
    let jobs = || vec![JobId(7), JobId(5_000_000_000)];
    let body = Bytes::from_static(b"what is to be done");
    let put = |replaces| OperatorAction::Put {
        tube: tube(),
        priority: 1024,
        delay: 5,
        ttr: 60,
        body: body.clone(),
        replaces,
    };
    [
        ("operator deletes", OperatorAction::Delete { jobs: jobs() }),
        ("operator kicks", OperatorAction::Kick { jobs: jobs() }),
        ("operator releases", OperatorAction::Release { jobs: jobs() }),
        ("operator buries", OperatorAction::Bury { jobs: jobs() }),
        ("operator moves", OperatorAction::Move { jobs: jobs(), to: tube() }),
        ("operator copies", OperatorAction::Copy { jobs: jobs(), to: tube() }),
        ("operator puts", put(None)),
        ("operator retries", OperatorAction::Retry { jobs: jobs(), unknown_to: Some(tube()) }),
        ("operator replaces", put(Some(JobId(300)))),
        (
            "operator pauses new tubes",
            OperatorAction::PauseNew {
                pattern: beanpole_protocol::TubePattern::new("m*").unwrap(),
                seconds: 3600,
            },
        ),
        ("operator raises ids", OperatorAction::RaiseIds { next: JobId(300) }),
        ("operator pauses", OperatorAction::Pause { tubes: vec![tube()], seconds: 3600 }),
    ]
    .map(|(name, action)| (name, batch(vec![Part::Operator { number: 1 << 40, action }])))
    .into()
}

fn steps_of_a_transfer() -> Payload {
    use beanpole_protocol::admin::{JobBody, StagingChange, StagingJob, StagingRequest};
    let job = StagingJob {
        id: 300,
        tube: "mail".into(),
        priority: 1,
        ttr: 2,
        delay: 3,
        is_buried: false,
        age: 4,
        hash: 5,
        bytes: 6,
        body: JobBody(b"abc".into()),
    };
    let changes = [
        StagingChange::Open { source: "old:11300".into(), host: "old".into(), sample: vec![11] },
        StagingChange::Stage(vec![job]),
        StagingChange::Append(JobBody(b"def".into())),
        StagingChange::Publish { publish: vec![300], discard: vec![301], done: vec![(0, 7)] },
        StagingChange::Adopt { transfer: "move-2".into(), number: 8 },
    ];
    let parts = changes.map(|change| {
        let request =
            StagingRequest::Step { transfer: "move-1".into(), command: 9, number: 10, change };
        let step = beanpole_queue::TransferStep::new(&request, 65_535).unwrap();
        Part::Operator { number: 1, action: OperatorAction::Transfer(step.into()) }
    });
    batch(parts.into())
}

fn conditional_delete(operator: Option<&str>) -> Payload {
    use beanpole_protocol::admin::JobState::{Buried, Delayed, Ready, Reserved};
    let precondition = Box::new(Precondition {
        tubes: TubePattern::new("mail.*").expect("a pattern"),
        states: vec![Ready, Reserved, Delayed, Buried],
        age_min: 3600,
        start: CommandStart { time: LogicalTime(5_000_000_000), next_burial: 300 },
    });
    let action = OperatorAction::Delete { jobs: vec![JobId(7)] };
    let number = 1 << 40;
    batch(vec![match operator {
        None => Part::OperatorIf { number, action, precondition },
        name => Part::OperatorBy {
            number,
            action,
            precondition,
            operator: Peer::new(name, None).into(),
        },
    }])
}

fn issued_credentials() -> Payload {
    let issuers = vec!["bob".to_owned()];
    let (web, idle_seconds) = (Some("web".to_owned()), Some(60));
    let token =
        TokenRecord { issuers: issuers.clone(), group: web.clone(), idle_seconds, used_at: 77 };
    let invitation = InvitationRecord {
        issuers,
        client: web,
        expires_at: 1_800_000_000,
        uses: 2,
        claims: vec![[9; 32]],
        is_renewable: true,
        idle_seconds,
    };
    let credential = |kind| Credential { hash: [7; 32], allow: "put=mail.*".to_owned(), kind };
    let kinds = [
        ("a", CredentialKind::IssuedToken(token)),
        ("b", CredentialKind::IssuedInvitation(invitation)),
    ];
    let entries = kinds.map(|(name, kind)| (name.to_owned(), Some(credential(kind)))).to_vec();
    batch(vec![Part::Credentials(CredentialsChange { version: 5, entries })])
}

fn credentials() -> Payload {
    let credential = |kind| Credential { hash: [7; 32], allow: "put=mail.*".to_owned(), kind };
    let (client, claims) = (Some("app".to_owned()), vec![[9; 32]]);
    let invitation =
        CredentialKind::Invitation { client, expires_at: 1_800_000_000, uses: 2, claims };
    let kinds = [("a", CredentialKind::Token), ("b", CredentialKind::Invited), ("c", invitation)];
    let mut entries = kinds.map(|(name, kind)| (name.to_owned(), Some(credential(kind)))).to_vec();
    entries.push(("revoked".to_owned(), None));
    batch(vec![Part::Credentials(CredentialsChange { version: 5, entries })])
}

#[test]
fn entries_are_those_that_releases_wrote() {
    let mut entries = vec![
        ("blank", Payload::Blank),
        ("membership of one", Payload::Membership(membership(&[&[1]], &[1]))),
        ("membership that changes", Payload::Membership(membership(&[&[1], &[1, 2]], &[1, 2, 3]))),
    ];
    entries.extend(parts());
    let run = Part::ScheduledInZone { tube: tube(), minute: 29_000_000, local_minute: 29_000_060 };
    entries.push(("scheduled run in a time zone", batch(vec![run])));
    entries.extend(actions());
    entries.extend(deliveries());
    let workers = rules_of(&[("overrun", "10m"), ("share", "workers")]);
    entries.push(("overrun and share", batch(vec![workers, rules_of(&[("share", "deliveries")])])));
    let pattern = TubePattern::new("mail.*").expect("a pattern");
    let set =
        |rules| batch(vec![Part::Rules { pattern: pattern.clone(), rules, minute: 29_000_000 }]);
    let off = RuleKey::ALL.iter().copied().take(20).map(TubeRule::Off);
    entries.push(("rules that are off", set(off.collect())));
    entries.push(("max_deliveries", set([TubeRule::MaxDeliveries(300)].into_iter().collect())));
    entries.extend(operator_actions());
    entries.push(("operator deletes with a precondition", conditional_delete(None)));
    entries.push(("credentials", credentials()));
    entries.push(("credentials with issuers", issued_credentials()));
    let entries: Vec<_> =
        entries.into_iter().map(|(name, payload)| (name, entry(payload))).collect();
    golden::check(
        ENTRIES,
        &entries,
        |entry| encoding::entry_bytes(entry).to_vec(),
        |bytes| {
            let bytes = Bytes::copy_from_slice(bytes);
            let mut entry = encoding::decode_entry(EntryId::default(), &bytes)?;
            // Without the bytes that it came as: they would be written as they are.
            if let Payload::Normal(command) = &mut entry.payload {
                *command = Command::new(command.batch().clone());
            }
            Ok::<_, encoding::DecodeError>(entry)
        },
    );
}

#[test]
fn every_part_and_action_has_its_bytes() {
    let mut found = Variants::default();
    let pinned = golden::load(ENTRIES);
    let batches = pinned.values().filter(|bytes| bytes[0] == 1);
    batches.for_each(|bytes| found.read::<Batch>(&bytes[1..]));
    found.assert_complete();
}

#[test]
fn notes_of_the_clock_are_those_that_releases_wrote() {
    let anchor = Anchor {
        boot_id: 0x0123_4567_89AB_CDEF_0011_2233_4455_6677,
        boot_nanos: 1_000_000_000,
        wall_nanos: 1_790_000_000_123_456_789,
        logical: LogicalTime(77),
    };
    golden::check(
        "crates/cluster/raft/src/golden/notes.txt",
        &[("anchor", anchor)],
        codec::bytes,
        |bytes| codec::decode("clock", bytes),
    );
}
