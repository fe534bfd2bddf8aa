//! Checks a client's permissions before its command becomes an op or is answered.
//!
//! Most commands can be decided from what the connection knows. The others need the replicated state: the tube of a
//! job, or the tubes that the session uses and watches. Only the session changes its own tubes, so those results can be
//! cached. A job can move at any time, so its op carries the permitted tubes and is checked when it is applied.

use std::fmt;
use std::sync::Arc;

use beanpole_protocol::trunk::Offer;
use beanpole_protocol::{Command, CommandName, MOVER_TUBE, Reply, TUBE_NAME_LENGTH_MAX, TubeName};

use crate::access::{Access, Right};
use crate::context::{LocalCounters, ReadContext};
use beanpole_metrics::Cause;
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{Action, JobCommand, JobId, Queue, SessionScope, TokenHash, Wait};

const ALL: &[Right] = &[Right::Put, Right::Work, Right::Look, Right::Manage];
const PUT: &[Right] = &[Right::Put];
const WORK: &[Right] = &[Right::Work];
/// A worker can reserve any job of its tubes, so it may also read them.
const READ: &[Right] = &[Right::Look, Right::Work];

/// The most bytes of patterns in one op. The memory bounds for queued ops assume one tube name per op.
const SCOPE_BYTES_MAX: usize = TUBE_NAME_LENGTH_MAX;

/// The permissions of a client, and what is known about its session after all accepted commands. The cached flags
/// cannot become stale, because a connection is closed when its client loses a permission.
#[derive(Debug)]
pub(super) struct Authorizer {
    access: Arc<Access>,
    /// It may put into the used tube, whichever of the pending `use` commands succeed.
    may_put: bool,
    /// It may work on all watched tubes.
    may_reserve: bool,
}

/// What a command requires: any one of `rights`, on the tubes that `place` selects.
#[derive(Clone, Debug)]
pub(super) struct Need {
    name: CommandName,
    rights: &'static [Right],
    place: Place,
}

#[derive(Clone, Debug)]
enum Place {
    /// Any tube.
    Any,
    Tube(TubeName),
    /// The tube that the session uses.
    Used,
    /// All tubes that the session watches.
    Watched,
    /// The tube of a job.
    Job(u64),
    /// The tube of a job that the session must hold. Reserving it already required the same permission.
    Reserved(u64),
}

/// The result of authorizing a command without the replicated state.
#[derive(Debug)]
pub(super) enum Decision {
    Allowed,
    Refused(Reply),
    /// It depends on the replicated state.
    Open(Need),
}

impl Need {
    /// The permission table.
    fn of(command: &Command) -> Self {
        let (rights, place) = match command {
            Command::Put { .. } => (PUT, Place::Used),
            // Every connection starts in `default`, and libraries return to it. That grants nothing.
            Command::Use(tube) if is_default(tube) => (ALL, Place::Any),
            Command::Watch(tube) if is_default(tube) => (WORK, Place::Any),
            // Without this marker, `move` and `import` would lose jobs to `coalesce`. Its tube's jobs stay protected.
            Command::Watch(tube) if tube.as_str() == MOVER_TUBE => (ALL, Place::Any),
            // Symfony's workers send `use` before each `delete`.
            Command::Use(tube) => (ALL, Place::Tube(tube.clone())),
            Command::Watch(tube) => (WORK, Place::Tube(tube.clone())),
            Command::Reserve | Command::ReserveWithTimeout(_) => (WORK, Place::Watched),
            // No job has this id. A draining agent sends it to give up the overdue jobs of a worker.
            Command::ReserveJob(0) => (WORK, Place::Reserved(0)),
            Command::ReserveJob(id) | Command::Delete(id) => (WORK, Place::Job(*id)),
            Command::Release { id, .. } | Command::Bury { id, .. } | Command::Touch(id) => {
                (WORK, Place::Reserved(*id))
            }
            Command::Peek(id) | Command::StatsJob(id) => (READ, Place::Job(*id)),
            Command::PeekReady | Command::PeekDelayed | Command::PeekBuried => (READ, Place::Used),
            // It tells `move` whether its source and target are one queue.
            Command::StatsTube(tube) if tube.as_str() == MOVER_TUBE => (ALL, Place::Any),
            Command::StatsTube(tube) => {
                (&[Right::Put, Right::Work, Right::Look][..], Place::Tube(tube.clone()))
            }
            Command::Kick(_) => (&[Right::Manage][..], Place::Used),
            Command::KickJob(id) => (&[Right::Manage][..], Place::Job(*id)),
            Command::PauseTube { tube, .. } => (&[Right::Manage][..], Place::Tube(tube.clone())),
            // Health checks send `stats`, which names no tube and no job.
            Command::Stats
            | Command::Ignore(_)
            | Command::ListTubes
            | Command::ListTubeUsed
            | Command::ListTubesWatched
            | Command::Key(_)
            | Command::Trunk { .. }
            | Command::Quit => (ALL, Place::Any),
        };
        Self { name: command.name(), rights, place }
    }

    /// The reply if the permission is missing. It does not reveal whether the job or tube exists.
    fn refusal(&self) -> Reply {
        match (&self.place, self.name) {
            (Place::Job(_) | Place::Reserved(_), _)
            | (_, CommandName::PeekReady | CommandName::PeekDelayed | CommandName::PeekBuried) => {
                Reply::NotFound
            }
            _ => Reply::UnknownCommand,
        }
    }
}

/// The command, for the log.
impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)?;
        match &self.place {
            Place::Tube(tube) => write!(f, " {tube}"),
            Place::Job(id) | Place::Reserved(id) => write!(f, " {id}"),
            Place::Any | Place::Used | Place::Watched => Ok(()),
        }
    }
}

impl Authorizer {
    pub(super) fn new(access: Arc<Access>) -> Self {
        Self { access, may_put: false, may_reserve: false }
    }

    /// The name of the client.
    pub(super) fn name(&self) -> &str {
        self.access.name()
    }

    /// The client to which an idempotency key belongs. Administrators share the keys of `move` and `import`, so that one
    /// can repeat the command of another.
    pub(super) fn owner_of(&self, key: &str) -> Option<&str> {
        let is_shared =
            key.starts_with(MOVER_TUBE) && self.access.allows_everywhere(&[Right::Manage]);
        (!is_shared).then(|| self.name())
    }

    /// An authorizer with the same permissions, for another session.
    pub(super) fn for_another(&self) -> Self {
        Self::new(Arc::clone(&self.access))
    }

    /// Limits an offer to the tubes that the client may use, work on and look at.
    pub(super) fn restrict_offer(&self, offer: &mut Offer) {
        (offer.usable, offer.workable) = (self.access.patterns(ALL), self.access.patterns(WORK));
        offer.lookable = Some(self.access.patterns(READ));
    }

    /// Records that the session is new, so that a put into `default` needs no read index.
    pub(super) fn begin_session(&mut self) {
        self.may_put = self.access.allows(PUT, &TubeName::default_tube());
    }

    /// Authorizes a command without the replicated state. `used` is the session's current tube, if that is known.
    pub(super) fn authorize(
        &mut self,
        command: &Command,
        used: Option<&TubeName>,
        local: &LocalCounters,
    ) -> Decision {
        let need = Need::of(command);
        if let (Command::Use(_), Some(used)) = (command, used) {
            self.may_put = self.access.allows(PUT, used);
        }
        let is_allowed = match (&need.place, used) {
            _ if need.name == CommandName::Quit => true,
            (Place::Any | Place::Reserved(_), _) => self.access.has(need.rights),
            (Place::Tube(tube), _) | (Place::Used, Some(tube)) => {
                self.access.allows(need.rights, tube)
            }
            (Place::Used, None) if need.name == CommandName::Put && self.may_put => true,
            (Place::Watched, _) if self.may_reserve => true,
            _ if self.access.allows_everywhere(need.rights) => true,
            _ => return Decision::Open(need),
        };
        let tube = used.filter(|_| matches!(need.place, Place::Used));
        match is_allowed {
            true => Decision::Allowed,
            false => Decision::Refused(self.refuse(&need, tube, local)),
        }
    }

    /// Updates the cached flags for the session's next op. Returns true if they show that the op is permitted.
    pub(super) fn follow(&mut self, action: &Action) -> bool {
        match action {
            Action::Put { .. } => return self.may_put,
            Action::Reserve { .. } => return self.may_reserve,
            Action::Use { tube } => self.may_put &= self.access.allows(PUT, tube),
            Action::Watch { tube } => self.may_reserve &= self.access.allows(WORK, tube),
            _ => {}
        }
        false
    }

    /// Adds the permitted tubes to an action on a job. `queue` may be stale, because apply checks again.
    /// Returns `None` if the job is not in a permitted tube there.
    pub(super) fn scoped(&self, need: &Need, action: &Action, queue: &Queue) -> Option<Action> {
        let (command, job) = match *action {
            Action::Delete { job } => (JobCommand::Delete, job),
            Action::ReserveJob { job } => (JobCommand::Reserve, job),
            Action::KickJob { job } => (JobCommand::Kick, job),
            _ => return None,
        };
        let tubes = self.access.scope(need.rights, queue.tube_of_job(job)?, SCOPE_BYTES_MAX)?;
        Some(Action::Scoped { command, job, tubes })
    }

    /// Adds the permitted tubes to a reserve. A watched tube can become a pool at any time, even during the wait.
    pub(super) fn restrict(&self, action: Action) -> Action {
        match action {
            Action::Reserve { wait, half_closed } => self.reserve_within(wait, half_closed, false),
            Action::ReserveIgnoringDefault { wait, half_closed } => {
                self.reserve_within(wait, half_closed, true)
            }
            other => other,
        }
    }

    fn reserve_within(&self, wait: Wait, half_closed: bool, ignores_default: bool) -> Action {
        Action::ReserveWithin {
            wait,
            half_closed,
            ignores_default,
            scope: self.access.work_scope(),
        }
    }

    /// The action that gives the waiting reserve of a resumed session today's permissions.
    pub(super) fn rescope(&self, token: TokenHash) -> Action {
        Action::Rescope { token: Box::new(token), scope: self.access.work_scope() }
    }

    /// Authorizes the session's oldest pending op against the current state, and restricts it to the permitted tubes.
    /// Returns the reply if it is refused. The caller must then [`follow`](Self::follow) all later ops again.
    pub(super) fn authorize_op(
        &mut self,
        need: &Need,
        action: &mut Action,
        queue: &Queue,
        context: &ReadContext<'_>,
    ) -> Option<Reply> {
        self.may_put = self.access.allows(PUT, &context.used(queue));
        let restricted = match *action {
            Action::Reserve { wait, half_closed } => {
                let ignoring = Action::ReserveIgnoringDefault { wait, half_closed };
                let watched = context.watched(queue);
                self.report_forbidden_pool(&watched, queue, context.local);
                self.lacks_only_default(&watched).then_some(ignoring)
            }
            _ => self.scoped(need, action, queue),
        };
        let refusal = match restricted {
            Some(restricted) => {
                *action = restricted;
                None
            }
            None => self.authorize_in(need, queue, context),
        };
        if matches!(need.place, Place::Watched) {
            self.may_reserve = refusal.is_none();
        }
        refusal
    }

    /// Authorizes a read. Returns the reply if it is refused.
    pub(super) fn authorize_read(
        &self,
        command: &Command,
        queue: &Queue,
        context: &ReadContext<'_>,
    ) -> Option<Reply> {
        self.authorize_in(&Need::of(command), queue, context)
    }

    /// Whether the client may resume a session, which may have started with other permissions.
    pub(super) fn may_resume(&self, scope: &SessionScope<'_>, local: &LocalCounters) -> bool {
        let forbidden = scope.needed_tubes().find(|tube| !self.access.allows(WORK, tube));
        let Some(tube) = forbidden.filter(|_| !planted::is(Bug::ResumeUnauthorised)) else {
            return true;
        };
        local.refusals.count(Cause::Permission, None);
        self.access.refuse(&format_args!("resume a session (tube {tube})"));
        false
    }

    /// Whether `list-tubes` may show this tube to the client.
    pub(super) fn sees(&self, tube: &TubeName) -> bool {
        self.access.allows(ALL, tube)
    }

    /// Reports a watched pool none of whose other tubes are permitted. Its worker would only time out.
    fn report_forbidden_pool(&self, watched: &[TubeName], queue: &Queue, local: &LocalCounters) {
        for pool in watched.iter().filter(|tube| queue.pool_of_name(tube) == Some(tube)) {
            let mut feeding = queue.rules().filter(|(_, rules)| rules.pool() == Some(pool));
            if self.access.allows(WORK, pool)
                && !feeding.any(|(pattern, _)| self.access.allows_some(WORK, pattern))
            {
                local.refusals.count(Cause::Permission, Some(CommandName::Reserve));
                self.access.refuse(&format_args!("reserve (all tubes of the pool {pool})"));
            }
        }
    }

    /// Whether `default` is the only forbidden tube of several. pheanstalk 4 keeps watching it after a reconnect.
    fn lacks_only_default(&self, watched: &[TubeName]) -> bool {
        let forbidden = watched.iter().filter(|tube| !self.access.allows(WORK, tube));
        watched.len() > 1 && forbidden.eq([&TubeName::default_tube()])
    }

    /// Authorizes against the state in `queue`. Returns the reply if the command is refused.
    fn authorize_in(&self, need: &Need, queue: &Queue, context: &ReadContext<'_>) -> Option<Reply> {
        let refuse = |tube: Option<&TubeName>| self.refuse(need, tube, context.local);
        let forbids = |tube: &TubeName| !self.access.allows(need.rights, tube);
        let check = |tube: &TubeName| forbids(tube).then(|| refuse(Some(tube)));
        match &need.place {
            Place::Any | Place::Reserved(_) => {
                (!self.access.has(need.rights)).then(|| refuse(None))
            }
            Place::Tube(tube) => forbids(tube).then(|| refuse(None)),
            Place::Used => check(&context.used(queue)),
            Place::Watched => context.watched(queue).iter().find_map(check),
            // An op on an unknown job must not enter the log: a job with that id may be put before it is applied.
            Place::Job(id) => queue.tube_of_job(JobId(*id)).map_or(Some(Reply::NotFound), check),
        }
    }

    /// Counts and logs a refusal. `tube` is the forbidden tube, if the command does not name it.
    fn refuse(&self, need: &Need, tube: Option<&TubeName>, local: &LocalCounters) -> Reply {
        local.refusals.count(Cause::Permission, Some(need.name));
        match tube {
            Some(tube) => self.access.refuse(&format_args!("{need} (tube {tube})")),
            None => self.access.refuse(need),
        }
        need.refusal()
    }
}

fn is_default(tube: &TubeName) -> bool {
    tube.as_str() == "default"
}
