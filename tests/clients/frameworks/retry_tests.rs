//! Jobs crash their workers, back off, and are retried with one click in the console.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::application::Framework;
use super::deployment::{shell, succeed};
use crate::monitoring::console::{Person, flags, start};
use crate::support::{Process, Server, ServerOptions, now, tube_command};

const JOBS: [&str; 2] = ["broken-1", "broken-2"];

/// The rule `backoff`. Both delays are longer than the restart of a worker.
const BACKOFF_SECONDS: [u64; 2] = [3, 5];

const STEP_LIMIT: Duration = Duration::from_secs(120);

/// An application with one supervised worker.
struct Application {
    framework: Framework,
    dir: PathBuf,
    worker: Option<Process>,
}

impl Application {
    /// Installs it for its own tube, and dispatches its jobs.
    fn start(framework: Framework, scratch: &Path, server: &Server, tube: &str) -> Self {
        let dir = scratch.join(tube);
        framework.install(&dir, server.port().expect("it listens on TCP"));
        framework.set_tube(&dir, tube);
        fs::write(dir.join("requested"), JOBS.join("\n")).expect("it is writable");
        succeed(&mut shell(&dir, &format!("php {} produce", framework.console())));
        Self { framework, dir, worker: None }
    }

    fn supervise(&mut self) {
        if self.worker.as_mut().is_none_or(|worker| worker.ended().is_some()) {
            // With `max_failures=3`, the rule gives up first, and a job that kept its attempts would not run again.
            let line = self.framework.worker();
            assert!(matches!(self.framework, Framework::Symfony) || line.contains("--tries=3"));
            let log = File::create(self.dir.join("worker.log")).expect("it is writable");
            self.worker =
                Some(Process::logging(&mut shell(&self.dir, &line), log).expect("it starts"));
        }
    }

    fn lines(&self, file: &str) -> Vec<String> {
        let text = fs::read_to_string(self.dir.join(file)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn assert_backed_off(&self, job: &str) {
        let lines = self.lines("crashed");
        let nanos = lines.iter().filter_map(|line| line.strip_prefix(job)?.trim().parse().ok());
        let times: Vec<_> = nanos.map(Duration::from_nanos).collect();
        assert_eq!(times.len(), 3, "{lines:?}");
        for (pair, seconds) in times.windows(2).zip(BACKOFF_SECONDS) {
            assert!(pair[1] - pair[0] >= Duration::from_secs(seconds), "{job}: {times:?}");
        }
    }
}

/// Keeps the workers running until a `stats` command has all of these lines.
fn work_until(apps: &mut [Application], server: &mut Server, command: &str, lines: &[&str]) {
    let (mut client, deadline) = (server.connect(), now() + STEP_LIMIT);
    loop {
        apps.iter_mut().for_each(Application::supervise);
        let stats = client.ask(command).expect("a reply");
        if lines.iter().all(|line| stats.contains(&format!("\n{line}\n"))) {
            return;
        }
        let logs: Vec<_> = apps.iter().map(|app| app.lines("worker.log")).collect();
        assert!(now() < deadline, "{stats}\n{logs:#?}");
        thread::sleep(Duration::from_millis(100));
    }
}

#[test]
#[ignore = "release: frameworks"]
fn crashed_jobs_of_laravel_and_symfony_run_once_after_one_click() {
    if !Framework::Laravel.is_installed() || !Framework::Symfony.is_installed() {
        return;
    }
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (dir, data) = (scratch.path(), scratch.path().join("data"));
    let options =
        ServerOptions { flags: flags(dir), data: Some(data.clone()), ..Default::default() };
    let (mut server, port) = start(options);
    let backoff = format!("backoff={},{}", BACKOFF_SECONDS[0], BACKOFF_SECONDS[1]);
    succeed(&mut tube_command(
        &data,
        &["set", "*", "max_failures=3", "dead_letter=failed", &backoff],
    ));
    let schedule = ["set", "report", "schedule=30 3 29 2 *", "schedule_zone=Europe/Berlin"];
    succeed(&mut tube_command(&data, &schedule));
    let mut apps = [(Framework::Laravel, "mail.send"), (Framework::Symfony, "video.encode")]
        .map(|(framework, tube)| Application::start(framework, dir, &server, tube));
    work_until(&mut apps, &mut server, "stats-tube failed", &["current-jobs-ready: 4"]);

    let Some(mut person) = Person::start("retry", port) else { return };
    person.wait_for("fix the cause");
    for app in &apps {
        assert!(app.lines("done").is_empty());
        fs::write(app.dir.join("fixed"), "").expect("it is writable");
    }
    person.go_on();
    person.finish();
    work_until(&mut apps, &mut server, "stats", &["cmd-delete: 4", "current-jobs-ready: 0"]);
    // Each worker watches only the tube of its application.
    for app in &apps {
        assert_eq!(app.lines("done"), JOBS, "{:?}", app.framework);
        JOBS.iter().for_each(|job| app.assert_backed_off(job));
    }
}
