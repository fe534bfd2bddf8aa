//! The frame `offer`: whether a member is the best place for sessions, and which replies its client may predict.

use std::fmt::Write;

use bytes::BytesMut;

use crate::tube_name::TubeName;
use crate::tube_pattern::TubePattern;

/// With a ping of this number, a client asks for an [`Offer`], for another whenever it changes, and for
/// [`ReservedStats`](super::ReservedStats).
pub const PING_FOR_OFFERS: u64 = u64::MAX - 1;

/// The longest payload of an offer, bytes. Patterns that do not fit are left out, which only costs round trips.
pub const OFFER_BYTES_MAX: usize = 4 << 10;

/// A `resume` whose `<answered>` is this number plus [`Offer::epoch`] opens a new session. Its commands may follow
/// at once, because the cluster ignores them if they arrive after the client has failed over.
pub const ANSWERED_OPEN_IN_EPOCH: u64 = 1 << 63;

/// What a member offers to one trunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// The Raft term in which the member leads; 0 if it does not.
    pub term: u64,
    /// It leads, and wants more sessions.
    pub has_room: bool,
    /// It is draining, or its disk or its memory for jobs is full.
    pub refuses_puts: bool,
    /// The cluster's epoch for new sessions. It is `None`, and the client must predict nothing, unless the member
    /// leads and no limit is near.
    pub epoch: Option<u64>,
    /// The tubes that the client may `use`.
    pub usable: Vec<TubePattern>,
    /// The tubes that the client may work on.
    pub workable: Vec<TubePattern>,
    /// It understands a [`Note`](super::Note).
    pub accepts_notes: bool,
    /// All tubes that the client may look at. It is `None` if the member has not said so, or restricts no client.
    pub lookable: Option<Vec<TubePattern>>,
}

impl Offer {
    /// Whether `use` is permitted. Every client with a permission may return to `default`.
    #[must_use]
    pub fn may_use(&self, tube: &TubeName) -> bool {
        permits(&self.usable, tube)
    }

    /// Whether `watch` is permitted. Every worker may watch `default`, even if it may not reserve from it.
    #[must_use]
    pub fn may_watch(&self, tube: &TubeName) -> bool {
        permits(&self.workable, tube)
    }

    /// Whether the client may reserve from `default`. Otherwise a `reserve` can make its session ignore that tube.
    #[must_use]
    pub fn may_work_on_default(&self) -> bool {
        self.workable.iter().any(|pattern| pattern.matches("default"))
    }

    /// Whether a peek at this tube is certain to be refused. Its reply, `NOT_FOUND`, does not show that.
    #[must_use]
    pub fn forbids_look(&self, tube: &TubeName) -> bool {
        self.lookable.as_ref().is_some_and(|all| !all.iter().any(|it| it.matches(tube.as_str())))
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, output: &mut BytesMut) {
        let epoch = self.epoch.map_or("-".to_owned(), |epoch| epoch.to_string());
        let [has_room, refuses_puts] = [self.has_room, self.refuses_puts].map(u8::from);
        let mut payload = format!("{} {has_room} {refuses_puts} {epoch}\r\n", self.term);
        if self.accepts_notes {
            payload += "notes\r\n";
        }
        let workable = self.workable.iter().map(|pattern| ("work", pattern));
        let patterns = workable.chain(self.usable.iter().map(|pattern| ("use", pattern)));
        let lines = patterns.map(|(word, pattern)| format!("{word} {}\r\n", pattern.as_str()));
        // These share one line, because a part of them would forbid too much.
        let look = self.lookable.as_ref().map(|all| {
            all.iter().fold("look".to_owned(), |line, it| line + " " + it.as_str()) + "\r\n"
        });
        for line in lines.chain(look) {
            if payload.len() + line.len() <= OFFER_BYTES_MAX {
                payload += &line;
            }
        }
        write!(output, "offer {}\r\n{payload}", payload.len()).expect("the buffer grows");
    }

    /// Reads a payload. Unknown lines, and words at the end of a line, are ignored so that later releases can add some.
    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        let payload = Some(payload).filter(|it| it.len() <= OFFER_BYTES_MAX)?;
        let mut lines = str::from_utf8(payload).ok()?.lines();
        let mut words = lines.next()?.split(' ');
        let term = words.next()?.parse().ok()?;
        let (has_room, refuses_puts) = (words.next()? == "1", words.next()? == "1");
        let epoch = match words.next()? {
            "-" => None,
            epoch => Some(epoch.parse().ok().filter(|it| *it < ANSWERED_OPEN_IN_EPOCH)?),
        };
        let mut offer = Self { term, has_room, refuses_puts, epoch, ..Self::default() };
        for mut words in lines.map(|line| line.split(' ')) {
            let patterns = match words.next()? {
                "use" => &mut offer.usable,
                "work" => &mut offer.workable,
                "notes" => {
                    offer.accepts_notes = true;
                    continue;
                }
                "look" => {
                    offer.lookable = words.map(|word| TubePattern::new(word).ok()).collect();
                    continue;
                }
                _ => continue,
            };
            patterns.push(TubePattern::new(words.next()?).ok()?);
        }
        Some(offer)
    }
}

fn permits(patterns: &[TubePattern], tube: &TubeName) -> bool {
    patterns.iter().any(|pattern| tube.as_str() == "default" || pattern.matches(tube.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trunk::{FrameError, Incoming, MemberFrameDecoder};

    const FRAME: &str = "offer 35\r\n7 1 0 2\r\nwork mail.*\r\nuse reports\r\n";

    fn read(frame: &[u8]) -> Result<Option<Incoming>, FrameError> {
        MemberFrameDecoder::with_views(OFFER_BYTES_MAX).next_incoming(&mut frame.into())
    }

    #[test]
    fn an_offer_is_read_as_it_was_written() {
        let Ok(Some(Incoming::Offer(offer))) = read(FRAME.as_bytes()) else { panic!("no offer") };
        assert_eq!((offer.term, offer.has_room, offer.epoch), (7, true, Some(2)));
        let tubes =
            ["mail.de", "reports", "default"].map(|it| TubeName::new(it.as_bytes()).unwrap());
        assert_eq!(tubes.each_ref().map(|it| offer.may_watch(it)), [true, false, true]);
        assert_eq!(tubes.each_ref().map(|it| offer.may_use(it)), [false, true, true]);
        assert!(!offer.may_work_on_default());
        let mut bytes = BytesMut::new();
        offer.encode(&mut bytes);
        assert_eq!(bytes, FRAME);
    }

    #[test]
    fn patterns_that_do_not_fit_are_left_out() {
        let usable = vec![TubePattern::new(&"x".repeat(200)).unwrap(); 100];
        let mut bytes = BytesMut::new();
        Offer { usable, ..Offer::default() }.encode(&mut bytes);
        let Ok(Some(Incoming::Offer(offer))) = read(&bytes) else { panic!("no offer") };
        assert_eq!((offer.usable.len(), offer.epoch), (19, None));
    }

    #[test]
    fn only_a_complete_list_forbids_a_look() {
        let mail = TubePattern::new("mail.*").unwrap();
        let tubes = ["mail.de", "default"].map(|it| TubeName::new(it.as_bytes()).unwrap());
        for (count, expected) in [
            (None, [false, false]),
            (Some(0), [true, true]),
            (Some(2), [false, true]),
            (Some(OFFER_BYTES_MAX), [false, false]),
        ] {
            let lookable = count.map(|count| vec![mail.clone(); count]);
            let mut bytes = BytesMut::new();
            Offer { lookable, ..Offer::default() }.encode(&mut bytes);
            let Ok(Some(Incoming::Offer(offer))) = read(&bytes) else { panic!("no offer") };
            assert_eq!(tubes.each_ref().map(|it| offer.forbids_look(it)), expected, "{count:?}");
        }
    }

    #[test]
    fn an_offer_that_is_malformed_or_was_not_asked_for_is_an_error() {
        let unasked = MemberFrameDecoder::new(OFFER_BYTES_MAX).next_frame(&mut FRAME.into());
        assert_eq!(unasked, Err(FrameError::UnknownWord));
        let malformed = read(FRAME.replace("mail", "ma?l").as_bytes());
        assert_eq!(malformed, Err(FrameError::Malformed { word: "offer" }));
    }
}
