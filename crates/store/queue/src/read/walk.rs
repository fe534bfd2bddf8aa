//! Scans the jobs that an operator selects, in steps between which clients are served.
//!
//! The scan, or *walk*, visits the tubes in name order, and each tube's jobs in the order in which
//! workers would get them. Reserved jobs come last. It ignores jobs that were put after it started,
//! so that it terminates. Its position can be exported as a text cursor.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use crate::ops::precondition::{CommandStart, Precondition};
use beanpole_protocol::admin::{JobSelection, JobSort, JobState as Selected, PAGE_MAX};
use beanpole_protocol::{InvalidTubePattern, TubeName, TubePattern};

use super::failed::FailedFilter;
use super::listing::LISTED_JOBS_MAX;
use super::search::BodySearch;
use crate::ids::{ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, SessionId, TubeId};
use crate::state::{Job, JobState, Order, Place, Queue, ReadySince, Shelf};

/// A step ends after it has searched this many bytes of bodies. The last body can exceed it.
const SEARCHED_BYTES_MAX: u64 = 256 << 10;

/// A resumable scan over the selected jobs.
#[derive(Debug)]
pub struct JobWalk {
    pattern: TubePattern,
    /// The only tubes that the caller may see. `None` means all.
    permitted: Option<Vec<TubePattern>>,
    /// The selected states. Empty means all.
    states: Vec<Selected>,
    /// The selected ids. Empty means all.
    ids: BTreeSet<JobId>,
    older_than: Duration,
    contains: Option<BodySearch>,
    failed: Option<FailedFilter>,
    /// The greatest job id when the walk started.
    last: JobId,
    /// For a change, when it was described.
    start: Option<CommandStart>,
    at: Position,
    looked_at: u64,
}

/// The position at which a walk resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Position {
    /// After a job in one order of a tube.
    Tube {
        name: TubeName,
        order: Order,
        behind: Place,
    },
    /// After a reserved job of a session.
    Reserved {
        session: SessionId,
        behind: (LogicalTime, JobId),
    },
    /// After one of the selected ids.
    Listed {
        behind: JobId,
    },
    Over,
}

/// The selection or the cursor is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum WalkError {
    #[error(transparent)]
    Pattern(#[from] InvalidTubePattern),
    #[error("invalid cursor `{0}`: expected the `next` value of the previous page")]
    Position(String),
    #[error("too many ids ({0}): the maximum is {PAGE_MAX}")]
    Ids(usize),
}

/// The caller's response to a matching job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Take {
    /// The job is accepted, and the walk continues.
    Taken,
    /// The caller has no capacity for the job. The walk stops, and will resume with it.
    Full,
}

impl JobWalk {
    /// Starts a walk, or resumes one at the cursor `after`, which [`Self::next`] returned.
    ///
    /// # Errors
    ///
    /// If a pattern or the cursor is invalid, or the selection has too many ids.
    pub fn new(
        selection: &JobSelection,
        after: Option<&str>,
        queue: &Queue,
    ) -> Result<Self, WalkError> {
        if selection.ids.len() > PAGE_MAX {
            return Err(WalkError::Ids(selection.ids.len()));
        }
        let all = if selection.tubes.is_empty() { "*" } else { &selection.tubes };
        let mut walk = Self {
            pattern: TubePattern::new(all)?,
            permitted: None,
            states: selection.states.clone(),
            ids: selection.ids.iter().copied().map(JobId).collect(),
            older_than: Duration::from_secs(selection.older_than.unwrap_or(0)),
            contains: BodySearch::of(selection),
            failed: selection.failed.as_ref().map(FailedFilter::new).transpose()?,
            last: JobId(queue.next.job - 1),
            start: None,
            at: Position::Over,
            looked_at: 0,
        };
        match after {
            Some(text) => {
                let (at, last) =
                    position_of(text).ok_or_else(|| WalkError::Position(text.to_owned()))?;
                (walk.at, walk.last) = (at, last);
            }
            None if !walk.ids.is_empty() => walk.at = Position::Listed { behind: JobId(0) },
            None => walk.at = walk.tube_behind(queue, None),
        }
        Ok(walk)
    }

    /// Hides all tubes that match none of `patterns`, also from [`Self::looked_at`] and the cursor.
    pub fn restrict(&mut self, patterns: &[TubePattern], queue: &Queue) {
        self.permitted = Some(patterns.to_vec());
        if let Position::Tube { name, .. } = &self.at
            && !self.may_see(name)
        {
            self.at = self.tube_behind(queue, Some(name));
        }
    }

    /// Skips the jobs that have joined the selection since `start`, unless it names them by their ids.
    pub fn keep_to(&mut self, start: CommandStart) {
        self.start = self.ids.is_empty().then_some(start);
    }

    /// Examines the next jobs, and passes those that match to `take`. Returns false when the walk
    /// is complete, or `take` has stopped it.
    pub fn step(
        &mut self,
        queue: &Queue,
        now: LogicalTime,
        mut take: impl FnMut(JobId, &Job) -> Take,
    ) -> bool {
        let mut searched_bytes = 0;
        let (jobs, are_last) = self.next_jobs(queue);
        for (place @ (_, id), job) in jobs {
            let is_visible = self.may_see(queue.tube_of(&job));
            if is_visible
                && self.selects(queue, now, id, &job, &mut searched_bytes)
                && take(id, &job) == Take::Full
            {
                return false;
            }
            self.looked_at += u64::from(is_visible);
            self.at.advance(place);
            if searched_bytes >= SEARCHED_BYTES_MAX
                || searched_bytes > 0 && queue.is_read_budget_spent()
            {
                return true;
            }
        }
        if are_last {
            self.pass(queue);
        }
        self.at != Position::Over
    }

    /// The part of the selection that can become false for a job. The selection must name its states.
    pub fn precondition(&self, start: CommandStart) -> Precondition {
        let (tubes, states) = (self.pattern.clone(), self.states.clone());
        Precondition { tubes, states, age_min: self.older_than.as_secs(), start }
    }

    /// The number of jobs examined so far.
    pub fn looked_at(&self) -> u64 {
        self.looked_at
    }

    /// The first cursor for a selection by ids, among the jobs that this walk can reach.
    pub fn start_of_ids(&self) -> String {
        format!("id:0:{}", self.last.0)
    }

    /// The cursor from which to resume, or `None` if the walk is complete.
    pub fn next(&self) -> Option<String> {
        let last = self.last.0;
        Some(match &self.at {
            Position::Over => return None,
            Position::Tube { name, order, behind: (key, id) } => {
                format!("{}:{key}:{}:{last}:{name}", state_of(*order).as_str(), id.0)
            }
            Position::Reserved { session, behind: (deadline, id) } => {
                let SessionId { member, incarnation, connection } = session;
                let (member, incarnation, connection) = (member.0, incarnation.0, connection.0);
                format!(
                    "reserved:{member}:{incarnation}:{connection}:{}:{}:{last}",
                    deadline.0, id.0
                )
            }
            Position::Listed { behind } => format!("id:{}:{last}", behind.0),
        })
    }
}

impl JobWalk {
    /// The next jobs, and whether they are the last of the current order, session or list of ids.
    fn next_jobs(&mut self, queue: &Queue) -> (Vec<(Place, Job)>, bool) {
        let jobs = match &self.at {
            Position::Over => Vec::new(),
            Position::Tube { name, order, behind } => {
                let is_selected = |tube: &TubeId| {
                    self.wants(state_of(*order))
                        && self.pattern.matches(name.as_str())
                        && (self.failed.is_none() || queue.may_have_failed_jobs(*tube, *order))
                };
                let tube = queue.tube_ids.get(name).copied().filter(is_selected);
                tube.map_or_else(Vec::new, |tube| {
                    queue.jobs_behind(Shelf { tube, order: *order }, *behind)
                })
            }
            Position::Reserved { session: id, behind } => {
                let Some(session) = queue.sessions.get(id) else { return (Vec::new(), true) };
                let held =
                    session.reserved.range((Excluded(*behind), Unbounded)).take(LISTED_JOBS_MAX);
                held.map(|(deadline, id)| ((deadline.0, *id), queue.job(*id).clone())).collect()
            }
            Position::Listed { behind } => return self.next_listed(queue, *behind),
        };
        let are_last = jobs.len() < LISTED_JOBS_MAX;
        (jobs, are_last)
    }

    /// Like [`Self::next_jobs`] for the selected ids, each of which may need reads of its own.
    fn next_listed(&mut self, queue: &Queue, behind: JobId) -> (Vec<(Place, Job)>, bool) {
        let mut jobs = Vec::new();
        for &id in self.ids.range((Excluded(behind), Unbounded)) {
            jobs.extend(queue.find_job(id).map(|job| ((0, id), job.into_owned())));
            if jobs.is_empty() {
                self.at.advance((0, id));
            }
            if queue.is_read_budget_spent() {
                return (jobs, false);
            }
        }
        (jobs, true)
    }

    /// Advances past the end of the current order, session or list of ids.
    fn pass(&mut self, queue: &Queue) {
        match &self.at {
            Position::Tube { name, order, .. } => {
                let order = match order {
                    Order::Ready => Some(Order::Delayed),
                    Order::Delayed => Some(Order::Buried),
                    Order::Buried => None,
                };
                match order.filter(|_| self.pattern.matches(name.as_str())) {
                    Some(order) => {
                        let (name, behind) = (name.clone(), Place::default());
                        self.at = Position::Tube { name, order, behind };
                    }
                    None => self.at = self.tube_behind(queue, Some(name)),
                }
            }
            Position::Reserved { session, .. } => {
                let next = queue.sessions.range((Excluded(*session), Unbounded)).next();
                self.at = next.map_or(Position::Over, |(id, _)| reserved_by(*id));
            }
            Position::Listed { .. } | Position::Over => self.at = Position::Over,
        }
    }

    /// The start of the next tube. After the last tube, it is the start of the reserved jobs if any
    /// can match.
    fn tube_behind(&self, queue: &Queue, behind: Option<&TubeName>) -> Position {
        let mut tubes = queue.tubes_named(&self.pattern, behind);
        if let Some((name, _)) = tubes.find(|(name, _)| self.may_see(name)) {
            let (name, behind) = (name.clone(), Place::default());
            return Position::Tube { name, order: Order::Ready, behind };
        }
        let tube = self.pattern.name().map(|name| queue.tube_ids.get(&name));
        let reserved = match tube {
            Some(tube) => tube.map_or(0, |tube| queue.tube(*tube).reserved),
            None => queue.job_counts.reserved,
        };
        match self.wants(Selected::Reserved) && self.failed.is_none() && reserved > 0 {
            true => reserved_by(SessionId::default()),
            false => Position::Over,
        }
    }

    fn may_see(&self, tube: &TubeName) -> bool {
        self.permitted.as_ref().is_none_or(|all| all.iter().any(|it| it.matches(tube.as_str())))
    }

    fn wants(&self, state: Selected) -> bool {
        self.states.is_empty() || self.states.contains(&state)
    }

    /// Whether a job has come into its tube since `start`, or into the selected states.
    fn has_joined(&self, job: &Job, start: CommandStart, now: LogicalTime) -> bool {
        // An imported job can have times in the future.
        let is_later = |time: LogicalTime| start.time < time && time <= now;
        let has_new_state = match job.state {
            JobState::Ready { since: Some(ReadySince::Recorded(since)) } => {
                let was_delayed = job.tallies.reserves == 0 && job.tallies.buries == 0;
                is_later(since) && !(was_delayed && self.wants(Selected::Delayed))
            }
            JobState::Ready { .. } | JobState::Reserved { .. } => false,
            JobState::Delayed { until } => {
                is_later(until.before(Duration::from_secs(job.delay.into())))
            }
            JobState::Buried { sequence } => sequence >= start.next_burial,
        };
        // A job that keeps failing is always on its way through a worker, and must not escape from a whole tube's change.
        let is_filtered =
            self.failed.is_some() || self.contains.is_some() || !self.older_than.is_zero();
        let is_whole_tube = !is_filtered
            && [Selected::Ready, Selected::Delayed, Selected::Buried]
                .iter()
                .all(|it| self.wants(*it));
        is_later(job.created) || has_new_state && !is_whole_tube
    }

    fn selects(
        &self,
        queue: &Queue,
        now: LogicalTime,
        id: JobId,
        job: &Job,
        searched_bytes: &mut u64,
    ) -> bool {
        let is_meant = id <= self.last
            && self.wants(job.state_name())
            && self.start.is_none_or(|start| !self.has_joined(job, start, queue.now()))
            && now.since(job.created) >= self.older_than
            && self.pattern.matches(queue.tube_of(job).as_str())
            && self.failed.as_ref().is_none_or(|failed| failed.selects(queue, job));
        let Some(text) = self.contains.as_ref().filter(|_| is_meant) else { return is_meant };
        *searched_bytes += job.body.length() * text.passes();
        queue.inspect_body(&job.body, 0..usize::MAX).is_some_and(|body| text.find(&body).is_some())
    }
}

impl Position {
    /// Advances to a position that [`JobWalk::next_jobs`] has returned.
    fn advance(&mut self, (key, id): Place) {
        match self {
            Self::Tube { behind, .. } => *behind = (key, id),
            Self::Reserved { behind, .. } => *behind = (LogicalTime(key), id),
            Self::Listed { behind } => *behind = id,
            Self::Over => {}
        }
    }
}

impl Job {
    /// The job's state, as admin messages name it.
    pub fn state_name(&self) -> Selected {
        match self.state {
            JobState::Ready { .. } => Selected::Ready,
            JobState::Reserved { .. } => Selected::Reserved,
            JobState::Delayed { .. } => Selected::Delayed,
            JobState::Buried { .. } => Selected::Buried,
        }
    }

    /// The job's sort key, for listings that are not in the order in which workers get jobs.
    pub fn place_by(&self, id: JobId, sort: JobSort) -> Place {
        match sort {
            JobSort::Queue | JobSort::Id => (0, id),
            JobSort::Age => (self.created.0, id),
            JobSort::Priority => (u64::from(self.priority), id),
        }
    }
}

fn reserved_by(session: SessionId) -> Position {
    Position::Reserved { session, behind: Default::default() }
}

fn state_of(order: Order) -> Selected {
    match order {
        Order::Ready => Selected::Ready,
        Order::Delayed => Selected::Delayed,
        Order::Buried => Selected::Buried,
    }
}

/// Parses a cursor from [`JobWalk::next`].
fn position_of(text: &str) -> Option<(Position, JobId)> {
    let n = |number: &str| number.parse::<u64>().ok();
    Some(match text.split(':').collect::<Vec<_>>()[..] {
        ["id", behind, last] => (Position::Listed { behind: JobId(n(behind)?) }, JobId(n(last)?)),
        ["reserved", member, incarnation, connection, deadline, id, last] => {
            let session = SessionId {
                member: MemberId(n(member)?),
                incarnation: Incarnation(n(incarnation)?),
                connection: ConnectionNumber(n(connection)?),
            };
            let behind = (LogicalTime(n(deadline)?), JobId(n(id)?));
            (Position::Reserved { session, behind }, JobId(n(last)?))
        }
        [order, key, id, last, name] => {
            let orders = [Order::Ready, Order::Delayed, Order::Buried];
            let order = orders.into_iter().find(|it| state_of(*it).as_str() == order)?;
            let name = TubeName::new(name.as_bytes()).ok()?;
            let behind = (n(key)?, JobId(n(id)?));
            (Position::Tube { name, order, behind }, JobId(n(last)?))
        }
        _ => return None,
    })
}
