//! Installs PHP applications, with the libraries of Debian's packages.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::manual::{repository_file, snippet, snippet_with_port};
use super::run;

/// The source of a minimal Laravel application.
pub fn laravel_source() -> String {
    repository_file("tests/clients/frameworks/laravel.php")
}

/// Why PHP cannot load the libraries of this source. `None` if it can.
pub fn missing_library(source: &str) -> Option<String> {
    let mut requires = source.lines().filter(|line| line.ends_with("/autoload.php';"));
    let missing = requires.find(|line| run(Command::new("php").args(["-r", line])).is_err());
    missing.map(|line| format!("php cannot {line}"))
}

/// Writes the Laravel application into `dir`, with the configuration of the manual for an agent at `port`. The caller
/// adds `workload.php`, with the functions `produce` and `perform`.
pub fn install_laravel(dir: &Path, port: u16) {
    let queue = snippet_with_port("// config/queue.php", port);
    write(dir, "app.php", &laravel_source());
    write(dir, "artisan", "<?php require './app.php';");
    write(dir, "bootstrap/cache/.keep", "");
    write(dir, "config/app.php", "<?php return [];");
    write(dir, "config/queue.php", &format!("<?php return [{queue}];"));
    let provider = snippet("// app/Providers/AppServiceProvider.php");
    let (current, older) =
        (snippet("// Outwait the agent"), snippet("// Refresh the watched tubes"));
    let is_current = r"class_exists(Pheanstalk\Values\Timeout::class)";
    let boot = format!("<?php {provider} if ({is_current}) {{ {current} }} else {{ {older} }}");
    write(dir, "reportable.php", &boot);
}

/// Writes a file of the application in `dir`.
///
/// # Panics
///
/// It cannot be written.
pub fn write(dir: &Path, path: &str, text: &str) {
    let path = dir.join(path);
    fs::create_dir_all(path.parent().expect("it is in `dir`")).expect("it is writable");
    fs::write(path, text).expect("it is writable");
}
