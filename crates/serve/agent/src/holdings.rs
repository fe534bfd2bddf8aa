//! Decides whether a drain waits for a connection that holds jobs. It has no I/O; times are boot times.
//!
//! A worker that has not asked for another job is running its last one, even beyond the TTR. One that is back in `reserve`
//! may have left its job for a retry, as Yii does, or be collecting a batch, or be running its jobs in other threads. So the
//! drain first *prompts* it by ending its reserve, upon which a batch is processed. If it only asks again, it has given up its
//! jobs, unless it has worked on several at a time before.

use std::time::Duration;

use beanpole_protocol::Command;

/// How long a worker may only ask for jobs before it is prompted.
const PROMPT_AFTER: Duration = Duration::from_secs(3);

/// How long it may do so after the prompt.
const GIVE_UP_AFTER: Duration = Duration::from_secs(2);

/// A worker that does not ask again within this time may have begun its batch after all.
const POLL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// What a connection does with the jobs that its session holds.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    /// The last job that it got, until it finishes that or asks for another.
    current: Option<u64>,
    /// It has touched or finished a job after asking for another, or touched one of several.
    works_on_several: bool,
    /// Its last reservation or touch.
    renewed_at: Duration,
    activity: Activity,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Activity {
    #[default]
    Working,
    OnlyAskingSince(Duration),
    PromptedAt(Duration),
    GivenUp,
    /// Its reserve has ended, and it counts as working again unless it asks by then.
    GivenUpUntil(Duration),
}

/// What a drain does with the reserve of a connection that holds jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Prompt,
    DecideAgainIn(Duration),
    /// Like `Withhold`, at the moment at which the drain stops waiting for its jobs.
    GiveUp,
    Withhold,
}

/// What a reply to `stats-job` says about a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Held,
    /// It is in the last second of its TTR, or overdue.
    Due,
    Lost,
}

impl Holdings {
    /// Follows a command that has arrived. `held` returns the session's jobs.
    pub(super) fn note_command(&mut self, command: &Command, held: impl FnOnce() -> Vec<u64>) {
        match command {
            Command::Reserve | Command::ReserveWithTimeout(_) | Command::ReserveJob(_) => {
                self.current = None;
            }
            Command::Delete(id)
            | Command::Release { id, .. }
            | Command::Bury { id, .. }
            | Command::Touch(id) => {
                let is_touch = matches!(command, Command::Touch(_));
                self.works_on_several |= match self.current == Some(*id) {
                    true => is_touch && held().len() > 1,
                    false => held().contains(id),
                };
                self.current.take_if(|job| *job == *id && !is_touch);
                self.activity = Activity::Working;
            }
            Command::Put { .. } => self.activity = Activity::Working,
            _ => {}
        }
    }

    pub(super) fn note_reserved(&mut self, job: u64, now: Duration) {
        (self.current, self.renewed_at, self.activity) = (Some(job), now, Activity::Working);
    }

    pub(super) fn note_touched(&mut self, now: Duration) {
        self.renewed_at = now;
    }

    /// Follows a connection that holds jobs, and whose reserve a drain withholds at this moment.
    pub(super) fn follow_wait(&mut self, now: Duration) -> Step {
        self.current = None;
        match self.activity {
            Activity::Working => {
                self.activity = Activity::OnlyAskingSince(now);
                Step::DecideAgainIn(PROMPT_AFTER)
            }
            Activity::OnlyAskingSince(since) if now < since + PROMPT_AFTER => {
                Step::DecideAgainIn((since + PROMPT_AFTER).saturating_sub(now))
            }
            Activity::OnlyAskingSince(_) => {
                self.activity = Activity::PromptedAt(now);
                Step::Prompt
            }
            Activity::PromptedAt(_) if self.works_on_several => Step::Withhold,
            Activity::PromptedAt(at) if now < at + GIVE_UP_AFTER => {
                Step::DecideAgainIn((at + GIVE_UP_AFTER).saturating_sub(now))
            }
            Activity::PromptedAt(_) => {
                self.activity = Activity::GivenUp;
                Step::GiveUp
            }
            Activity::GivenUp | Activity::GivenUpUntil(_) => {
                self.activity = Activity::GivenUp;
                Step::Withhold
            }
        }
    }

    /// Follows the reply to a reserve that has brought no job.
    pub(super) fn note_wait_ended(&mut self, now: Duration) {
        if self.activity == Activity::GivenUp {
            self.activity = Activity::GivenUpUntil(now + POLL_PAUSE_MAX);
        }
    }

    pub(super) fn has_given_up(&self, now: Duration) -> bool {
        self.activity == Activity::GivenUp || self.given_up_until().is_some_and(|end| now < end)
    }

    /// When [`Self::has_given_up`] ends by itself.
    pub(super) fn given_up_until(&self) -> Option<Duration> {
        if let Activity::GivenUpUntil(end) = self.activity { Some(end) } else { None }
    }

    /// Whether a drain waits only for those of its jobs that are still reserved.
    pub(super) fn needs_checks(&self) -> bool {
        self.current.is_none()
    }

    /// Reads the reply to `stats-job` for one of its jobs.
    pub(super) fn standing(&self, stats: &str, now: Duration) -> Standing {
        let number =
            |key: &str| stats.lines().find_map(|it| it.strip_prefix(key)?.parse::<u64>().ok());
        let has_other_state = stats.starts_with("OK ") && !stats.contains("\nstate: reserved\n");
        // The reply does not name the holder. The age alone proves nothing, because a TTR stands still during an outage.
        let is_past_ttr = number("ttr: ") <= Some(now.saturating_sub(self.renewed_at).as_secs());
        let is_taken_over = is_past_ttr && number("reserves: ") > Some(1);
        match number("time-left: ") {
            _ if has_other_state || stats.starts_with("NOT_FOUND") => Standing::Lost,
            Some(0) => Standing::Due,
            _ if is_taken_over => Standing::Lost,
            _ => Standing::Held,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a connection's events: `ask`, `put`, `got:JOB`, `touch:JOB`, `delete:JOB`, and `wait:SECOND` for a withheld
    /// reserve. Returns a character for each wait: `P` for a prompt, `G` if the jobs are given up, and otherwise a dot.
    fn play(events: &str) -> String {
        let (mut holdings, mut held, mut waits) = (Holdings::default(), Vec::new(), String::new());
        for event in events.split_whitespace() {
            let (word, number) = event.split_once(':').unwrap_or((event, "0"));
            let number: u64 = number.parse().unwrap();
            let command = match word {
                "touch" => Command::Touch(number),
                "delete" => Command::Delete(number),
                "put" => Command::Put { priority: 0, delay: 0, ttr: 1, body: "x".into() },
                _ => Command::Reserve,
            };
            holdings.note_command(&command, || held.clone());
            match word {
                "got" => {
                    held.push(number);
                    holdings.note_reserved(number, Duration::ZERO);
                }
                "delete" => held.retain(|it| *it != number),
                "wait" => waits.push(match holdings.follow_wait(Duration::from_secs(number)) {
                    Step::Prompt => 'P',
                    _ if holdings.has_given_up(Duration::from_secs(number)) => 'G',
                    _ => '.',
                }),
                _ => {}
            }
        }
        waits
    }

    #[test]
    fn only_a_worker_that_has_never_worked_on_several_jobs_gives_them_up_by_asking() {
        for (past, works_on_several) in [
            ("", false),
            ("got:1 touch:1 put delete:1", false),
            ("got:1 got:2 delete:2", false),
            ("got:1 got:2 ask got:1 delete:1", false),
            ("got:1 ask delete:5", false),
            ("got:1 got:2 delete:1", true),
            ("got:1 got:2 delete:2 delete:1", true),
            ("got:1 ask delete:1", true),
            ("got:1 ask touch:1", true),
            ("got:1 got:2 touch:2", true),
        ] {
            let waits = play(&format!("{past} got:9 wait:0 wait:2 wait:3 wait:4 wait:5 wait:99"));
            assert_eq!(waits, if works_on_several { "..P..." } else { "..P.GG" }, "{past}");
        }
    }

    #[test]
    fn a_prompt_comes_first_and_any_work_starts_the_wait_again() {
        for (events, waits) in [
            ("wait:0 wait:60 wait:61 wait:62", ".P.G"),
            ("wait:0 wait:3 put wait:5 wait:8 wait:10", ".P.PG"),
            ("wait:0 wait:3 wait:5 touch:1 wait:6 wait:9 wait:99", ".PG.P."),
            ("wait:0 wait:3 wait:5 got:2 wait:6", ".PG."),
        ] {
            assert_eq!(play(&format!("got:1 {events}")), waits, "{events}");
        }
    }

    #[test]
    fn a_worker_that_stops_asking_counts_as_working_again() {
        let (mut holdings, at) = (Holdings::default(), Duration::from_secs);
        for second in [0, 3, 5] {
            holdings.follow_wait(at(second));
        }
        holdings.note_wait_ended(at(10));
        assert!(holdings.has_given_up(at(10)) && !holdings.has_given_up(at(11)));
        holdings.follow_wait(at(13));
        assert!(holdings.has_given_up(at(99)));
    }

    #[test]
    fn a_worker_that_runs_its_job_is_not_checked() {
        let mut holdings = Holdings::default();
        holdings.note_command(&Command::Reserve, Vec::new);
        assert!(holdings.needs_checks());
        holdings.note_reserved(1, Duration::ZERO);
        holdings.note_command(&Command::Touch(1), Vec::new);
        assert!(!holdings.needs_checks());
        holdings.note_command(&Command::Delete(1), Vec::new);
        assert!(holdings.needs_checks());
    }

    #[test]
    fn statistics_show_whether_a_job_is_still_held() {
        let mut holdings = Holdings::default();
        holdings.note_touched(Duration::from_secs(100));
        for (state, left, reserves, age, expected) in [
            ("reserved", 5, 1, 5, Standing::Held),
            ("reserved", 5, 2, 9, Standing::Held),
            ("reserved", 5, 1, 60, Standing::Held),
            ("reserved", 5, 2, 10, Standing::Lost),
            ("reserved", 0, 1, 9, Standing::Due),
            ("reserved", 0, 2, 60, Standing::Due),
            ("ready", 0, 1, 5, Standing::Lost),
            ("delayed", 5, 1, 5, Standing::Lost),
            ("buried", 0, 1, 5, Standing::Lost),
        ] {
            let stats = format!(
                "OK 1\r\nstate: {state}\nttr: 10\ntime-left: {left}\nreserves: {reserves}\n"
            );
            assert_eq!(
                holdings.standing(&stats, Duration::from_secs(100 + age)),
                expected,
                "{stats}"
            );
        }
        assert_eq!(holdings.standing("NOT_FOUND\r\n", Duration::MAX), Standing::Lost);
        assert_eq!(holdings.standing("OUT_OF_MEMORY\r\n", Duration::MAX), Standing::Held);
    }
}
