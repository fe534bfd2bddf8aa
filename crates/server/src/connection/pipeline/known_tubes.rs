//! The tubes that a session is known to use and to watch. Many clients name them again before each command,
//! and need not wait for the log then.

use beanpole_protocol::{Reply, TubeName};
use beanpole_queue::Action;

/// What the outcomes of a session have told about its tubes.
#[derive(Debug, Default)]
pub(super) struct KnownTubes {
    used: Option<TubeName>,
    /// One that is watched, and the number of all.
    watched: Option<(TubeName, u64)>,
    /// The only op under way, if it is `use` or `watch`.
    asked: Option<Action>,
}

impl KnownTubes {
    /// Those of a new session.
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

    /// An op was accepted. `is_alone` says that no other command is unanswered.
    pub(super) fn accepted(&mut self, action: &Action, is_alone: bool) {
        match action {
            Action::Use { .. } => self.used = None,
            Action::Watch { .. } | Action::Ignore { .. } => self.watched = None,
            _ => return,
        }
        self.asked = is_alone.then(|| action.clone());
    }

    /// An op other than `watch` or `ignore` may change the watched tubes.
    pub(super) fn forget_watched(&mut self) {
        self.watched = None;
        self.asked.take_if(|asked| matches!(asked, Action::Watch { .. }));
    }

    /// The oldest op was answered.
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
