//! The last actions: who did what from where, and how far it has come.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::member::Trouble;
use super::undo::Moves;
use beanpole_protocol::admin::JobsChanged;
use beanpole_system::clock::Clock;

/// How many actions are remembered.
const ACTIONS_MAX: usize = 100;

/// The most actions under way.
const RUNNING_MAX: usize = 4;

/// What somebody has done.
#[derive(Clone, Debug)]
pub(super) struct Action {
    /// Set by the journal.
    pub(super) number: u64,
    /// When it began, seconds since 1970.
    pub(super) at: u64,
    pub(super) name: String,
    pub(super) from: IpAddr,
    /// For people.
    pub(super) what: String,
    /// How many jobs it has changed, and about how many there were.
    pub(super) jobs: u64,
    pub(super) expected: u64,
    pub(super) progress: Progress,
    pub(super) is_stopping: bool,
    /// A member has failed during a step, so there may be more than `jobs`.
    pub(super) is_lower_bound: bool,
    /// The jobs that it has moved, if it can be undone.
    pub(super) moves: Option<Arc<Moves>>,
    /// The page from which it was begun.
    pub(super) back: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Running,
    Done,
    Stopped,
    Failed(Trouble),
}

/// Too many actions are under way.
#[derive(Debug)]
pub(super) struct TooMany;

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The number before the first action.
    base: u64,
    actions: Mutex<VecDeque<Action>>,
}

impl Journal {
    /// Its numbers begin at the Unix time in milliseconds, so that a page from before a restart names no later action.
    pub(super) fn new(clock: &dyn Clock) -> Self {
        Self { base: clock.wall_nanos() / 1_000_000, actions: Mutex::default() }
    }

    /// Adds an action. Returns its number.
    pub(super) fn begin(&self, action: Action) -> Result<u64, TooMany> {
        let mut actions = self.actions.lock();
        let is_running = |action: &Action| action.progress == Progress::Running;
        if is_running(&action) && actions.iter().filter(|it| is_running(it)).count() >= RUNNING_MAX
        {
            return Err(TooMany);
        }
        if actions.len() == ACTIONS_MAX {
            let oldest = actions.iter().position(|action| !is_running(action));
            oldest.and_then(|at| actions.remove(at));
        }
        let number = actions.back().map_or(self.base, |last| last.number) + 1;
        // Also one that goes on: a crash would leave no word of who began it.
        action.log();
        actions.push_back(Action { number, ..action });
        Ok(number)
    }

    /// Adds jobs that were changed. Returns whether the action goes on.
    pub(super) fn advance(&self, number: u64, changed: &JobsChanged) -> bool {
        let of = |action: &mut Action| {
            action.jobs += changed.jobs;
            action.is_lower_bound |= changed.is_lower_bound;
            !action.is_stopping
        };
        self.with(number, of).unwrap_or(false)
    }

    /// Asks for the end of an action. The step that is under way is still done.
    pub(super) fn stop(&self, number: u64) {
        self.with(number, |action| action.is_stopping = true);
    }

    /// Notes how an action has ended.
    pub(super) fn end(&self, number: u64, progress: Progress, moves: Option<Moves>) {
        self.with(number, |action| {
            (action.progress, action.moves) = (progress, moves.map(Arc::new));
            action.log();
        });
    }

    fn with<T>(&self, number: u64, work: impl FnOnce(&mut Action) -> T) -> Option<T> {
        self.actions.lock().iter_mut().find(|action| action.number == number).map(work)
    }

    pub(super) fn find(&self, number: u64) -> Option<Action> {
        self.with(number, |action| action.clone())
    }

    /// All that are remembered, the newest first.
    pub(super) fn latest(&self) -> Vec<Action> {
        self.actions.lock().iter().rev().cloned().collect()
    }
}

impl Action {
    fn log(&self) {
        let Self { name, from, what, jobs, .. } = self;
        let end = match &self.progress {
            Progress::Running => " (started)",
            Progress::Done => "",
            Progress::Stopped => " (stopped)",
            Progress::Failed(_) => " (failed)",
        };
        tracing::info!(target: "beanpole", ?name, %from, jobs, "console: {what}{end}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn action(progress: Progress) -> Action {
        Action {
            number: 0,
            at: 0,
            name: "ann".to_owned(),
            from: IpAddr::from([127, 0, 0, 1]),
            what: "kick".to_owned(),
            jobs: 0,
            expected: 5,
            progress,
            is_stopping: false,
            is_lower_bound: false,
            moves: None,
            back: String::new(),
        }
    }

    #[test]
    fn actions_under_way_are_few_and_never_forgotten() {
        let journal = Journal::default();
        for number in 1..=RUNNING_MAX as u64 {
            assert_eq!(journal.begin(action(Progress::Running)).expect("there is room"), number);
        }
        assert!(journal.begin(action(Progress::Running)).is_err());
        for _ in 0..2 * ACTIONS_MAX {
            journal.begin(action(Progress::Done)).expect("it does not run");
        }
        assert_eq!(journal.latest().len(), ACTIONS_MAX);
        assert!(journal.advance(1, &JobsChanged { jobs: 7, ..JobsChanged::default() }));
        assert_eq!(journal.find(1).expect("it runs").jobs, 7);
        journal.stop(1);
        assert!(!journal.advance(1, &JobsChanged::default()));
        assert!(journal.begin(action(Progress::Running)).is_err(), "its last step is under way");
        journal.end(1, Progress::Stopped, None);
        assert!(journal.begin(action(Progress::Running)).is_ok());
    }
}
