//! No job is lost and no worker gets stuck. `BEANPOLE_JOBS` sets the number of jobs.

use rustix::process::Signal;

use super::application::Framework;
use super::deployment::{Deployment, WORKERS};
use crate::support::{PATIENCE, number_from_environment};

const JOBS_DEFAULT: usize = 500;

#[derive(Clone, Copy, Debug)]
enum Restart {
    Agent(Signal),
    Leader(Signal),
    Followers(Signal),
}

/// The crash of the agent comes first, because its jobs return only when their leases expire.
/// SIGINT stops it without waiting for the job that a worker holds.
const RESTARTS: [Restart; 5] = [
    Restart::Agent(Signal::KILL),
    Restart::Leader(Signal::KILL),
    Restart::Agent(Signal::INT),
    Restart::Followers(Signal::KILL),
    Restart::Leader(Signal::TERM),
];

#[test]
#[ignore = "release: frameworks"]
fn laravel_processes_every_job_across_restarts() {
    if Framework::Laravel.is_installed() {
        let shown = process_jobs(Framework::Laravel).console("queue:monitor mail.send");
        // Laravel 8 prints a table, and later versions a list.
        let words = Vec::from_iter(shown.split_whitespace().filter(|it| !it.starts_with('.')));
        let is_empty = |size| words.join(" ").contains(size);
        assert!(is_empty("| mail.send | 0 ") || is_empty("mail.send [0] OK"), "{shown}");
    }
}

#[test]
#[ignore = "release: frameworks"]
fn symfony_processes_every_job_across_restarts() {
    if Framework::Symfony.is_installed() {
        process_jobs(Framework::Symfony);
    }
}

fn process_jobs(framework: Framework) -> Deployment {
    let jobs: usize = number_from_environment("BEANPOLE_JOBS").unwrap_or(JOBS_DEFAULT);
    let per_round = jobs.div_ceil(RESTARTS.len());
    let mut app = Deployment::start(framework);
    roll_call(&mut app, "start");
    for (round, restart) in RESTARTS.into_iter().enumerate() {
        let exits = app.worker_exits;
        // One worker is in the middle of a job during the whole restart, and the others are busy.
        let mut names: Vec<_> =
            (0..per_round).map(|at| format!("job-{}", round * per_round + at)).collect();
        names.insert(per_round / 4, format!("hold-{round}"));
        app.dispatch(names);
        app.wait_until("a worker holds a job", |app| holders(app, &round.to_string()) > 0);
        restart.run(&mut app);
        app.record("released", &round.to_string());
        roll_call(&mut app, &format!("after{round}"));
        if !matches!(restart, Restart::Agent(_)) {
            assert_eq!(app.worker_exits, exits, "workers have noticed {restart:?}");
        }
    }
    app.dispatch(["poison-0".to_owned()]);
    // Laravel counts crashes, and gives up before the rule does.
    let dead_letters = u64::from(matches!(framework, Framework::Symfony));
    app.wait_until("the poison job has failed", |app| match framework {
        Framework::Laravel => app.names("failed").contains("poison-0"),
        Framework::Symfony => jobs_in(app, "stats-tube failed") == 1,
    });
    roll_call(&mut app, "end");
    app.wait_until("all other jobs are deleted", |app| jobs_in(app, "stats") == dead_letters);

    let (requested, done) = (app.names("requested"), app.names("done"));
    assert_eq!(requested.difference(&done).collect::<Vec<_>>(), ["poison-0"], "jobs were lost");
    let repeated = app.read("done").lines().count() - done.len();
    // Each restart of the agent can repeat the producer's put, and each worker's job with its child.
    let agent_restarts = RESTARTS.iter().filter(|it| matches!(it, Restart::Agent(_))).count();
    assert!(repeated <= agent_restarts * (1 + 2 * WORKERS), "{repeated} jobs ran twice");
    eprintln!(
        "{framework:?}: {} jobs, {repeated} ran twice, {} worker exits",
        done.len(),
        app.worker_exits
    );
    app
}

impl Restart {
    fn run(self, app: &mut Deployment) {
        let leader = app.cluster.leader();
        let (members, signal) = match self {
            Self::Leader(signal) => (vec![leader], signal),
            Self::Followers(signal) => (vec![(leader + 1) % 3, (leader + 2) % 3], signal),
            Self::Agent(signal) => {
                let refusals =
                    |app: &Deployment| app.read("workers.log").matches("Socket error").count();
                let before = refusals(app);
                app.stop_agent(signal);
                app.wait_until("a worker fails to reconnect", |app| refusals(app) > before);
                return app.start_agent();
            }
        };
        for member in members {
            app.cluster.signal(member, signal);
            app.cluster.wait_for_end(member, 3 * PATIENCE).expect("it exits");
            app.cluster.restart(member);
            app.cluster.wait_in_step();
        }
    }
}

/// Proves that no worker is stuck: all of them must hold a job at the same time.
fn roll_call(app: &mut Deployment, name: &str) {
    app.dispatch((0..WORKERS).map(|at| format!("hold-{name}-{at}")));
    app.wait_until(&format!("every worker has a job ({name})"), |app| {
        holders(app, name) == WORKERS
    });
    app.record("released", name);
}

fn holders(app: &Deployment, name: &str) -> usize {
    app.names("holding").iter().filter(|line| line.starts_with(&format!("{name}-"))).count()
}

/// The number of jobs in all states, according to a `stats` command.
fn jobs_in(app: &Deployment, command: &str) -> u64 {
    let mut client = app.cluster.client(0);
    client.send(format!("{command}\r\n").as_bytes()).expect("it reads");
    let reply = String::from_utf8(client.reply(PATIENCE).expect("a reply")).expect("text");
    let counts =
        reply.lines().filter_map(|line| line.strip_prefix("current-jobs-")?.split_once(": "));
    counts
        .filter(|(state, _)| *state != "urgent")
        .map(|(_, count)| count.parse::<u64>().expect("a number"))
        .sum()
}
