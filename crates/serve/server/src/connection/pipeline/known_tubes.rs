//! Caches the tubes that a session uses and watches. Many clients repeat `use` or `watch` before each command, and the
//! cache answers that without the log.

use beanpole_protocol::{Reply, TubeName};
use beanpole_queue::Action;

/// What earlier replies have shown about a session's tubes.
#[derive(Debug, Default)]
pub(super) struct KnownTubes {
    used: Option<TubeName>,
    /// The most recently watched tube, and the number of all watched tubes.
    watched: Option<(TubeName, u64)>,
    /// The only op in flight, if it is `use` or `watch`.
    asked: Option<Action>,
}

impl KnownTubes {
    /// The tubes of a new session.
    pub(super) fn of_new_session() -> Self {
        let default = TubeName::default_tube();
        Self { used: Some(default.clone()), watched: Some((default, 1)), asked: None }
    }

    /// The tube that the session uses, if it is known.
    pub(super) fn used(&self) -> Option<&TubeName> {
        self.used.as_ref()
    }

    /// The reply to `action` if it changes nothing.
    pub(super) fn repeated(&self, action: &Action) -> Option<Reply> {
        match (action, &self.used, &self.watched) {
            (Action::Use { tube }, Some(used), _) if tube == used => {
                Some(Reply::Using(tube.clone()))
            }
            (Action::Watch { tube }, _, Some((watched, count))) if tube == watched => {
                Some(Reply::Watching(*count))
            }
            _ => None,
        }
    }

    /// Invalidates what an accepted op may change. `is_alone` means that no other command is pending.
    pub(super) fn accepted(&mut self, action: &Action, is_alone: bool) {
        match action {
            Action::Use { .. } => self.used = None,
            Action::Watch { .. } | Action::Ignore { .. } => self.watched = None,
            _ => return,
        }
        self.asked = is_alone.then(|| action.clone());
    }

    /// Invalidates the watched tubes, for an op other than `watch` or `ignore` that may change them.
    pub(super) fn forget_watched(&mut self) {
        self.watched = None;
        self.asked.take_if(|asked| matches!(asked, Action::Watch { .. }));
    }

    /// Updates the cache from the reply to the oldest op.
    pub(super) fn answered(&mut self, reply: &Reply) {
        match (self.asked.take(), reply) {
            (Some(Action::Use { tube }), Reply::Using(_)) => self.used = Some(tube),
            (Some(Action::Watch { tube }), Reply::Watching(count)) => {
                self.watched = Some((tube, *count));
            }
            _ => {}
        }
    }

    /// The memory of the names, bytes.
    pub(super) fn bytes(&self) -> usize {
        let watched = self.watched.as_ref().map(|(tube, _)| tube);
        [self.used.as_ref(), watched].into_iter().flatten().map(|tube| tube.as_str().len()).sum()
    }
}
