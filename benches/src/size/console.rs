//! Measures the processor time of a command while the overview of the console is open, and that of another build.
//!
//! The servers take turns, so that a ratio compares measurements of the same time.

use std::{fs, path::Path, time::Duration};

use super::{
    busy::{PASSWORD, Reader, middle, window},
    tubes,
};
use crate::common::{
    Fallible,
    section::Section,
    server::{Server, ServerKind},
};

const ROUNDS: usize = 15;
const BROWSER: Reader = Reader { paths: &["/"], interval: Duration::from_secs(5) };

/// Compares this build with itself while the console is open, and with the program `before`.
///
/// # Errors
///
/// A server fails, or a reply is wrong.
pub(crate) fn run(tubes: u32, before: Option<&Path>) -> Fallible<Section> {
    let kind = ServerKind::BeanpoleB;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, PASSWORD)?;
    let password = format!("--console-password={}", file.path().display());
    let mut servers = vec![
        ("this build", Server::start(kind)?, None),
        (
            "console open",
            Server::start_with(kind, &["--metrics", "0", "--console", &password])?,
            Some(BROWSER),
        ),
    ];
    if let Some(path) = before {
        servers.insert(0, ("before", Server::start_program(path, kind, &[])?, None));
    }
    for (_, server, _) in &servers {
        tubes::make(server, tubes)?;
    }
    let mut times = vec![Vec::new(); servers.len()];
    for _ in 0..ROUNDS {
        for ((_, server, reader), times) in servers.iter().zip(&mut times) {
            times.push(window(server, *reader)?.cpu);
        }
    }
    let mut section =
        Section::new(format!("{tubes} tubes: processor time of a command, us; ratio to the first"));
    for ((name, ..), own) in servers.iter().zip(&times) {
        let mut ratios: Vec<_> =
            own.iter().zip(&times[0]).map(|(own, first)| own / first).collect();
        section.figure(name, format!("{}; {}", middle(&mut own.clone()), middle(&mut ratios)));
    }
    Ok(section)
}
