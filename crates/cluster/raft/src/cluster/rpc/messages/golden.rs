//! Messages between members as releases send them.

use super::*;
use crate::types::{Entry, Payload, Vote as RaftVote};
use beanpole_coordination::early::Scope;
use beanpole_coordination::versions::MemberInfo;
use beanpole_queue::{Action, ConnectionNumber, MemberId, Op, OpNumber, Part as OpsPart, Turn};
use beanpole_testing::golden;
use beanpole_testing::variants::Variants;

const MESSAGES: &str = "crates/cluster/raft/src/golden/messages.txt";
const AT: EntryId = EntryId { term: 4, member: 2, index: 900 };

/// A message, and how a member reads it and would write it again.
type Message = (&'static str, Vec<u8>, fn(&[u8]) -> Result<Vec<u8>, DecodeError>);

fn plain<T: Serialize + for<'a> Deserialize<'a>>(body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    read::<T>(body).map(|message| bytes(&message))
}

fn append_again(body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let (request, now) = read_append(&Bytes::copy_from_slice(body))?;
    let mut out = Vec::new();
    append(&request, now, &mut out);
    Ok(out)
}

fn append_request(entries: Vec<Entry>) -> Vec<u8> {
    let is_empty = entries.is_empty();
    let request = AppendEntriesRequest {
        vote: RaftVote::new_committed(4, 2),
        prev_log_id: (!is_empty).then(|| log_id(EntryId { term: 3, member: 1, index: 898 })),
        entries,
        leader_commit: (!is_empty).then(|| log_id(AT)),
    };
    let mut out = Vec::new();
    append(&request, LogicalTime(1_000_000_000_000), &mut out);
    out
}

fn of_raft() -> Vec<Message> {
    let entry = |index| Entry { log_id: log_id(EntryId { index, ..AT }), payload: Payload::Blank };
    let asked = |last, transfer: bool| {
        let mut request = VoteRequest::new(RaftVote::new(5, 3), last);
        request.leadership_transfer_from = transfer.then(|| RaftVote::new_committed(4, 2));
        ask_vote(&request)
    };
    let voted_with = |last, granted| voted(&VoteResponse::new(RaftVote::new(5, 3), last, granted));
    let ask_again: fn(&[u8]) -> _ = |body| {
        read_ask_vote(body).map(|AskedVote { request, is_transfer }| {
            let leadership_transfer_from = is_transfer.then(|| RaftVote::new_committed(4, 2));
            ask_vote(&VoteRequest { leadership_transfer_from, ..request })
        })
    };
    let vote_again: fn(&[u8]) -> _ = |body| read_voted(body).map(|response| voted(&response));
    let move_to = TransferLeaderRequest::new(RaftVote::new_committed(4, 2), 3, Some(log_id(AT)));
    vec![
        ("append: heartbeat", append_request(vec![]), append_again),
        ("append: two entries", append_request(vec![entry(899), entry(900)]), append_again),
        ("vote or pre-vote: empty log", asked(None, false), ask_again),
        ("vote or pre-vote: transfer", asked(Some(log_id(AT)), true), ask_again),
        ("vote or pre-vote, answer: no", voted_with(None, false), vote_again),
        ("vote or pre-vote, answer: yes", voted_with(Some(log_id(AT)), true), vote_again),
        ("transfer", transfer(&move_to), |body| read_transfer(body).map(|it| transfer(&it))),
    ]
}

fn answers() -> Vec<Message> {
    let higher = || Vote { term: 6, member: 1, committed: true };
    let appended = golden::one_of_each!(AppendedMessage {
        "append, answer: success": AppendedMessage::Success(_) => AppendedMessage::Success(Some(AT)),
        "append, answer: conflict": AppendedMessage::Conflict(_) => AppendedMessage::Conflict(AT),
        "append, answer: higher vote": AppendedMessage::HigherVote(_) => {
            AppendedMessage::HigherVote(higher())
        },
    });
    let transferred = golden::one_of_each!(TransferredMessage {
        "transfer, answer: accepted": TransferredMessage::Accepted => TransferredMessage::Accepted,
        "transfer, answer: vote changed": TransferredMessage::VoteChanged { .. } => {
            let expected = Vote { term: 5, member: 2, committed: false };
            TransferredMessage::VoteChanged { expected, actual: higher() }
        },
        "transfer, answer: not synced": TransferredMessage::NotSynced { .. } => {
            TransferredMessage::NotSynced { expected: Some(AT), actual: None }
        },
    });
    let append_again: fn(&[u8]) -> _ =
        |body| read_appended(body).map(|answer| super::appended(&answer));
    let transfer_again: fn(&[u8]) -> _ =
        |body| read_transferred(body).map(|answer| super::transferred(&answer));
    let appended = appended.into_iter().map(|(name, it)| (name, bytes(&it), append_again));
    let transferred = transferred.into_iter().map(|(name, it)| (name, bytes(&it), transfer_again));
    appended.chain(transferred).collect()
}

fn of_members() -> Vec<Message> {
    let scope = Scope::tube(&beanpole_protocol::TubeName::new(b"mail").expect("a valid name"));
    let sequenced = SequencedMessage { incarnation: Incarnation(3), last: OpNumber(900) };
    let info = MemberInfo { client_address: "10.0.0.1:11300".into(), version: "0.1.0".into() };
    let ping = Ping {
        sent: 12_345,
        incarnation: Incarnation(300),
        applied: 900,
        chain: u64::MAX,
        declines_lease: false,
        is_overfull: true,
    };
    let now = LogicalTime(1_000_000_000_000);
    let pong = Pong { sent: 12_345, now, leads: true, slows: false, differs: true, removed: false };
    let heartbeat =
        Heartbeat { renewal: Some(Renewal { sent: 12_345, slows: true }), append: &[7, 8] };
    let answer = HeartbeatAnswer { ping: Some(ping), appended: &[9] };
    let action = Action::Delete { job: beanpole_queue::JobId(7) };
    let ops = OpsPart::Ops {
        member: MemberId(3),
        incarnation: Incarnation(300),
        first: OpNumber(70_000),
        ops: vec![Op::plain(ConnectionNumber(12), Turn(1), action)].into(),
    };
    let probe = Probe {
        address: "a:1".into(),
        bound: Some(([10, 0, 0, 1], 1).into()),
        durable: 900,
        witnessed: 899,
        is_rolled_back: true,
        peers: vec![(3, ([10, 0, 0, 3], 1).into())],
    };
    vec![
        ("hello", bytes(&info), plain::<MemberInfo>),
        ("ping", bytes(&ping), plain::<Ping>),
        ("ping, answer", bytes(&pong), plain::<Pong>),
        ("heartbeat", bytes(&heartbeat), |body| read::<Heartbeat>(body).map(|it| bytes(&it))),
        ("heartbeat, answer", bytes(&answer), |body| {
            read::<HeartbeatAnswer>(body).map(|it| bytes(&it))
        }),
        (
            "read index, answer",
            bytes(&ReadIndexMessage { index: 900, now }),
            plain::<ReadIndexMessage>,
        ),
        ("clock, answer", bytes(&ClockMessage { now, is_running: true }), plain::<ClockMessage>),
        ("removed, answer", bytes(&RemovedMessage { is_removed: true }), plain::<RemovedMessage>),
        ("welcome", bytes(&WelcomeMessage { member: 3 }), plain::<WelcomeMessage>),
        ("part", bytes(&ops), plain::<OpsPart>),
        ("level", bytes(&LevelMessage { level: Level(2) }), plain::<LevelMessage>),
        ("read index with a scope", bytes(&scope), plain::<Scope>),
        ("sequenced", bytes(&sequenced), plain::<SequencedMessage>),
        ("probe", bytes(&probe), plain::<Probe>),
        ("link check", bytes(&LinkCheck { members: [2, 3].into() }), plain::<LinkCheck>),
        (
            "link check, answer",
            bytes(&LinkCheckResult { failure: Some("no".into()) }),
            plain::<LinkCheckResult>,
        ),
    ]
}

#[test]
fn messages_are_those_that_releases_send() {
    let messages = [of_raft(), answers(), of_members()].concat();
    let again = |body: &[u8]| {
        let read = messages.iter().find(|(_, bytes, _)| bytes == body).map(|(_, _, read)| read);
        read.expect("bytes are compared before they are read")(body)
    };
    let written: Vec<_> = messages.iter().map(|(name, bytes, _)| (*name, bytes.clone())).collect();
    golden::check(MESSAGES, &written, Clone::clone, again);
}

#[test]
fn every_variant_of_an_answer_has_its_bytes() {
    let (mut appended, mut transferred) = (Variants::default(), Variants::default());
    for (name, bytes) in golden::load(MESSAGES) {
        match name {
            name if name.starts_with("append, answer") => appended.read::<AppendedMessage>(&bytes),
            name if name.starts_with("transfer, answer") => {
                transferred.read::<TransferredMessage>(&bytes);
            }
            _ => {}
        }
    }
    appended.assert_complete();
    transferred.assert_complete();
}

#[test]
fn the_kinds_of_frames_are_those_of_releases() {
    let kinds = [
        ("append", kind::APPEND),
        ("vote", kind::VOTE),
        ("pre-vote", kind::PRE_VOTE),
        ("transfer", kind::TRANSFER),
        ("ping", kind::PING),
        ("read index", kind::READ_INDEX),
        ("clock", kind::CLOCK),
        ("goodbye", kind::GOODBYE),
        ("admin", kind::ADMIN),
        ("start", kind::START),
        ("part", kind::PART),
        ("snapshot", kind::SNAPSHOT),
        ("welcome", kind::WELCOME),
        ("hello", kind::HELLO),
        ("removed", kind::REMOVED),
        ("level", kind::LEVEL),
        ("refused", kind::REFUSED),
        ("probe", kind::PROBE),
        ("link check", kind::LINK_CHECK),
        ("expelled", kind::EXPELLED),
        ("sequenced", kind::SEQUENCED),
        ("repair", kind::REPAIR),
        ("space", kind::SPACE),
        ("heartbeat", kind::HEARTBEAT),
        ("timer room", kind::TIMER_ROOM),
        ("lean checkpoint", kind::LEAN_CHECKPOINT),
        ("neglected", kind::NEGLECTED),
        ("neglected and asked", kind::NEGLECTED_AND_ASKED),
    ];
    golden::check(
        "crates/cluster/raft/src/golden/kinds.txt",
        &kinds,
        |kind| vec![*kind],
        |bytes| bytes.first().copied().ok_or("no byte"),
    );
}

#[test]
fn a_clock_with_its_term_keeps_its_bytes() {
    let clock = ClockMessage { now: LogicalTime(1_000_000_000_000), is_running: true };
    let values = [("clock with a term, answer", TermClockMessage { term: 3, clock })];
    let again = |body: &[u8]| read::<TermClockMessage>(body);
    golden::check("crates/cluster/raft/src/golden/term_clock.txt", &values, bytes, again);
}

#[test]
fn a_transfer_ends_only_the_lease_of_a_leader_of_an_earlier_term() {
    for (is_transfer, own_term, ends_lease) in
        [(true, 3, true), (true, 4, true), (true, 5, false), (true, 6, false), (false, 4, false)]
    {
        let asked = AskedVote { request: VoteRequest::new(RaftVote::new(5, 3), None), is_transfer };
        assert_eq!(asked.succeeds(own_term), ends_lease);
    }
}

#[test]
fn the_messages_of_a_repair_keep_their_bytes() {
    let requests = [
        ("health", RepairRequest::Health),
        ("entry", RepairRequest::Entry),
        ("borrow", RepairRequest::Borrow { index_min: 900, log_end: Some(901) }),
        ("read", RepairRequest::Read { file: DataFile::Run(7), offset: 1, file_bytes: 2 }),
        ("verify", RepairRequest::Verify { file: DataFile::Checkpoint(900) }),
        ("return", RepairRequest::Return),
        ("replay", RepairRequest::Replay(EntryId { term: 5, member: 3, index: 900 })),
        ("body", RepairRequest::Body { job: 7, offset: 1, index_min: 900 }),
    ];
    golden::check("crates/cluster/raft/src/golden/repair_requests.txt", &requests, bytes, |body| {
        read(body)
    });
    let offer: Offer = read(&[9, 100, 6]).unwrap();
    assert_eq!(format!("{offer:?}"), "Offer { index: 9, file_bytes: 100, level: Level(6) }");
    let answers = [
        ("done", RepairAnswer::Done),
        ("not yet", RepairAnswer::NotYet),
        ("unable", RepairAnswer::Unable("why".to_owned())),
        ("health", RepairAnswer::Health { is_damaged: true, claims_restart: false }),
        ("offer", RepairAnswer::Offer(offer)),
        ("piece", RepairAnswer::Piece(Bytes::from_static(b"job"))),
        ("rolled back", RepairAnswer::RolledBack),
        ("lacks", RepairAnswer::Lacks),
    ];
    golden::check("crates/cluster/raft/src/golden/repair_answers.txt", &answers, bytes, |body| {
        read(body)
    });
}

#[test]
fn the_messages_about_disk_space_keep_their_bytes() {
    let values = [(
        "report, and its answer",
        (SpaceReport { left_bytes: 300 }, SpaceAnswer { has_refused: true }),
    )];
    golden::check("crates/cluster/raft/src/golden/space.txt", &values, bytes, |body| read(body));
}

#[test]
fn a_request_for_a_lean_checkpoint_keeps_its_bytes() {
    let values = [("request", beanpole_datadir::LeanRequest { last: 7, file_bytes: 300 })];
    golden::check("crates/cluster/raft/src/golden/lean.txt", &values, bytes, |body| read(body));
}
