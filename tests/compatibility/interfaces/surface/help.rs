//! Finds the commands and their flags in the help.

use super::{Surface, run};

/// The commands that the help does not list.
const HIDDEN_COMMANDS: [&str; 2] = ["adopt", "pages"];

/// Flags that a release listed in its help, and that are still accepted.
const HIDDEN_FLAGS: [&str; 1] = ["tube set --inherit"];

/// A line `COMMAND WORD` for each flag, alias and variable. The server's own flags are those of `beanpole`.
pub(super) fn describe() -> Surface {
    let mut surface = Surface::new();
    // Like beanstalkd's, it goes to stderr.
    let help = run("-h").stderr;
    describe_flags("beanpole", &help, &mut surface);
    let listed =
        help.lines().filter_map(|line| line.strip_prefix("  beanpole ")?.split(' ').next());
    listed.chain(HIDDEN_COMMANDS).for_each(|command| describe_command(command, &mut surface));
    let is_accepted = |line: &&str| run(&format!("{line} -h")).code == Some(0);
    surface.extend(HIDDEN_FLAGS.into_iter().filter(is_accepted).map(str::to_owned));
    surface
}

fn describe_command(command: &str, surface: &mut Surface) {
    let help = run(&format!("{command} -h")).stdout;
    assert!(help.contains(&format!("Usage: beanpole {command}")), "{command}: {help}");
    describe_flags(command, &help, surface);
    let subcommands = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for subcommand in subcommands.map_while(|line| line.split_whitespace().next()) {
        describe_command(&format!("{command} {subcommand}"), surface);
    }
}

fn describe_flags(command: &str, help: &str, surface: &mut Surface) {
    for line in help.lines().map(str::trim_start) {
        let flags = line.split("  ").next().filter(|_| line.starts_with('-'));
        let aliases = line.split_once("[alias").map(|(_, aliases)| aliases);
        let words = flags.into_iter().chain(aliases).flat_map(|it| it.split([' ', ',', '.', ']']));
        let flags = words.filter(|word| word.starts_with('-'));
        surface.extend(flags.map(|flag| format!("{command} {flag}")));
    }
    let words = help.split(|it: char| !it.is_ascii_uppercase() && it != '_');
    let variables =
        words.filter(|it| it.strip_prefix("BEANPOLE_").is_some_and(|it| !it.is_empty()));
    surface.extend(variables.map(|variable| format!("{command} {variable}")));
}
