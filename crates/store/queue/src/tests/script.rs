//! Playing transcripts; see the parent module for what they look like.

use std::collections::BTreeMap;

use beanpole_protocol::{CommandDecoder, CommandName, Request, TubeName, TubePattern, TubeRules};
use bytes::{Bytes, BytesMut};

use crate::*;

/// One member at a time, its sequence of ops and the queue.
pub(super) struct Player {
    pub(super) queue: Queue,
    pub(super) member: MemberId,
    pub(super) incarnation: Incarnation,
    pub(super) last: OpNumber,
    pub(super) now: LogicalTime,
    /// The members that do not ask at present.
    others: BTreeMap<MemberId, (Incarnation, OpNumber)>,
    /// What is added to each entry.
    hold: Option<Part>,
    /// How long jobs have taken.
    pub(super) times: Vec<JobTime>,
    /// The tube of each of those times.
    pub(super) timed_tubes: Vec<String>,
}

/// Keeps all outcomes as words, and the times of jobs and their tubes.
#[derive(Default)]
pub(super) struct Words(pub(super) Vec<String>, Vec<JobTime>, Vec<String>);

impl Observer for Words {
    fn before_op(&mut self, _queue: &Queue, _session: SessionId) {}

    fn outcome(&mut self, session: SessionId, outcome: Outcome) {
        self.0.push(format!("{} {}", session.connection.0, word(&outcome)));
    }

    fn time(&mut self, time: JobTime) {
        self.1.push(time);
    }

    fn tube_time(&mut self, tube: &TubeName, _pool: Option<&TubeName>, _: JobTime) {
        self.2.push(tube.to_string());
    }

    fn operated(&mut self, _: u64, outcome: OperatorOutcome) {
        self.0.push(match outcome {
            OperatorOutcome { lacks_room: true, .. } => "no room".into(),
            OperatorOutcome { inserted: Some(job), .. } => format!("inserted {}", job.0),
            OperatorOutcome { looked_at, changed, .. } => format!("{changed} of {looked_at}"),
        });
    }
}

impl Player {
    pub(super) fn new() -> Self {
        let mut player = Self {
            queue: Queue::new(),
            member: MemberId(1),
            incarnation: Incarnation(0),
            last: OpNumber(0),
            now: LogicalTime(5_000_000_000),
            others: BTreeMap::new(),
            hold: None,
            times: Vec::new(),
            timed_tubes: Vec::new(),
        };
        player.open();
        player
    }

    pub(super) fn play(&mut self, transcript: &str) {
        for line in transcript.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (asked, expected) = line.split_once(" =").unwrap_or((line, ""));
            let got = self.line(asked.trim());
            assert_eq!(got, expected.trim(), "in the line: {line}");
            self.queue.check_invariants();
        }
    }

    pub(super) fn line(&mut self, asked: &str) -> String {
        if let Some(milliseconds) = asked.strip_prefix('+') {
            let milliseconds: u64 = milliseconds.parse().expect("milliseconds");
            self.now = LogicalTime(self.now.0 + milliseconds * 1_000_000);
            return self.apply(vec![]);
        }
        match asked.split_once(' ') {
            Some(("!", event)) => self.event(event),
            Some(("?", read)) => self.read(read),
            Some((connection, command)) => match connection.split_once('#') {
                Some((connection, numbered)) => {
                    self.ask_numbered(number(connection), numbered, action(command))
                }
                None => self.ask(number(connection), action(command)),
            },
            None => panic!("not a line of a transcript: {asked}"),
        }
    }

    fn event(&mut self, event: &str) -> String {
        let (member, incarnation) = (self.member, self.incarnation);
        let words: Vec<&str> = event.split(' ').collect();
        match words.as_slice() {
            ["open"] => self.open(),
            ["open", grace] => self.open_with_grace(u32::try_from(number(grace)).expect("32 bits")),
            ["end"] => self.apply(vec![Part::EndIncarnation { member, incarnation }]),
            ["silent"] => self.apply(vec![Part::Hearing { member, incarnation, is_heard: false }]),
            ["heard"] => self.apply(vec![Part::Hearing { member, incarnation, is_heard: true }]),
            ["away", milliseconds] => {
                self.now = LogicalTime(self.now.0 + number(milliseconds) * 1_000_000);
                self.apply(vec![Part::Returned])
            }
            ["detach-sessions"] => self.apply(vec![Part::DetachSessions { member }]),
            ["hold", max] => {
                let part = |waiting_jobs_max| Part::HoldTimers { waiting_jobs_max };
                self.hold = max.parse().ok().map(part);
                self.apply(vec![])
            }
            ["lockout"] => self.apply(vec![Part::LockedOut]),
            ["level", level] => {
                let level = Level(u32::try_from(number(level)).expect("32 bits"));
                self.apply(vec![Part::Level { level }])
            }
            ["remove"] => self.apply(vec![Part::Remove { member }]),
            ["rules", pattern, rules @ ..] => self.apply(vec![rules_of(pattern, rules)]),
            ["scheduled", tube, minute] => {
                self.apply(vec![Part::Scheduled { tube: name(tube), minute: number(minute) }])
            }
            ["operator", words @ ..] => {
                self.apply(vec![Part::Operator { number: 1, action: operator_action(words) }])
            }
            ["limit", kind, limit] => self.apply(vec![limit_of(kind, number(limit))]),
            ["member", other] => {
                self.change_member(MemberId(number(other)));
                String::new()
            }
            _ => panic!("not an event: {event}"),
        }
    }

    /// Replaces the queue by what a checkpoint of it restores.
    pub(super) fn restore(&mut self) {
        let cold = Box::new(ColdInMemory::default());
        let stored = self.queue.records().map(|record| {
            let bytes = postcard::to_vec(&record).expect("a record has an encoding");
            postcard::from_bytes(&bytes).expect("a record can be decoded")
        });
        self.queue = Queue::restore(stored, cold).expect("the state is sound");
    }

    pub(super) fn open(&mut self) -> String {
        self.open_with_grace(0)
    }

    fn open_with_grace(&mut self, grace_millis: u32) -> String {
        self.incarnation.0 += 1;
        self.last = OpNumber(0);
        let (member, incarnation) = (self.member, self.incarnation);
        self.apply(vec![Part::Open { member, incarnation, grace_millis }])
    }

    /// Lets another member ask; one that never did opens its first incarnation.
    fn change_member(&mut self, other: MemberId) {
        self.others.insert(self.member, (self.incarnation, self.last));
        self.member = other;
        match self.others.remove(&other) {
            Some((incarnation, last)) => (self.incarnation, self.last) = (incarnation, last),
            None => {
                self.incarnation = Incarnation(0);
                self.open();
            }
        }
    }

    /// Applies one op, in its session's present turn.
    pub(super) fn ask(&mut self, connection: u64, action: Action) -> String {
        self.ask_in_turn(connection, self.turn(connection), action)
    }

    pub(super) fn ask_in_turn(&mut self, connection: u64, turn: Turn, action: Action) -> String {
        self.last.0 += 1;
        let op = Op::plain(ConnectionNumber(connection), turn, action);
        let part = self.run(self.last, vec![op]);
        self.apply(vec![part])
    }

    /// Applies one op of a leased session: `numbered` is its number, and may have that up to which all
    /// is answered behind a slash.
    fn ask_numbered(&mut self, connection: u64, numbered: &str, action: Action) -> String {
        self.last.0 += 1;
        let turn = self.turn(connection);
        let (op, answered) = numbered.split_once('/').unwrap_or((numbered, "0"));
        let numbered = Some(Numbered { number: number(op), answered: number(answered) });
        let op = Op { connection: ConnectionNumber(connection), turn, numbered, action };
        let part = self.run(self.last, vec![op]);
        self.apply(vec![part])
    }

    /// Applies one op in an entry that may move `quota` jobs.
    pub(super) fn ask_with_quota(&mut self, quota: u32, connection: u64, command: &str) {
        self.last.0 += 1;
        let (connection, turn) = (ConnectionNumber(connection), self.turn(connection));
        let op = Op::plain(connection, turn, action(command));
        let part = self.run(self.last, vec![op]);
        self.apply_with_quota(quota, part);
    }

    pub(super) fn apply_with_quota(&mut self, quota: u32, part: Part) {
        let batch = Batch { now: self.now, parts: vec![part] };
        self.queue.apply_within(quota, &batch, &mut Words::default());
    }

    pub(super) fn run(&self, first: OpNumber, ops: Vec<Op>) -> Part {
        Part::Ops { member: self.member, incarnation: self.incarnation, first, ops: ops.into() }
    }

    pub(super) fn apply(&mut self, mut parts: Vec<Part>) -> String {
        parts.extend(self.hold.clone());
        let mut words = Words::default();
        self.queue.apply(&Batch { now: self.now, parts }, &mut words);
        self.times.append(&mut words.1);
        self.timed_tubes.append(&mut words.2);
        words.0.join(", ")
    }

    pub(super) fn session_id(&self, connection: u64) -> SessionId {
        SessionId {
            member: self.member,
            incarnation: self.incarnation,
            connection: ConnectionNumber(connection),
        }
    }

    pub(super) fn turn(&self, connection: u64) -> Turn {
        let session = self.queue.session_of(self.session_id(connection));
        let session = self.queue.sessions.get(&session);
        session.map_or(Turn(0), |session| session.persisted.turn)
    }

    /// Origin, reason, age, attempts and worker, as far as they are known.
    fn failure(&self, id: JobId) -> String {
        let job = self.queue.find_job(id).expect("the job exists");
        let Some(failure) = self.queue.failure_status(&job, self.now) else { return "none".into() };
        let words = [
            Some(failure.origin.clone().unwrap_or_else(|| "?".into())),
            Some(failure.reason.name().into()),
            failure.seconds_ago.map(|seconds| format!("{seconds}s")),
            failure.attempts.map(|attempts| format!("{attempts}x")),
            failure.worker(),
        ];
        words.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// The count, origin, reason and tube of each group of failed jobs.
    fn failed_groups(&self) -> String {
        let all = FailedFilter::new(&Default::default()).expect("it has no pattern");
        let groups =
            self.queue.tube_ids.values().flat_map(|id| self.queue.failed_groups(*id, &all));
        let words = groups.map(|it| {
            format!("{} {} {} in {}", it.jobs, it.origin_text(), it.reason.name(), it.tube)
        });
        words.collect::<Vec<_>>().join(", ")
    }

    fn read(&self, read: &str) -> String {
        let words: Vec<&str> = read.split(' ').collect();
        match words.as_slice() {
            ["peek", job] => found(self.queue.peek(JobId(number(job)))),
            ["peek-ready", connection] => found(
                self.queue.peek_ready(&self.queue.tube_used(self.session_id(number(connection)))),
            ),
            ["peek-delayed", connection] => found(
                self.queue.peek_delayed(&self.queue.tube_used(self.session_id(number(connection)))),
            ),
            ["peek-buried", connection] => found(
                self.queue.peek_buried(&self.queue.tube_used(self.session_id(number(connection)))),
            ),
            ["stats-job", job, keys @ ..] => {
                let stats = self.queue.job_stats(JobId(number(job)), self.now);
                stats.map_or("NOT_FOUND".into(), |stats| pick(&stats, keys))
            }
            ["stats-tube", tube, keys @ ..] => {
                let stats = self.queue.tube_stats(&name(tube), self.now);
                stats.map_or("NOT_FOUND".into(), |stats| pick(&stats, keys))
            }
            ["limits", keys @ ..] => pick(&self.queue.limits_used(), keys),
            ["stats", keys @ ..] => {
                let counters = self.queue.counters();
                let value = |key: &&str| match key.strip_prefix("cmd-") {
                    Some(word) => counters.commands[command_named(word) as usize].to_string(),
                    None => pick(&counters, &[key]),
                };
                keys.iter().map(value).collect::<Vec<_>>().join(" ")
            }
            ["list-tubes"] => names(self.queue.tube_names()),
            ["list-tubes-watched", connection] => {
                names(self.queue.tubes_watched(self.session_id(number(connection))).iter())
            }
            ["list-tube-used", connection] => {
                self.queue.tube_used(self.session_id(number(connection))).to_string()
            }
            ["failure", job] => self.failure(JobId(number(job))),
            ["failed"] => self.failed_groups(),
            ["overdue"] => self.queue.overdue_jobs().to_string(),
            ["pending"] => self.queue.work_pending().to_string(),
            ["deadline"] => match self.queue.next_deadline() {
                // In milliseconds from now.
                Some(at) => {
                    ((at.0.cast_signed() - self.now.0.cast_signed()) / 1_000_000).to_string()
                }
                None => "none".into(),
            },
            _ => panic!("not a read: {read}"),
        }
    }
}

/// The action of a command as words. Besides beanstalkd's words there are `put-once KEY`,
/// `reserve-half-closed`, `identify NAME ADDRESS`, `reserve-within PATTERNS`, `rescope TOKEN PATTERNS`,
/// `stop-waiting` (the client shuts down its sending side), `close` and
/// `leave` (the client ends the connection), [`end`], and
/// of leased sessions `open TOKEN LEASE`, `resume TOKEN LEASE ANSWERED`, the lease in milliseconds,
/// and `detach`. The body of a `put` is its last word.
pub(super) fn action(command: &str) -> Action {
    let words: Vec<&str> = command.split(' ').collect();
    let n = |word: &str| u32::try_from(number(word)).expect("32 bits");
    match words.as_slice() {
        ["put", priority, delay, ttr, body] => Action::Put {
            priority: n(priority),
            delay: n(delay),
            ttr: n(ttr),
            body: Bytes::copy_from_slice(body.as_bytes()),
            key: None,
        },
        ["put-once", key, priority, delay, ttr, body] => Action::Put {
            priority: n(priority),
            delay: n(delay),
            ttr: n(ttr),
            body: Bytes::copy_from_slice(body.as_bytes()),
            key: Some(Box::new(PutKey { key: hash_of(key), body: hash_of(body), since: None })),
        },
        ["reserve-half-closed"] => Action::Reserve { wait: Wait::Forever, half_closed: true },
        ["reserve-within", patterns] => Action::ReserveWithin {
            wait: Wait::Forever,
            half_closed: false,
            ignores_default: false,
            scope: scope(patterns),
        },
        ["rescope", token, patterns] => {
            Action::Rescope { token: Box::new(TokenHash(hash_of(token))), scope: scope(patterns) }
        }
        ["stop-waiting"] => Action::StopWaiting,
        ["close"] => Action::Close,
        ["leave"] => Action::Leave,
        ["end", words @ ..] => end(words),
        ["open", token, lease] => attach(token, number(lease), 0, true),
        ["resume", token, lease, answered] => attach(token, number(lease), number(answered), false),
        ["identify", name, address] => {
            Action::Identify(Peer::new(Some(name), address.parse().ok()))
        }
        ["detach"] => Action::Detach,
        ["disconnect"] => Action::Disconnect,
        ["give-back", job, rest @ ..] => {
            Action::GiveBack { job: JobId(number(job)), is_repeated: rest == ["repeated"] }
        }
        _ => of_line(command).unwrap_or_else(|| panic!("not a command: {command}")),
    }
}

/// The client ends the connection. Its unreceived jobs are ids, `from=RESERVATION` and `after=COMMAND`. With
/// `half-closed`, it may read them.
fn end(words: &[&str]) -> Action {
    let mut unreceived = Box::<Unreceived>::default();
    for word in words {
        match word.split_once('=') {
            Some(("from", first)) => unreceived.from_reservation = Some(number(first)),
            Some(("after", last)) => unreceived.after_command = Some(number(last)),
            _ if *word == "half-closed" => unreceived.may_be_read = true,
            _ => unreceived.jobs.push(JobId(number(word))),
        }
    }
    Action::End { is_by_client: true, unreceived }
}

/// The action of a command as a client sends it.
fn of_line(line: &str) -> Option<Action> {
    let mut line = BytesMut::from(format!("{line}\r\n").as_str());
    match CommandDecoder::new(0).next_request(&mut line)? {
        Request::Command(command) => command.try_into().ok(),
        Request::Refused(_) => None,
    }
}

pub(super) fn scope(patterns: &str) -> WorkScope {
    let patterns = patterns.split(',').map(|it| TubePattern::new(it).expect("a pattern"));
    WorkScope::new(&patterns.collect::<Vec<_>>())
}

fn hash_of<const N: usize>(text: &str) -> [u8; N] {
    let mut hash = [0; N];
    hash[..text.len()].copy_from_slice(text.as_bytes());
    hash
}

fn attach(token: &str, lease_millis: u64, answered: u64, opens: bool) -> Action {
    let hash = hash_of(token);
    let lease_millis = u32::try_from(lease_millis).expect("32 bits");
    Action::Attach { token: TokenHash(hash), lease_millis, answered, opens }
}

/// `_` stands for a space in a value.
pub(super) fn rules_of(pattern: &str, typed: &[&str]) -> Part {
    let mut rules = TubeRules::default();
    for rule in typed {
        let (key, value) = rule.split_once('=').expect("a rule");
        rules.change(key, &value.replace('_', " ")).expect("a rule that is right");
    }
    let pattern = TubePattern::new(pattern).expect("a pattern");
    Part::Rules { pattern, rules, minute: 1000 }
}

/// Jobs are numbers with commas between.
pub(super) fn operator_action(words: &[&str]) -> OperatorAction {
    let ids = |jobs: &str| jobs.split(',').map(|job| JobId(number(job))).collect();
    let n = |word: &str| u32::try_from(number(word)).expect("32 bits");
    match words {
        ["delete", jobs] => OperatorAction::Delete { jobs: ids(jobs) },
        ["kick", jobs] => OperatorAction::Kick { jobs: ids(jobs) },
        ["retry", jobs, to @ ..] => {
            OperatorAction::Retry { jobs: ids(jobs), unknown_to: to.first().map(|to| name(to)) }
        }
        ["release", jobs] => OperatorAction::Release { jobs: ids(jobs) },
        ["bury", jobs] => OperatorAction::Bury { jobs: ids(jobs) },
        ["move", jobs, tube] => OperatorAction::Move { jobs: ids(jobs), to: name(tube) },
        ["copy", jobs, tube] => OperatorAction::Copy { jobs: ids(jobs), to: name(tube) },
        ["put", tube, priority, delay, ttr, body, replaces @ ..] => OperatorAction::Put {
            tube: name(tube),
            priority: n(priority),
            delay: n(delay),
            ttr: n(ttr),
            body: Bytes::copy_from_slice(body.as_bytes()),
            replaces: replaces.first().map(|job| JobId(number(job))),
        },
        ["pause", seconds, tubes @ ..] => OperatorAction::Pause {
            tubes: tubes.iter().map(|tube| name(tube)).collect(),
            seconds: n(seconds),
        },
        _ => panic!("not what operators do: {words:?}"),
    }
}

fn limit_of(kind: &str, limit: u64) -> Part {
    let mut change = LimitsChange::default();
    let changed = match kind {
        "tubes" => &mut change.tubes,
        "watches" => &mut change.watches,
        "held" => &mut change.reserved_jobs,
        "sessions" => &mut change.sessions,
        _ => panic!("not a limit: {kind}"),
    };
    *changed = Some(limit);
    Part::Limits { change }
}

fn word(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Reply(reply) => {
            let mut line = BytesMut::new();
            reply.encode(&mut line);
            String::from_utf8_lossy(line.trim_ascii_end()).into_owned()
        }
        Outcome::Reserved { job, body } => {
            format!("RESERVED {} {}", job.0, String::from_utf8_lossy(&body.clone().here()))
        }
        Outcome::Waiting => "waits".into(),
        Outcome::Deferred => "deferred".into(),
        Outcome::Attached(attachment) => word_of_attachment(attachment),
        Outcome::Detached => "detached".into(),
        Outcome::Closed => "closed".into(),
        Outcome::Unreadable { job, .. } => format!("unreadable {}", job.0),
    }
}

/// How often it was blocked, the last number, the one that waits, and what is kept.
fn word_of_attachment(attachment: &Attachment) -> String {
    let Attachment { is_resumed, turn, last, waiting, kept } = attachment;
    let how = if *is_resumed { "resumed" } else { "opened" };
    let waiting = waiting.map_or("-".to_owned(), |number| number.to_string());
    let kept: Vec<String> =
        kept.iter().map(|(number, kept)| format!(" {number}:{kept:?}")).collect();
    format!("{how} turn {} last {last} waiting {waiting}{}", turn.0, kept.join(""))
}

/// The values of the named fields, as `Debug` prints them.
fn pick(stats: &impl std::fmt::Debug, keys: &[&str]) -> String {
    let printed = format!("{stats:?}");
    let value = |key: &&str| {
        let key = key.replace('-', "_");
        let from = printed.find(&format!(" {key}: ")).expect("a field of that name");
        let value = &printed[from + key.len() + 3..];
        value[..value.find([',', ' ']).expect("an end")].to_lowercase()
    };
    keys.iter().map(value).collect::<Vec<_>>().join(" ")
}

fn command_named(word: &str) -> CommandName {
    let named = CommandName::ALL.into_iter().find(|name| name.as_str() == word);
    named.expect("the word of a command")
}

fn found(job: Option<(JobId, Option<Bytes>)>) -> String {
    job.map_or("NOT_FOUND".into(), |(id, body)| {
        format!("FOUND {} {}", id.0, String::from_utf8_lossy(&body.expect("it is readable")))
    })
}

fn names<'a>(names: impl Iterator<Item = &'a TubeName>) -> String {
    names.map(TubeName::as_str).collect::<Vec<_>>().join(" ")
}

pub(super) fn name(word: &str) -> TubeName {
    TubeName::new(word.as_bytes()).expect("the name of a tube")
}

fn number(word: &str) -> u64 {
    word.parse().expect("a number")
}
