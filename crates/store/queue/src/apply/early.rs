//! Early ops ([`EarlyAction`]), which are answered before they are committed: how a member predicts
//! their replies, and how they are applied.

use beanpole_protocol::{Reply, TubeName};

use crate::ids::SessionId;
use crate::level::Level;
use crate::log::{Action, EarlyAction, Limits, Op, TokenHash};
use crate::state::Queue;
use crate::state::outcome::Outcome;
use crate::state::work::Work;

/// Sessions that watch more tubes get no early replies, because their member would have to copy the list.
const WATCHED_MAX: usize = 64;

/// The free capacity that each limit must have. It covers other members' unapplied early ops.
const HEADROOM: u64 = 8192;

/// The tubes of a session, including changes that are answered and not applied yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionTubes {
    /// The used tube.
    pub used: TubeName,
    /// The watched tubes, in the order of `list-tubes-watched`.
    pub watched: Vec<TubeName>,
}

impl SessionTubes {
    /// Applies a `use`, `watch` or `ignore` to these tubes, as the queue will. Returns the early
    /// form of the action and its reply, or `None` if the action cannot be early.
    pub fn predict(&mut self, action: &Action) -> Option<(EarlyAction, Reply)> {
        let early = match action {
            Action::Use { tube } => {
                self.used = tube.clone();
                return Some((EarlyAction::Use { tube: tube.clone() }, Reply::Using(tube.clone())));
            }
            Action::Watch { tube } if self.watched.len() < WATCHED_MAX => {
                if !self.watched.contains(tube) {
                    self.watched.push(tube.clone());
                }
                EarlyAction::Watch { tube: tube.clone() }
            }
            Action::Ignore { tube } => {
                let early = EarlyAction::Ignore { tube: tube.clone() };
                match self.watched.iter().position(|watched| watched == tube) {
                    Some(_) if self.watched.len() == 1 => return Some((early, Reply::NotIgnored)),
                    Some(place) => drop(self.watched.swap_remove(place)),
                    None => {}
                }
                early
            }
            _ => return None,
        };
        Some((early, Reply::Watching(self.watched.len() as u64)))
    }
}

impl Queue {
    /// True if a member with `unapplied` early ops may send another: the level allows early ops,
    /// and no limit is near.
    pub fn accepts_early_ops(&self, unapplied: u64) -> bool {
        let (used, limits) = (self.limits_used(), self.limits);
        let is_far = |used: u64, limit: u64| used + unapplied + HEADROOM < limit;
        self.level >= Action::Early(EarlyAction::Close).level()
            && is_far(used.tubes, limits.tubes)
            && is_far(used.watches, limits.watches)
            && is_far(used.sessions, limits.sessions)
            && is_far(self.leased_sessions(), limits.sessions / 2)
    }

    /// The tubes of a connection's session. `None` if it watches too many for early replies.
    pub fn session_tubes(&self, connection: SessionId) -> Option<SessionTubes> {
        let session = self.sessions.get(&self.session_of(connection));
        session.is_none_or(|it| it.persisted.watched.len() <= WATCHED_MAX).then(|| SessionTubes {
            used: self.tube_used(connection),
            watched: self.tubes_watched(connection),
        })
    }

    /// True if `action` uses or watches a tube that a client has paused. Such a pause ends when the
    /// tube is dropped, so the action must be committed before its reply: after a failover, another
    /// connection's early `ignore` could overtake it and drop the tube.
    pub fn takes_paused_tube(&self, action: &Action) -> bool {
        let (Action::Use { tube } | Action::Watch { tube }) = action else { return false };
        let tube = self.tube_ids.get(tube).map(|id| self.tube(*id));
        tube.is_some_and(|tube| tube.is_paused() && !tube.persisted.has_operator_pause())
    }

    /// True if the session of a connection has a reserved job.
    pub fn holds_jobs(&self, connection: SessionId) -> bool {
        self.sessions.get(&self.session_of(connection)).is_some_and(|it| !it.reserved.is_empty())
    }

    /// True if there is a leased session with this token.
    pub fn has_leased_session(&self, token: &TokenHash) -> bool {
        self.leases.by_token.contains_key(token)
    }

    /// The number of resumes that have found no session, or `None` if the level is too low.
    ///
    /// A client can send commands right behind the opening of a session. If it then fails over and finds no session,
    /// it repeats them, although the originals may only be delayed. The opening therefore names the epoch that the
    /// client knew, which that failed resume has ended.
    pub fn session_epoch(&self) -> Option<u64> {
        (self.level >= Level::SESSION_EPOCHS).then_some(self.session_epoch)
    }

    /// Applies an early op like its ordinary form. Limits are suspended, because an op that has
    /// been answered cannot be refused.
    pub(super) fn apply_early(
        &mut self,
        connection: SessionId,
        op: &Op,
        early: &EarlyAction,
        work: &mut Work,
    ) {
        let is_fenced =
            matches!(early, EarlyAction::OpenInEpoch { epoch, .. } if *epoch != self.session_epoch);
        // The client was promised a new session, so its commands must not reach an existing one.
        if is_fenced || early.opens().is_some_and(|token| self.has_leased_session(token)) {
            return work.outcomes.push((connection, Outcome::Detached));
        }
        let limits = self.limits;
        self.limits = Limits { tubes: u64::MAX, watches: u64::MAX, sessions: u64::MAX, ..limits };
        self.apply_op(connection, &Op { action: early.into(), ..*op }, work);
        self.limits = limits;
    }
}
