//! One command of a session, from its request to its reply.

use beanpole_protocol::trunk::LocalAnswer;
use beanpole_protocol::{
    Command, PutKey, RESERVE_TIMEOUT_MAX, Refusal, Reply, ReplyDecoder, Request, TubeName,
};
use bytes::{Bytes, BytesMut};

use super::topic::Topic;

/// A command that a session can carry, or one whose answer is known.
#[derive(Clone, Debug)]
pub(crate) struct Ask {
    kind: Kind,
    pub(crate) topic: Topic,
    payload: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Put {
        body_bytes: usize,
        has_key: bool,
    },
    /// Brings a job, and may wait for it.
    Reserve,
    Use,
    Read,
    Kick,
    /// Changes the job that it names.
    Job,
    Other,
    /// The next put has this key, and takes it with it.
    Key(PutKey),
    /// Is not sent: the payload is the reply.
    Known,
}

/// A command whose reply was not taken.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) ask: Ask,
    pub(super) progress: Progress,
    /// Where it came among all that was sent, the last time that it was. Numbers do not tell: the body of
    /// a job is asked for under the number of its reserve, which may be below one that was sent before.
    pub(super) place: u64,
    /// A reserve that is known to have got a job, whose body has to be asked for.
    fetch: Option<Fetch>,
    /// It is a change of tubes whose reply the user has got already: it was predicted, or answered and then lost.
    pub(super) is_replay: bool,
    prediction: Option<Box<Prediction>>,
    /// The changes that it depends on were repeated for it.
    pub(super) has_tried_repair: bool,
    /// The session already has the job that it names, so no reserve before it brings that job.
    pub(super) names_held_job: bool,
}

#[derive(Debug)]
struct Prediction {
    reply: Bytes,
    /// The member is asked to guarantee the reply, so that other commands can follow at once.
    is_binding: bool,
}

/// How far a command is.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// To be sent; under the number that it had, if it was put off.
    Unsent(Option<u64>),
    /// Sent under this number.
    Sent(u64),
    /// It waits, as it did before the move, and has this number.
    Waiting(u64),
    /// This is the reply.
    Answered(Bytes),
}

#[derive(Clone, Copy, Debug)]
struct Fetch {
    /// The number of the reserve, which is not answered before the body is here.
    reserve: u64,
    job: u64,
}

impl Ask {
    /// What a session makes of a request; `None` for `quit`, which is for whoever has the connection.
    pub(crate) fn of(request: Request) -> Option<Self> {
        let command = match request {
            Request::Command(command) => command,
            Request::Refused(refusal) => return Some(Self::known(&refusal.reply())),
        };
        let kind = match &command {
            Command::Quit => return None,
            Command::Trunk { .. } => return Some(Self::known(&Reply::UnknownCommand)),
            Command::ReserveWithTimeout(seconds) if *seconds > RESERVE_TIMEOUT_MAX => {
                return Some(Self::known(&Refusal::BadFormat { counts: None }.reply()));
            }
            Command::Key(key) => Kind::Key(key.clone()),
            Command::Put { body, .. } => Kind::Put { body_bytes: body.len(), has_key: false },
            Command::Reserve | Command::ReserveWithTimeout(_) | Command::ReserveJob(_) => {
                Kind::Reserve
            }
            Command::Use(_) => Kind::Use,
            Command::Kick(_) => Kind::Kick,
            Command::Delete(_)
            | Command::Release { .. }
            | Command::Bury { .. }
            | Command::Touch(_)
            | Command::KickJob(_) => Kind::Job,
            other if other.is_read() => Kind::Read,
            _ => Kind::Other,
        };
        Some(Self { kind, topic: Topic::of(&command), payload: encoded(&command) })
    }

    /// How much it takes up, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.payload.len()
    }

    /// Whether it changes nothing.
    pub(crate) fn is_read(&self) -> bool {
        self.kind == Kind::Read
    }

    pub(super) fn is_of_worker(&self) -> bool {
        self.kind == Kind::Reserve || matches!(self.topic, Topic::Watch(_) | Topic::Ignore(_))
    }

    /// The key that it gives to the next put.
    pub(super) fn key(&self) -> Option<&PutKey> {
        match &self.kind {
            Kind::Key(key) => Some(key),
            _ => None,
        }
    }

    /// Whether it takes the key: a put, or what is refused and may have been one.
    pub(super) fn takes_key(&self) -> bool {
        matches!(self.kind, Kind::Put { .. } | Kind::Known)
    }

    /// Gives a put its key, if it has none.
    pub(crate) fn set_key(&mut self, key: PutKey) {
        if let Kind::Put { has_key: has_key @ false, .. } = &mut self.kind {
            *has_key = true;
            self.payload = [encoded(&Command::Key(key)), self.payload.clone()].concat().into();
        }
    }

    fn known(reply: &Reply) -> Self {
        Self { kind: Kind::Known, topic: Topic::Other, payload: written(reply) }
    }
}

impl Entry {
    pub(super) fn new(ask: Ask) -> Self {
        let progress = match ask.kind {
            Kind::Known => Progress::Answered(ask.payload.clone()),
            Kind::Key(_) => Progress::Answered(written(&Reply::Keyed)),
            _ => Progress::Unsent(None),
        };
        Self {
            ask,
            progress,
            place: 0,
            fetch: None,
            is_replay: false,
            prediction: None,
            has_tried_repair: false,
            names_held_job: false,
        }
    }

    pub(super) fn replay(ask: Ask) -> Self {
        Self { is_replay: true, ..Self::new(ask) }
    }

    /// A change of tubes to which the user has got this `reply`.
    pub(super) fn predicted(ask: Ask, reply: Bytes) -> Self {
        let prediction = Some(Box::new(Prediction { reply, is_binding: true }));
        Self { prediction, ..Self::replay(ask) }
    }

    /// A command that the session has answered itself.
    pub(super) fn local(reply: Bytes) -> Self {
        Self::new(Ask { kind: Kind::Known, topic: Topic::Other, payload: reply })
    }

    /// The reply that the user has got.
    pub(super) fn prediction(&self) -> Option<&Bytes> {
        self.prediction.as_ref().map(|prediction| &prediction.reply)
    }

    /// Makes a predicted change an ordinary command, whose reply has to be awaited.
    pub(super) fn unbind(&mut self) {
        self.prediction.iter_mut().for_each(|prediction| prediction.is_binding = false);
    }

    /// Whether no command may be sent behind it before it is answered.
    pub(super) fn is_barrier(&self) -> bool {
        self.is_read()
            || self.is_replay && !self.prediction.as_ref().is_some_and(|it| it.is_binding)
    }

    /// Whether it has to wait for the reply to `earlier`, because that reply could not be recovered after a move once
    /// this command has run.
    pub(super) fn awaits(&self, earlier: &Self) -> bool {
        let destroys_reply = match (&earlier.ask.topic, &self.ask.topic) {
            // A change that is refused or changes nothing is not in the log, and its reply depends on the watch list.
            (Topic::Watch(_) | Topic::Ignore(_), Topic::Watch(_) | Topic::Ignore(_)) => true,
            // A reserve is sent again if the session no longer has its job. The usual commands of a pipelining worker can
            // neither cause that, nor change the meaning of the repetition.
            (Topic::WatchedTubes, _)
                if self.names_held_job || self.is_put() || self.ask.kind == Kind::Use =>
            {
                false
            }
            _ => earlier.ask.kind == Kind::Reserve && self.ask.kind != Kind::Reserve,
        };
        destroys_reply && !earlier.is_replay && earlier.unanswered_number().is_some()
    }

    /// The job that it changes.
    pub(super) fn named_job(&self) -> Option<u64> {
        (self.ask.kind == Kind::Job).then(|| id_in(&self.ask.payload))?
    }

    /// The job that its reply brings.
    pub(super) fn reserved_job(&self) -> Option<u64> {
        let Progress::Answered(reply) = &self.progress else { return None };
        ReplyDecoder::reserved_job(reply)
    }

    /// The job that its user is done with, even if the reservation had ended before.
    pub(super) fn finished_job(&self) -> Option<u64> {
        let finishes = ["delete ", "release ", "bury "].iter().any(|word| self.is_command(word));
        (finishes && !self.is_answered_with(&["OUT_OF_MEMORY"])).then(|| self.named_job())?
    }

    /// The job of a `reserve-job`. Unlike other reserves, that must never run twice: it leaves a buried or delayed job ready.
    fn job_reserved_by_id(&self) -> Option<u64> {
        self.is_command("reserve-job ").then(|| id_in(&self.ask.payload))?
    }

    fn is_command(&self, word: &str) -> bool {
        self.ask.payload.starts_with(word.as_bytes())
    }

    pub(super) fn is_put(&self) -> bool {
        matches!(self.ask.kind, Kind::Put { .. })
    }

    /// Whether it is to be sent, and has had no effect so far.
    pub(super) fn is_unapplied(&self) -> bool {
        matches!(self.progress, Progress::Unsent(_)) && self.fetch.is_none()
    }

    /// Whether it is a successful `use`, `watch` or `ignore`.
    pub(super) fn has_changed_tubes(&self) -> bool {
        !self.is_read() && self.is_answered_with(&["USING ", "WATCHING "])
    }

    /// Whether it has put, reserved or deleted a job.
    pub(super) fn has_changed_jobs(&self) -> bool {
        self.is_answered_with(&["INSERTED ", "RESERVED ", "DELETED"])
    }

    /// Whether it may have made a change that outlasts the session, without a reply that says so.
    pub(super) fn is_in_doubt(&self) -> bool {
        let lasts = matches!(self.ask.kind, Kind::Put { .. } | Kind::Kick | Kind::Job)
            || self.is_command("pause-tube ")
            || self.job_reserved_by_id().is_some();
        lasts && self.unanswered_number().is_some()
    }

    fn is_answered_with(&self, words: &[&str]) -> bool {
        let Progress::Answered(reply) = &self.progress else { return false };
        words.iter().any(|word| reply.starts_with(word.as_bytes()))
    }

    /// Whether it is with a member, and may wait for a job.
    pub(super) fn is_reserving(&self) -> bool {
        let is_sent = matches!(self.progress, Progress::Sent(_) | Progress::Waiting(_));
        is_sent && self.ask.kind == Kind::Reserve && self.fetch.is_none()
    }

    /// Whether it may have reserved a job, without a reply that says so.
    pub(super) fn may_have_reserved(&self) -> bool {
        self.ask.kind == Kind::Reserve && self.unanswered_number().is_some()
    }

    /// Whether it waits for a job, as it did before the move.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.progress, Progress::Waiting(_))
    }

    /// Whether it is to ask for a job.
    pub(super) fn is_reserve_to_send(&self) -> bool {
        self.is_unapplied() && self.ask.kind == Kind::Reserve
    }

    /// Whether what is sent, or to be sent, changes nothing.
    pub(super) fn is_read(&self) -> bool {
        self.ask.is_read() || self.fetch.is_some()
    }

    /// The tube of a `use` that has succeeded.
    pub(super) fn used_tube(&self) -> Option<&TubeName> {
        match (&self.ask.topic, &self.progress) {
            (Topic::Use(tube), Progress::Answered(reply)) if reply.starts_with(b"USING ") => {
                Some(tube)
            }
            _ => None,
        }
    }

    /// The lost reply to a command that a member answered without the log, while the session used the tube
    /// `used`. `None` if the command has to be sent again.
    pub(super) fn unlogged_reply(&self, used: Option<&TubeName>) -> Option<Reply> {
        if let Topic::Use(tube) = &self.ask.topic
            && used == Some(tube)
        {
            return Some(Reply::Using(tube.clone()));
        }
        match &self.ask.kind {
            Kind::Put { .. } => Some(Reply::OutOfMemory),
            Kind::Use | Kind::Kick => Some(Reply::UnknownCommand),
            Kind::Job => Some(Reply::NotFound),
            // An empty poll. Sent again, it could take the job of a later `put`.
            Kind::Reserve if self.ask.payload == "reserve-with-timeout 0\r\n" => {
                Some(Reply::TimedOut)
            }
            Kind::Reserve | Kind::Read | Kind::Other | Kind::Key(_) | Kind::Known => None,
        }
    }

    pub(super) fn is_sent_as(&self, number: u64) -> bool {
        matches!(self.progress, Progress::Sent(own) | Progress::Waiting(own) if own == number)
    }

    /// What is to be sent.
    pub(super) fn payload(&self) -> Bytes {
        let command = self.ask.payload.clone();
        match (self.fetch, self.prediction.as_deref()) {
            (Some(fetch), _) => encoded(&Command::Peek(fetch.job)),
            (None, Some(Prediction { reply, is_binding: true })) => {
                LocalAnswer::Predicted { reply: reply.clone(), command }.payload()
            }
            (None, _) => command,
        }
    }

    /// How long that is, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.ask.payload.len()
    }

    /// The number that a member has to remember for this command.
    pub(super) fn unanswered_number(&self) -> Option<u64> {
        if let Some(fetch) = self.fetch {
            return Some(fetch.reserve);
        }
        match self.progress {
            Progress::Sent(number) | Progress::Waiting(number) => Some(number),
            Progress::Unsent(number) => number,
            Progress::Answered(_) => None,
        }
    }

    /// Answers a put whose body is above `size_max` bytes and was not sent.
    pub(super) fn refuse_above(&mut self, size_max: u32) {
        if let (Kind::Put { body_bytes, .. }, Progress::Unsent(_)) =
            (&self.ask.kind, &self.progress)
            && *body_bytes > size_max as usize
        {
            self.answer_with(&Reply::JobTooBig);
        }
    }

    /// Takes in the reply to what was sent.
    pub(super) fn answer(&mut self, payload: Bytes) {
        let Some(_) = self.fetch.take() else {
            self.progress = Progress::Answered(payload);
            return;
        };
        // The job is gone meanwhile, and nobody knows that the reserve had got it.
        if *payload == b"NOT_FOUND\r\n"[..] {
            match self.job_reserved_by_id() {
                // `NOT_FOUND` would deny that the command has had an effect.
                Some(_) => self.answer_with(&Reply::InternalError),
                None => self.ask_anew(),
            }
            return;
        }
        let reply = match payload.strip_prefix(b"FOUND ") {
            Some(found) => [b"RESERVED ", found].concat().into(),
            None => payload,
        };
        self.progress = Progress::Answered(reply);
    }

    pub(super) fn answer_with(&mut self, reply: &Reply) {
        self.progress = Progress::Answered(written(reply));
        self.fetch = None;
    }

    /// To be sent under another number: it was not carried out, or what came of it is gone.
    pub(super) fn ask_anew(&mut self) {
        self.progress = Progress::Unsent(None);
        self.fetch = None;
    }

    pub(super) fn send(&mut self, number: u64, place: u64) {
        self.progress = Progress::Sent(number);
        self.place = place;
    }

    /// The member has dropped all that was sent from `place` on.
    pub(super) fn put_off_from(&mut self, place: u64) {
        if let Progress::Sent(number) = self.progress
            && self.place >= place
        {
            self.progress = Progress::Unsent(Some(number));
        }
    }

    /// It waits, as it did before the move.
    pub(super) fn wait_on(&mut self, number: u64) {
        self.progress = Progress::Waiting(number);
        self.fetch = None;
    }

    /// Takes in what a member keeps of the reply: its first line, with less in it than a client gets.
    /// The body of a job is asked for under the same number, so that it comes before the end of a
    /// wait behind it. Returns false if that is no such line.
    #[must_use]
    pub(super) fn recall(&mut self, number: u64, line: &Bytes) -> bool {
        let Some(text) = line.strip_suffix(b"\r\n") else { return false };
        let mut words = text.split(|byte| *byte == b' ');
        match (words.next(), &self.ask.kind) {
            (_, Kind::Read | Kind::Key(_) | Kind::Known) => return false,
            (Some(b"GONE"), Kind::Reserve) => match self.job_reserved_by_id() {
                // The reply comes after the TTR, as it would from a single server behind the same outage.
                Some(job) => self.fetch_body(number, job),
                None => self.ask_anew(),
            },
            (Some(b"RESERVED"), Kind::Reserve) => {
                let job = words.next().and_then(|id| std::str::from_utf8(id).ok()?.parse().ok());
                let Some(job) = job else { return false };
                self.fetch_body(number, job);
            }
            (Some(b"USING"), _) if let Topic::Use(tube) = &self.ask.topic => {
                let reply = Reply::Using(tube.clone());
                self.answer_with(&reply);
            }
            (Some(b"" | b"GONE" | b"RESERVED" | b"USING" | b"FOUND" | b"OK") | None, _) => {
                return false;
            }
            (Some(_), _) => {
                self.progress = Progress::Answered(line.clone());
                self.fetch = None;
            }
        }
        true
    }

    fn fetch_body(&mut self, reserve: u64, job: u64) {
        self.progress = Progress::Unsent(Some(reserve));
        self.fetch = Some(Fetch { reserve, job });
    }
}

fn encoded(command: &Command) -> Bytes {
    let mut payload = BytesMut::new();
    command.encode(&mut payload);
    payload.freeze()
}

pub(super) fn written(reply: &Reply) -> Bytes {
    let mut payload = BytesMut::new();
    reply.encode(&mut payload);
    payload.freeze()
}

/// The second word of a command.
fn id_in(line: &[u8]) -> Option<u64> {
    std::str::from_utf8(line.split(u8::is_ascii_whitespace).nth(1)?).ok()?.parse().ok()
}
