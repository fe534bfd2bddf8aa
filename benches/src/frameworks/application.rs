//! Installs an application of `tests/clients/frameworks`, and runs its commands.

use std::{
    fs::{self, File},
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use beanpole_testbed::Process;
use clap::ValueEnum;

use crate::common::Fallible;

/// The tube of all jobs. A Laravel worker polls two empty tubes before it.
pub(super) const TUBE: &str = "mail.low";

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Framework {
    Laravel,
    Symfony,
}

/// An application in its directory. It reports through files with one job name per line.
pub(super) struct Application {
    framework: Framework,
    dir: PathBuf,
}

impl Framework {
    /// Whether PHP finds the libraries of its application.
    pub(super) fn is_installed(self) -> bool {
        let loads = |line| beanpole_testbed::run(Command::new("php").args(["-r", line])).is_ok();
        let source = fs::read_to_string(self.source()).unwrap_or_default();
        source.lines().filter(|line| line.ends_with("/autoload.php';")).all(loads)
    }

    fn source(self) -> PathBuf {
        test_file(match self {
            Self::Laravel => "laravel.php",
            Self::Symfony => "symfony.php",
        })
    }

    /// The paths and contents of its configuration files.
    fn configuration(self, queue: SocketAddr) -> Vec<(&'static str, String)> {
        let (host, port) = (queue.ip(), queue.port());
        let laravel = format!(
            "<?php return ['default' => 'beanstalkd', 'connections' => ['beanstalkd' => [
                'driver' => 'beanstalkd', 'host' => '{host}', 'port' => {port},
                'queue' => '{TUBE}', 'retry_after' => 90, 'block_for' => 0]]];"
        );
        let symfony = format!(
            r"framework: {{ messenger: {{
                transports: {{ async: 'beanstalkd://{queue}?tube_name={TUBE}&timeout=5&ttr=90' }},
                routing: {{ 'App\Message\SendMail': async }} }} }}"
        );
        match self {
            Self::Laravel => vec![
                ("bootstrap/cache/.keep", String::new()),
                ("config/app.php", "<?php return [];".to_owned()),
                ("config/queue.php", laravel),
                ("reportable.php", "<?php".to_owned()),
            ],
            Self::Symfony => vec![("config/packages/messenger.yaml", symfony)],
        }
    }

    fn worker_arguments(self) -> &'static str {
        match self {
            Self::Laravel => {
                "queue:work --queue=mail.high,mail.mid,mail.low --tries=5 --sleep=0.05"
            }
            Self::Symfony => "messenger:consume async --sleep=0",
        }
    }
}

impl Application {
    /// Creates `dir`, with an application that uses the beanstalkd protocol at `queue`.
    pub(super) fn install(framework: Framework, dir: PathBuf, queue: SocketAddr) -> Fallible<Self> {
        let reports = ["requested", "sent", "holding", "released", "done"];
        let reports = reports.map(|file| (file, String::new()));
        for (path, text) in framework.configuration(queue).into_iter().chain(reports) {
            let path = dir.join(path);
            fs::create_dir_all(path.parent().expect("it is in `dir`"))?;
            fs::write(path, text)?;
        }
        fs::copy(framework.source(), dir.join("app.php"))?;
        fs::copy(test_file("workload.php"), dir.join("workload.php"))?;
        Ok(Self { framework, dir })
    }

    /// Dispatches jobs with these names through the framework.
    pub(super) fn dispatch(&self, names: impl IntoIterator<Item = String>) -> Fallible<()> {
        names.into_iter().try_for_each(|name| self.record("requested", &name))?;
        Ok(beanpole_testbed::run(&mut self.console("produce"))?)
    }

    pub(super) fn start_worker(&self) -> Fallible<Process> {
        let mut command = self.console(self.framework.worker_arguments());
        Ok(Process::logging(&mut command, self.append_to("workers.log")?)?)
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.join(file)).unwrap_or_default()
    }

    pub(super) fn record(&self, file: &str, line: &str) -> Fallible<()> {
        Ok(self.append_to(file)?.write_all(format!("{line}\n").as_bytes())?)
    }

    fn console(&self, arguments: &str) -> Command {
        let mut command = Command::new("php");
        command.arg("app.php").args(arguments.split(' ')).current_dir(&self.dir);
        command
    }

    fn append_to(&self, file: &str) -> Fallible<File> {
        Ok(File::options().create(true).append(true).open(self.dir.join(file))?)
    }
}

fn test_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/clients/frameworks").join(name)
}
