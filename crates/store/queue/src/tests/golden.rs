//! The pieces of a checkpoint as releases wrote them, and the running digest that members compare.

use std::collections::VecDeque;

use beanpole_protocol::{Reply, RuleKey, TubeName, TubePattern, TubeRule, TubeRules};
use bytes::Bytes;

use super::Player;
use super::script::{action, rules_of, scope};
use crate::ids::TubeId;
use crate::state::*;
use crate::*;
use beanpole_testing::golden;
use beanpole_testing::variants::Variants;

const RECORDS: &str = "crates/store/queue/src/golden/records.txt";

const SESSION: SessionId = SessionId {
    member: MemberId(2),
    incarnation: Incarnation(300),
    connection: ConnectionNumber(70_000),
};

fn header() -> Record {
    let mut chain = RunningDigest::default();
    chain.add_limits(&Limits::default());
    Record::Header(Box::new(Header {
        clock: LogicalTime(1_000_000_000_000),
        returned: LogicalTime(999),
        next: NextNumbers {
            job: 1,
            tube: 2,
            wait: 3,
            bury: 4,
            continuation: 5,
            session: 6,
            key: 7,
        },
        totals: Totals {
            puts: 101,
            uses: 102,
            reserves: 103,
            reserves_with_timeout: 104,
            deletes: 105,
            releases: 106,
            watches: 107,
            ignores: 108,
            buries: 109,
            kicks: 110,
            touches: 111,
            pauses: 112,
            job_timeouts: 113,
            jobs: 114,
            connections: 115,
        },
        running_digest: chain,
        limits: Limits { tubes: 31, watches: 32, reserved_jobs: 33, sessions: 34 },
        lengths: Lengths {
            members: 41,
            tubes: 42,
            sessions: 43,
            jobs: 44,
            continuations: 45,
            keys: 46,
        },
    }))
}

fn members() -> Vec<(&'static str, Record)> {
    let member = |state, responsiveness, grace_until| {
        let (incarnation, last) = (Incarnation(5), OpNumber(1 << 40));
        let persisted = PersistedMember { incarnation, last, state, responsiveness, grace_until };
        Record::Member(MemberId(3), persisted)
    };
    let returning = Responsiveness::Returning { from: 8, before: 9 };
    let grace = Some(LogicalTime(77));
    vec![
        ("member", member(MemberState::Living, Responsiveness::Heard, None)),
        (
            "member, silent, with a grace",
            member(MemberState::Living, Responsiveness::Silent, grace),
        ),
        ("member that returns", member(MemberState::Living, returning, None)),
        ("member whose life is over", member(MemberState::Over, Responsiveness::Heard, None)),
        ("member that was removed", member(MemberState::Removed, Responsiveness::Heard, None)),
    ]
}

fn tubes() -> Vec<(&'static str, Record)> {
    let tube = |pause, cold| {
        let name = TubeName::new(b"mail").unwrap();
        let persisted =
            PersistedTube { name, place: 4, pause, total_jobs: 11, deletes: 12, pauses: 13 };
        Record::Tube(TubeId(900), persisted, cold)
    };
    let mut cold = ColdShelves::default();
    cold.urgent = 21;
    (cold[Order::Ready].count, cold[Order::Ready].first) = (22, Some((1024, JobId(23))));
    (cold[Order::Delayed].count, cold[Order::Delayed].first) = (24, Some((1 << 50, JobId(25))));
    (cold[Order::Buried].count, cold[Order::Buried].first) = (26, Some((27, JobId(28))));
    let pause = Pause { until: LogicalTime(5_000_000_000), length: 3600, operator_until: None };
    let by_operator = Pause { operator_until: Some(LogicalTime(4_000_000_000)), ..pause };
    vec![
        ("tube", tube(None, ColdShelves::default())),
        ("tube with a pause and cold jobs", tube(Some(pause), cold)),
        ("tube paused by an operator", tube(Some(by_operator), ColdShelves::default())),
    ]
}

fn leases() -> Vec<(&'static str, Lease)> {
    let kept = golden::one_of_each!(KeptOutcome {
        "inserted": KeptOutcome::Inserted { .. } => KeptOutcome::Inserted { job: JobId(300) },
        "using": KeptOutcome::Using => KeptOutcome::Using,
        "watching": KeptOutcome::Watching { .. } => KeptOutcome::Watching { count: 3 },
        "not ignored": KeptOutcome::NotIgnored => KeptOutcome::NotIgnored,
        "reserved": KeptOutcome::Reserved { .. } => KeptOutcome::Reserved { job: JobId(301) },
        "gone": KeptOutcome::Gone => KeptOutcome::Gone,
        "timed out": KeptOutcome::TimedOut => KeptOutcome::TimedOut,
        "deadline soon": KeptOutcome::DeadlineSoon => KeptOutcome::DeadlineSoon,
        "deleted": KeptOutcome::Deleted => KeptOutcome::Deleted,
        "released": KeptOutcome::Released => KeptOutcome::Released,
        "buried": KeptOutcome::Buried => KeptOutcome::Buried,
        "touched": KeptOutcome::Touched => KeptOutcome::Touched,
        "kicked": KeptOutcome::Kicked { .. } => KeptOutcome::Kicked { count: 4 },
        "job kicked": KeptOutcome::JobKicked => KeptOutcome::JobKicked,
        "paused": KeptOutcome::Paused => KeptOutcome::Paused,
        "not found": KeptOutcome::NotFound => KeptOutcome::NotFound,
        "out of memory": KeptOutcome::OutOfMemory => KeptOutcome::OutOfMemory,
        "key in use": KeptOutcome::KeyInUse => KeptOutcome::KeyInUse,
    });
    let token = TokenHash(std::array::from_fn(|at| at as u8));
    let lease =
        |state, waiting, kept| Lease { token, millis: 60_000, state, last: 500, waiting, kept };
    let detached = SessionState::Detached { until: LogicalTime(123_456_789) };
    let mut leases = vec![
        ("lease of a connection, one op waits", {
            lease(SessionState::Attached(SESSION), Some(499), VecDeque::new())
        }),
        ("lease of nobody", lease(detached, None, VecDeque::new())),
    ];
    let outcomes = kept.into_iter().map(|(name, kept)| {
        (name, lease(SessionState::Attached(SESSION), None, VecDeque::from([(498, kept)])))
    });
    leases.extend(outcomes);
    leases
}

fn sessions() -> Vec<(&'static str, Record)> {
    let persisted = PersistedSession {
        used: TubeId(0),
        watched: vec![TubeId(0), TubeId(900)],
        turn: Turn(6),
        blocked_by: BlockedBy::Nothing,
        producer: false,
        worker: false,
        closing: false,
        lease: None,
    };
    let with = |change: fn(&mut PersistedSession)| {
        let mut persisted = persisted.clone();
        change(&mut persisted);
        Record::Session(SESSION, persisted)
    };
    let mut sessions = vec![
        ("session", with(|_| {})),
        ("session of a producer", with(|persisted| persisted.producer = true)),
        ("session of a worker", with(|persisted| persisted.worker = true)),
        ("session that ends", with(|persisted| persisted.closing = true)),
        ("session that waits for a kick", with(|persisted| persisted.blocked_by = BlockedBy::Kick)),
        (
            "session that waits for a job",
            with(|persisted| {
                persisted.blocked_by = BlockedBy::Reserve { sequence: 9, until: None }
            }),
        ),
        (
            "session that waits for a job, for a time",
            with(|persisted| {
                persisted.blocked_by =
                    BlockedBy::Reserve { sequence: 9, until: Some(LogicalTime(10)) };
            }),
        ),
    ];
    sessions.extend(leases().into_iter().map(|(name, lease)| {
        let lease = Some(Box::new(lease));
        (
            name,
            Record::Session(SessionId::leased(7), PersistedSession { lease, ..persisted.clone() }),
        )
    }));
    sessions
}

fn jobs() -> Vec<(&'static str, Record)> {
    let job = |state, body| {
        let tallies = Tallies { reserves: 1, timeouts: 2, releases: 3, buries: 4, kicks: 5 };
        let (tube, created) = (TubeId(900), LogicalTime(1_000));
        let job = Job {
            tube,
            priority: 1024,
            delay: 8,
            ttr: 60,
            created,
            state,
            tallies,
            body,
            failure: None,
        };
        Record::Job(JobId(5_000_000_000), job)
    };
    let here = Body::Here(Bytes::from_static(b"what is to be done"));
    let cold = ColdBody { file: 1 << 100, offset: 1 << 33, length: 70_000, crc: 0xDEAD_BEEF };
    let reserved = |sequence, is_overdue| JobState::Reserved {
        by: SESSION,
        deadline: LogicalTime(2_000),
        held_millis: 0,
        sequence,
        is_overdue,
    };
    let since = Some(ReadySince::Recorded(LogicalTime(1_500)));
    vec![
        ("ready job", job(JobState::Ready { since: None }, here.clone())),
        ("reserved job", job(reserved(0, false), here.clone())),
        ("reserved job with a cold body", job(reserved(0, false), Body::Cold(cold))),
        ("ready job with its time", job(JobState::Ready { since }, here.clone())),
        ("reserved job with its sequence", job(reserved(300, false), here.clone())),
        ("delayed job", job(JobState::Delayed { until: LogicalTime(3_000) }, here.clone())),
        ("buried job", job(JobState::Buried { sequence: 33 }, here.clone())),
        ("overdue job", job(reserved(300, true), here)),
    ]
}

fn continuations() -> Vec<(&'static str, Record)> {
    let kick = |from| {
        let kick = Kick { tube: TubeId(900), from, left: 1000, kicked: 2000 };
        Continuation::Kick { session: SESSION, kick }
    };
    let (member, last) = (MemberId(2), Incarnation(299));
    let continuations = [
        ("kick of buried jobs", kick(KickFrom::Buried { last: 33 })),
        ("kick of delayed jobs", kick(KickFrom::Delayed)),
        ("end of a session", Continuation::EndSession { session: SESSION }),
        ("end of lives", Continuation::EndIncarnations { member, last }),
        ("lives lose their connections", Continuation::DetachIncarnations { member, last }),
        ("return of a member", Continuation::Return { member }),
        ("service of those who waited for room", Continuation::Serve),
        ("end of a session that its client left", Continuation::LeaveSession { session: SESSION }),
        ("abandoned jobs", Continuation::Abandon { session: SESSION, asked_at: LogicalTime(900) }),
    ];
    let record = |continuation| Record::Continuation(ContinuationId(12), Kept(continuation));
    continuations.into_iter().map(|(name, it)| (name, record(it))).collect()
}

fn key() -> Record {
    let (job, until) = (JobId(5_000_000_000), LogicalTime(600_000_000_000));
    let persisted = PersistedKey { sequence: 2, job, body: [0xCD; 16], tube: u64::MAX, until };
    Record::Key(KeyHash([0xAB; 32]), persisted)
}

fn rules() -> Record {
    let mut rules = TubeRules::default();
    for (key, value) in [
        ("max_failures", "3"),
        ("failed_to", "mail.failed"),
        ("retry_delays", "10s,1m,10m"),
        ("expire", "7d"),
        ("max_jobs", "1000000"),
        ("max_reserved", "10"),
        ("schedule", "30 3 * * 1"),
        ("schedule_body", "weekly report"),
        ("schedule_ttr", "1h"),
    ] {
        rules.change(key, value).unwrap();
    }
    let persisted = PersistedPattern { rules: rules.into(), last_turn: 29_000_000 };
    Record::Rules(TubePattern::new("mail.*").unwrap(), persisted)
}

fn rollout() -> Record {
    let Record::Rules(pattern, persisted) = rules() else { unreachable!("these are rules") };
    let reached = TubeName::new(b"mail.eu").ok();
    Record::Rollout(Rollout { pattern, previous: Some(persisted.rules), reached })
}

fn failures() -> Vec<(&'static str, Record)> {
    let mail = || TubeName::new(b"mail").unwrap();
    let peer = |address: &str| std::sync::Arc::new(Peer::new(Some("app-1"), address.parse().ok()));
    let failed = |like: usize, cause, worker| {
        let Record::Job(id, job) = jobs().swap_remove(like).1 else { unreachable!("it is a job") };
        let failure = Failure { origin: mail(), cause, at: LogicalTime(900), attempts: 3, worker };
        Record::Job(id, Job { failure: Some(Box::new(failure)), ..job })
    };
    let cause = FailureCause::TtrExpired;
    let group = FailureGroup { tube: TubeId(900), is_buried: true, cause, origin: Some(mail()) };
    let mut rules = TubeRules::default();
    rules.change("backoff", "10s,1m").unwrap();
    rules.change("schedule_zone", "Europe/Berlin").unwrap();
    let persisted = PersistedPattern { rules: rules.into(), last_turn: 29_000_000 };
    vec![
        ("job whose TTR expired", failed(0, cause, Some(peer("10.0.0.7:41830")))),
        (
            "job whose worker disconnected",
            failed(2, FailureCause::WorkerDisconnected, Some(peer(""))),
        ),
        ("expired job", failed(6, FailureCause::JobExpired, None)),
        ("job that a worker buried", failed(6, FailureCause::Buried, Some(peer("10.0.0.7:41830")))),
        ("worker", Record::Peer(SESSION, peer("[2001:db8::7]:41830"))),
        ("count of failed jobs", Record::Failed(group, 1_000_000)),
        ("last run", Record::LastRun(mail(), 29_000_000)),
        ("last run in local time", Record::LastLocalTurn(mail(), 29_000_060)),
        ("backoff and zone", Record::Rules(TubePattern::new("mail").unwrap(), persisted)),
    ]
}

const DELIVERY_RULES: [&str; 6] =
    ["pool=mail", "weight=5", "rate=300/15m", "burst=50", "coalesce=true", "jitter=20%"];

fn shaping() -> Vec<(&'static str, Record)> {
    let Part::Rules { pattern, rules, .. } = rules_of("mail.*", &DELIVERY_RULES) else {
        unreachable!("these are rules")
    };
    let persisted = PersistedPattern { rules: rules.into(), last_turn: 29_000_000 };
    // The virtual time and the tickets are private, so a queue must make them.
    let player = super::play(
        "! level 4
         ! rules mail pool=default rate=1/m burst=2
         ! operator put mail 0 0 60 a = inserted 1
         ! operator copy 1 mail = 1 of 1
         ! operator copy 1,2 mail = 2 of 2
         1 reserve = 1 RESERVED 1 a
         1 reserve = 1 RESERVED 2 a
         1 delete 1 = 1 DELETED",
    );
    let find = |is_it: fn(&Record) -> bool| player.queue.records().find(is_it).unwrap();
    vec![
        ("delivery rules", Record::Rules(pattern, persisted)),
        ("pool", find(|it| matches!(it, Record::Pool(..)))),
        (
            "throttled tube of a pool",
            find(|it| matches!(it, Record::Shaping(id, _) if *id != TubeId::DEFAULT)),
        ),
        ("scope of a wait", Record::WaitScope(SESSION, scope("mail,mail.*"))),
    ]
}

#[test]
fn delivery_rules_and_scopes_need_level_4() {
    for rule in DELIVERY_RULES {
        assert_eq!(rules_of("mail", &[rule]).level(), Level(4), "{rule}");
        assert_eq!(rules_of("mail", &["backoff=1", rule]).level(), Level(4), "{rule}");
    }
    for command in ["reserve-within mail", "rescope token mail"] {
        assert_eq!(action(command).level(), Level(4), "{command}");
    }
}

fn overrun_and_share() -> [(&'static str, Record); 4] {
    let record = |rule| {
        let part = rules_of("mail", &["rate=1/s", rule]);
        assert_eq!(part.level(), Level(6), "{rule}");
        let Part::Rules { pattern, mut rules, .. } = part else { unreachable!("these are rules") };
        if rules.share().is_none() {
            rules.change("share", "deliveries").unwrap();
        }
        Record::Rules(pattern, PersistedPattern { rules: rules.into(), last_turn: 29_000_000 })
    };
    [
        ("overrun, and shared deliveries", record("overrun=10m")),
        ("shared workers", record("share=workers")),
        ("pauses of patterns", {
            let (mut pauses, all) =
                (crate::PatternPauses::default(), TubePattern::new("*").unwrap());
            pauses.set(&all, 60, LogicalTime(900));
            Record::PatternPauses(pauses)
        }),
        ("cut of an overrun", Record::OverrunCut(LogicalTime(900))),
    ]
}

fn exemptions_and_deliveries() -> [(&'static str, Record); 3] {
    let record = |rules: TubeRules| {
        let pattern = TubePattern::new("mail").unwrap();
        Record::Rules(pattern, PersistedPattern { rules: rules.into(), last_turn: 29_000_000 })
    };
    let keys = RuleKey::ALL.iter().take_while(|key| **key <= RuleKey::MaxDeliveries);
    let cause = FailureCause::TooManyDeliveries;
    let group = FailureGroup { tube: TubeId(900), is_buried: true, cause, origin: None };
    [
        ("exemptions", record(keys.copied().map(TubeRule::Off).collect())),
        ("limit of deliveries", record([TubeRule::MaxDeliveries(300)].into_iter().collect())),
        ("count of jobs with too many deliveries", Record::Failed(group, 2)),
    ]
}

fn time_shares() -> [(&'static str, Record); 2] {
    let player = super::play(
        "! level 7
         ! rules mail pool=default
         ! operator put mail 0 0 60 a = inserted 1
         ! operator copy 1 mail = 1 of 1
         ! operator copy 1,2 mail = 2 of 2
         1 reserve = 1 RESERVED 1 a
         +700
         1 delete 1 = 1 DELETED
         1 reserve = 1 RESERVED 2 a
         +300
         1 reserve = 1 RESERVED 3 a
         1 delete 2 = 1 DELETED",
    );
    let find = |is_it: fn(&Record) -> bool| player.queue.records().find(is_it).expect("it has one");
    [
        ("clock of a pool", find(|it| matches!(it, Record::PoolClock(..)))),
        ("account with a running job", find(|it| matches!(it, Record::Account(..)))),
    ]
}

fn issued_credentials() -> Record {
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
    let entries = kinds.map(|(name, kind)| (name.to_owned(), credential(kind))).into();
    Record::Credentials(CredentialBook { version: 5, entries }.into())
}

fn credentials() -> Record {
    let credential = |kind| Credential { hash: [7; 32], allow: "put=mail.*".to_owned(), kind };
    let (client, claims) = (Some("app".to_owned()), vec![[9; 32]]);
    let invitation =
        CredentialKind::Invitation { client, expires_at: 1_800_000_000, uses: 2, claims };
    let kinds = [("a", CredentialKind::Token), ("b", CredentialKind::Invited), ("c", invitation)];
    let entries = kinds.map(|(name, kind)| (name.to_owned(), credential(kind))).into();
    Record::Credentials(CredentialBook { version: 5, entries }.into())
}

#[test]
fn records_are_those_that_releases_wrote() {
    let mut records = vec![("header", header())];
    records.extend([members(), tubes(), sessions(), jobs(), continuations()].concat());
    records.push(("key", key()));
    records.push(("level", Record::Level(Level(2))));
    records.push(("rules", rules()));
    records.push(("rollout", rollout()));
    records.extend(failures());
    records.push(("credentials", credentials()));
    records.push(("credentials with issuers", issued_credentials()));
    let mut expired = ExpiredSessions::beginning_at(LogicalTime(900));
    expired.add(&TokenHash([7; 32]), LogicalTime(1_000));
    records.push(("expired sessions", Record::ExpiredSessions(expired.into())));
    records.extend(shaping());
    records.extend(overrun_and_share());
    records.push(("session epoch", Record::SessionEpoch(300)));
    records.push(("transfer", super::transfers::sample()));
    records.extend(time_shares());
    records.extend(exemptions_and_deliveries());
    records.push(("bytes of cold jobs", Record::ColdBytes(TubeId(900), 300)));
    golden::check(
        RECORDS,
        &records,
        |record| postcard::to_vec(record).unwrap(),
        |bytes| postcard::from_bytes::<Record>(bytes),
    );
    let mut found = Variants::default();
    golden::load(RECORDS).values().for_each(|bytes| found.read::<Record>(bytes));
    found.assert_complete();
}

fn outcomes() -> Vec<(&'static str, Outcome)> {
    let body = Body::Here(Bytes::from_static(b"of no importance"));
    let attachment = Attachment {
        is_resumed: true,
        turn: Turn(1),
        last: 500,
        waiting: Some(499),
        kept: vec![(498, KeptOutcome::Gone)],
    };
    let others = golden::one_of_each!(Outcome {
        "inserted": Outcome::Reply(_) => Reply::Inserted(300).into(),
        "reserved": Outcome::Reserved { .. } | Outcome::Unreadable { .. } => Outcome::Reserved { job: JobId(301), body },
        "waiting": Outcome::Waiting => Outcome::Waiting,
        "deferred": Outcome::Deferred => Outcome::Deferred,
        "attached": Outcome::Attached(_) => Outcome::Attached(Box::new(attachment)),
        "detached": Outcome::Detached => Outcome::Detached,
        "closed": Outcome::Closed => Outcome::Closed,
    });
    let replies = [
        ("using", Reply::Using(TubeName::default_tube())),
        ("watching", Reply::Watching(3)),
        ("not ignored", Reply::NotIgnored),
        ("timed out", Reply::TimedOut),
        ("deadline soon", Reply::DeadlineSoon),
        ("deleted", Reply::Deleted),
        ("released", Reply::Released),
        ("buried", Reply::Buried),
        ("touched", Reply::Touched),
        ("kicked", Reply::Kicked(4)),
        ("job kicked", Reply::JobKicked),
        ("paused", Reply::Paused),
        ("not found", Reply::NotFound),
        ("out of memory", Reply::OutOfMemory),
        ("key in use", Reply::KeyInUse),
    ];
    let replies = replies.into_iter().map(|(name, reply)| (name, reply.into()));
    others.into_iter().chain(replies).collect()
}

/// Everything that a batch can be about, in the words of transcripts.
const SCRIPT: &str = "
    1 use mail
    1 put 10 0 60 first
    1 put 2000 5 60 second
    1 put-once key 3 0 60 third
    1 put-once key 3 0 60 third
    1 put-once key 3 0 60 other
    2 watch mail
    2 ignore default
    2 ignore mail
    2 reserve
    2 touch 1
    2 release 1 11 0
    2 reserve-with-timeout 0
    2 bury 3 4
    1 kick 10
    1 kick-job 2
    2 reserve-job 1
    2 delete 1
    2 delete 99
    1 pause-tube mail 1
    2 reserve
    +1000
    2 reserve
    2 reserve
    +1500
    3 open token 60000
    3#1 use other
    3#2 reserve
    3#3 stop-waiting
    4 resume token 60000 1
    4 detach
    ! silent
    ! heard
    ! limit held 1
    ! member 2
    5 put 0 0 1 fourth
    5 watch mail
    5 reserve
    5 reserve-job 2
    5 close
    ! member 1
    ! open 2000
    ! away 5000
    ! end
    ! remove
";

#[test]
fn the_running_digest_is_that_of_releases() {
    let session = SESSION;
    let of_outcomes = outcomes().into_iter().map(|(name, outcome)| {
        let mut queue = Queue::new();
        queue.running_digest.add_outcome(session, &outcome);
        (format!("outcome: {name}"), queue.running_digest())
    });
    let mut player = Player::new();
    let script = SCRIPT.lines().map(str::trim).filter(|line| !line.is_empty());
    let of_script = (1..).zip(script).map(|(number, line)| {
        player.line(line);
        (format!("batch {number}: {line}"), player.queue.running_digest())
    });
    let chains: Vec<_> = of_outcomes.chain(of_script).collect();
    let chains: Vec<_> = chains.iter().map(|(name, chain)| (name.as_str(), *chain)).collect();
    golden::check(
        "crates/store/queue/src/golden/digest.txt",
        &chains,
        |chain| chain.to_be_bytes().to_vec(),
        |bytes| bytes.try_into().map(u64::from_be_bytes),
    );
}
