//! Installs a PHP application with the configuration that the manual shows.

use std::fs;
use std::path::Path;

use beanpole_testbed::manual::{repository_file, snippet, snippet_with_port};
use beanpole_testbed::php;

use crate::support::left_out;

/// A framework under test.
#[derive(Clone, Copy, Debug)]
pub(super) enum Framework {
    Laravel,
    Symfony,
}

impl Framework {
    /// Whether its Debian packages are installed. If not, reports that the test is skipped.
    pub(super) fn is_installed(self) -> bool {
        let missing = php::missing_library(&self.source());
        missing.inspect(|why| left_out(&format!("{self:?}: {why}"))).is_none()
    }

    /// Writes the application into `dir`. The agent's port is the only difference from the manual.
    pub(super) fn install(self, dir: &Path, port: u16) {
        let write = |path: &str, text: &str| php::write(dir, path, text);
        write("workload.php", &repository_file("tests/clients/frameworks/workload.php"));
        for file in ["requested", "sent", "holding", "released", "thrown", "done"] {
            write(file, "");
        }
        match self {
            Self::Laravel => php::install_laravel(dir, port),
            Self::Symfony => {
                write("app.php", &self.source());
                write(self.console(), "<?php require './app.php';");
                write(
                    "config/packages/messenger.yaml",
                    &snippet_with_port("# config/packages/messenger.yaml", port),
                );
                let factory = "src/Messenger/PatientTransportFactory.php";
                write(factory, &format!("<?php {}", snippet(&format!("// {factory}"))));
            }
        }
    }

    /// Configures the application in `dir` for another tube than `default`.
    pub(super) fn set_tube(self, dir: &Path, tube: &str) {
        let (file, setting) = match self {
            Self::Laravel => ("config/queue.php", "'BEANSTALKD_QUEUE', 'default'"),
            Self::Symfony => ("config/packages/messenger.yaml", "tube_name: default"),
        };
        let text = fs::read_to_string(dir.join(file)).expect("it is installed");
        assert!(text.contains(setting), "{text}");
        php::write(dir, file, &text.replace(setting, &setting.replace("default", tube)));
    }

    /// The script that runs its commands.
    pub(super) fn console(self) -> &'static str {
        match self {
            Self::Laravel => "artisan",
            Self::Symfony => "bin/console",
        }
    }

    /// The manual's command for the tube rules.
    pub(super) fn rules(self) -> String {
        snippet(&format!("# Set the tube rules for {self:?}"))
    }

    /// The shell command of a worker.
    pub(super) fn worker(self) -> String {
        snippet(&format!("# Run a {self:?} worker"))
    }

    fn source(self) -> String {
        match self {
            Self::Laravel => php::laravel_source(),
            Self::Symfony => repository_file("tests/clients/frameworks/symfony.php"),
        }
    }
}
