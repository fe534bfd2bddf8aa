//! Installs a PHP application with the configuration that the manual shows.

use std::fs;
use std::path::Path;
use std::process::Command;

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
        let source = self.source();
        let mut requires = source.lines().filter(|line| line.ends_with("/autoload.php';"));
        let loads = |line: &str| {
            Command::new("php").args(["-r", line]).output().is_ok_and(|it| it.status.success())
        };
        let missing = requires.find(|line| !loads(line));
        missing.inspect(|line| left_out(&format!("{self:?}: php cannot {line}"))).is_none()
    }

    /// Writes the application into `dir`. The agent's port is the only difference from the manual.
    pub(super) fn install(self, dir: &Path, port: u16) {
        let write = |path: &str, text: &str| {
            let path = dir.join(path);
            fs::create_dir_all(path.parent().expect("it is in `dir`")).expect("it is writable");
            fs::write(path, text).expect("it is writable");
        };
        let with_port = |title: &str| {
            assert!(snippet(title).contains("11300"), "{title} must name the port");
            snippet(title).replace("11300", &port.to_string())
        };
        write("app.php", &self.source());
        write(self.console(), "<?php require './app.php';");
        write("workload.php", &read("tests/frameworks/workload.php"));
        for file in ["requested", "sent", "holding", "released", "thrown", "done"] {
            write(file, "");
        }
        match self {
            Self::Laravel => {
                write("bootstrap/cache/.keep", "");
                write("config/app.php", "<?php return [];");
                write(
                    "config/queue.php",
                    &format!("<?php return [{}];", with_port("// config/queue.php")),
                );
                write(
                    "reportable.php",
                    &format!("<?php {}", snippet("// app/Exceptions/Handler.php")),
                );
            }
            Self::Symfony => write(
                "config/packages/messenger.yaml",
                &with_port("# config/packages/messenger.yaml"),
            ),
        }
    }

    /// The script that runs its commands.
    pub(super) fn console(self) -> &'static str {
        match self {
            Self::Laravel => "artisan",
            Self::Symfony => "bin/console",
        }
    }

    /// The shell command of a worker.
    pub(super) fn worker(self) -> String {
        snippet(&format!("# Run a {self:?} worker"))
    }

    fn source(self) -> String {
        match self {
            Self::Laravel => read("tests/frameworks/laravel.php"),
            Self::Symfony => read("tests/frameworks/symfony.php"),
        }
    }
}

/// The manual's code block whose first line starts with `title`, without that line.
pub(super) fn snippet(title: &str) -> String {
    let manual = read("docs/CLIENTS.md");
    let mut blocks = manual.split("```").skip(1).step_by(2);
    let found =
        blocks.find_map(|block| block.split_once('\n')?.1.strip_prefix(title)?.split_once('\n'));
    found.unwrap_or_else(|| panic!("docs/CLIENTS.md has no code block `{title}`")).1.to_owned()
}

/// A file of the repository.
fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect("it exists")
}
