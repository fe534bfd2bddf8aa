//! Tests clients that ask too much of a server: whether it keeps to its memory limit, and how eight polite
//! clients are served meanwhile.
//!
//! Each adversary gets a new server in a control group with a memory limit, and a Markdown section. The exit
//! status is 1 if the server exceeds its limit or is killed for that, or if a polite client gets a wrong
//! reply. Missed aims are only reported.

mod attacks;
mod crowd;
mod options;
mod polite;

use std::{
    io::{self, Write},
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::ValueEnum;

use self::{
    attacks::Field,
    options::{Adversary, Options},
    polite::Polite,
};
use crate::common::{
    Fallible,
    launch::{self, Ending},
    machine,
    member::Member,
    section::{Section, mebibytes},
    server::ServerKind,
};

/// How long the polite clients are measured before and after the adversary.
const BEFORE: Duration = Duration::from_secs(3);
const AFTER: Duration = Duration::from_secs(3);

/// Runs the benchmark with the arguments of this process.
pub fn main() -> ExitCode {
    launch::run(show_all)
}

/// Runs all adversaries.
fn show_all(options: &Options, arguments: &[String]) -> Fallible<Ending> {
    crowd::raise_file_limit()?;
    let mut out = io::stdout();
    write!(out, "{}", machine::report_head("adversaries", arguments, &[ServerKind::BeanpoleB]))?;
    let mut all_held = true;
    for &adversary in &options.only {
        let (section, broken) = show(options, adversary)?;
        write!(out, "{section}")?;
        if !broken.is_empty() {
            all_held = false;
            writeln!(out, "\n**Broken**: {}", broken.join("; "))?;
        }
        out.flush()?;
    }
    Ok(Ending::passed_if(all_held))
}

/// Runs one adversary. Returns its figures and the broken promises.
fn show(options: &Options, adversary: Adversary) -> Fallible<(Section, Vec<String>)> {
    let value = adversary.to_possible_value();
    let name = value.map_or_else(String::new, |value| value.get_name().to_owned());
    eprintln!("{name}");
    let (mut section, mut broken) = (Section::new(name.clone()), Vec::new());
    let bounds = options.bounds(adversary);
    section.figure("budget", mebibytes(bounds.memory_bytes));
    let mut member = Member::start(bounds)?;
    let shown = attack(options, adversary, &member, &mut section);
    if let Err(error) = shown.and_then(|()| member.check_runs()) {
        eprintln!("{name}: {error}; {}", member.post_mortem());
        broken.push(error.to_string());
    }
    member.report_memory(&mut section, &mut broken);
    Ok((section, broken))
}

fn attack(
    options: &Options,
    adversary: Adversary,
    member: &Member,
    section: &mut Section,
) -> Fallible<()> {
    let polite = Polite::start(member.address())?;
    thread::sleep(BEFORE);
    polite.report(section, "before", false)?;
    let (address, watch) = (member.address(), member.watch());
    let mut field = Field { options, member, address, watch, polite: &polite, section };
    attacks::run(adversary, &mut field)?;
    thread::sleep(AFTER);
    polite.report(section, "after", false)
}
