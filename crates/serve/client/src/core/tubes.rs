//! A session's tubes as its user was told, from which a proxy predicts the replies to `use`, `watch` and `ignore`.
//!
//! A member can still refuse a change that was answered, if a permission is lost or a limit reached meanwhile. The
//! session's real tubes then *differ* from these. Before each command that depends on them, the missing changes are
//! repeated, and the command fails if they are refused again.

use beanpole_protocol::trunk::Offer;
use beanpole_protocol::{Command, Reply, TubeName};
use bytes::Bytes;

use super::entry::written;
use super::topic::Topic;

/// With more watched tubes, a member confirms no prediction, so the session stops tracking them.
const WATCHED_MAX: usize = 64;

/// The tubes of a session, according to the replies that its user has got.
#[derive(Debug)]
pub(super) struct Tubes {
    used: TubeName,
    /// In the order of `list-tubes-watched`.
    watched: Vec<TubeName>,
    /// The client may work on `default`, so no `reserve` removes it from `watched`.
    keeps_default: bool,
    /// A `reserve` may have removed it. The next count of watched tubes shows whether it has.
    is_default_in_doubt: bool,
    /// The refusal because of which the session uses another tube.
    use_refusal: Option<Bytes>,
    /// No member has been sent the last `use`, so the replies to earlier ones do not end the `use_refusal`.
    is_use_assumed: bool,
    /// The refusal because of which the session watches other tubes.
    watch_refusal: Option<Bytes>,
    /// Tubes that the session could not ignore, because each was its only one. There is one for each refused `watch`.
    unignored: Vec<TubeName>,
}

impl Tubes {
    /// The tubes of a new session.
    pub(super) fn new() -> Self {
        Self {
            used: TubeName::default_tube(),
            watched: vec![TubeName::default_tube()],
            keeps_default: false,
            is_default_in_doubt: false,
            use_refusal: None,
            is_use_assumed: false,
            watch_refusal: None,
            unignored: Vec::new(),
        }
    }

    /// The tubes of a new session that takes the place of this one. They are restored when a command depends on them.
    pub(super) fn renewed(&self) -> Self {
        let mut tubes = Self::new();
        tubes.assume(&Topic::Use(self.used.clone()));
        if self.watched != tubes.watched {
            tubes.unignored = std::mem::replace(&mut tubes.watched, self.watched.clone());
            tubes.watch_refusal = Some(written(&Reply::InternalError));
        }
        tubes
    }

    /// Answers `use` or `list-tube-used` without a member. The `use` is sent before the next command that depends on it.
    pub(super) fn assume(&mut self, topic: &Topic) -> Option<Bytes> {
        match topic {
            Topic::Use(_) => {
                (self.use_refusal, self.is_use_assumed) =
                    (Some(written(&Reply::InternalError)), true)
            }
            Topic::ListUsed => {}
            _ => return None,
        }
        self.apply(topic)
    }

    /// Notes the permissions under which the next command is sent.
    pub(super) fn follow(&mut self, offer: Option<&Offer>) {
        self.keeps_default = offer.is_some_and(Offer::may_work_on_default);
    }

    /// Whether the session's real tubes may be others.
    pub(super) fn differ(&self) -> bool {
        self.use_refusal.is_some() || self.watch_refusal.is_some()
    }

    /// Applies a command and returns its reply, if that is certain and successful.
    pub(super) fn predict(&mut self, topic: &Topic, offer: &Offer) -> Option<Bytes> {
        let is_certain = match topic {
            _ if self.differ() => false,
            Topic::Use(tube) => offer.may_use(tube),
            Topic::ListUsed => true,
            _ if self.is_default_in_doubt => false,
            Topic::Watch(tube) => offer.may_watch(tube) && self.watched.len() < WATCHED_MAX,
            Topic::Ignore(tube) => self.watched != std::slice::from_ref(tube),
            Topic::ListWatched => true,
            _ => false,
        };
        // A client without any permission is refused everything.
        (is_certain && !offer.usable.is_empty()).then(|| self.apply(topic))?
    }

    /// Follows a member's reply to a command that was not predicted, and corrects it if the real tubes differ. Returns
    /// false if the tubes cannot be tracked any more.
    #[must_use]
    pub(super) fn observe(&mut self, topic: &Topic, reply: &mut Bytes) -> bool {
        let is_counted = reply.starts_with(b"WATCHING ") || reply.starts_with(b"NOT_IGNORED");
        match topic {
            Topic::Use(tube) if reply.starts_with(b"USING ") => {
                (self.used, self.use_refusal, self.is_use_assumed) = (tube.clone(), None, false);
            }
            Topic::Watch(_) | Topic::Ignore(_) if is_counted && self.watch_refusal.is_some() => {
                self.note_unignored(topic, reply);
                self.correct(topic, reply);
            }
            Topic::Watch(_) | Topic::Ignore(_) if is_counted => {
                let is_tracked =
                    self.follow_count(topic, reply) && self.watched.len() <= WATCHED_MAX;
                // A refused `use` must not be forgotten.
                return is_tracked || self.differ();
            }
            Topic::ListUsed if self.use_refusal.is_some() => self.correct(topic, reply),
            Topic::ListWatched if self.watch_refusal.is_some() => self.correct(topic, reply),
            Topic::WatchedTubes => {
                let may_lose_default = self.watched.len() > 1 && self.default_place().is_some();
                self.is_default_in_doubt |= may_lose_default && !self.keeps_default;
            }
            _ => {}
        }
        true
    }

    /// Follows the reply to a change that the user was told before, and that `has_succeeded` or not.
    pub(super) fn observe_repeated(&mut self, topic: &Topic, reply: &Bytes, has_succeeded: bool) {
        match topic {
            Topic::Use(tube) if has_succeeded => {
                drop(self.use_refusal.take_if(|_| *tube == self.used && !self.is_use_assumed))
            }
            Topic::Use(_) => self.use_refusal = Some(reply.clone()),
            _ if has_succeeded => {}
            _ => {
                self.note_unignored(topic, reply);
                let is_error = [&b"OUT_OF_MEMORY"[..], b"UNKNOWN_COMMAND"]
                    .iter()
                    .any(|it| reply.starts_with(it));
                let refusal = if is_error { reply.clone() } else { written(&Reply::InternalError) };
                self.watch_refusal.get_or_insert(refusal);
            }
        }
    }

    /// The reply to a command that would act on the wrong tubes.
    pub(super) fn refusal(&self, topic: &Topic) -> Option<&Bytes> {
        match topic {
            Topic::UsedTube => self.use_refusal.as_ref(),
            Topic::WatchedTubes => self.watch_refusal.as_ref(),
            _ => None,
        }
    }

    /// The changes that restore what a command with a [`Self::refusal`] depends on. The tubes count as restored unless
    /// one of these is refused.
    pub(super) fn repair(&mut self, topic: &Topic) -> Vec<Command> {
        if *topic == Topic::UsedTube {
            (self.use_refusal, self.is_use_assumed) = (None, false);
            return vec![Command::Use(self.used.clone())];
        }
        self.watch_refusal = None;
        let surplus = self.unignored.drain(..).filter(|tube| !self.watched.contains(tube));
        self.watched
            .iter()
            .cloned()
            .map(Command::Watch)
            .chain(surplus.map(Command::Ignore))
            .collect()
    }

    /// Applies a change whose reply was a count. Returns false if that does not show which tubes are watched.
    fn follow_count(&mut self, topic: &Topic, reply: &Bytes) -> bool {
        let was_in_doubt = std::mem::take(&mut self.is_default_in_doubt);
        if was_in_doubt && *topic == Topic::Watch(TubeName::default_tube()) {
            // The count is the same either way, but the order is not.
            return false;
        }
        let before = self.watched.clone();
        if self.apply(topic).as_ref() == Some(reply) {
            return true;
        }
        self.watched = before;
        let Some(place) = self.default_place() else { return false };
        self.watched.swap_remove(place);
        self.apply(topic).as_ref() == Some(reply)
    }

    fn correct(&mut self, topic: &Topic, reply: &mut Bytes) {
        *reply = self.apply(topic).expect("the command is about the session's tubes");
    }

    fn note_unignored(&mut self, topic: &Topic, reply: &Bytes) {
        if let Topic::Ignore(tube) = topic
            && !reply.starts_with(b"WATCHING ")
            && !self.unignored.contains(tube)
        {
            self.unignored.push(tube.clone());
        }
    }

    fn default_place(&self) -> Option<usize> {
        self.watched.iter().position(|tube| tube.as_str() == "default")
    }

    /// Carries out a command as the queue does. `None` if it is not about the session's tubes.
    fn apply(&mut self, topic: &Topic) -> Option<Bytes> {
        let reply = match topic {
            Topic::Use(tube) => {
                self.used = tube.clone();
                Reply::Using(tube.clone())
            }
            Topic::Watch(tube) => {
                if !self.watched.contains(tube) {
                    self.watched.push(tube.clone());
                }
                Reply::Watching(self.watched.len() as u64)
            }
            Topic::Ignore(tube) if self.watched == std::slice::from_ref(tube) => Reply::NotIgnored,
            Topic::Ignore(tube) => {
                if let Some(place) = self.watched.iter().position(|watched| watched == tube) {
                    self.watched.swap_remove(place);
                }
                Reply::Watching(self.watched.len() as u64)
            }
            Topic::ListUsed => Reply::Using(self.used.clone()),
            Topic::ListWatched => {
                let lines = self.watched.iter().flat_map(|tube| ["- ", tube.as_str(), "\n"]);
                Reply::Ok(["---\n"].into_iter().chain(lines).collect::<String>().into())
            }
            _ => return None,
        };
        Some(written(&reply))
    }
}
