//! Tests the parser of the commands.

use super::*;

/// Parses `beanpole LINE`, which begins with a command.
pub(super) fn read(line: &str) -> Result<Command, clap::Error> {
    Command::read(&words(line)).expect("it is a command").map(|(command, _)| command)
}

/// The usage error that `beanpole LINE` prints.
pub(super) fn refusal(line: &str) -> String {
    error::of_command(&read(line).expect_err(line))
}

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(OsString::from).collect()
}

/// clap checks this only for the commands that a line selects, and only in a debug build.
#[test]
fn constraints_name_existing_flags_and_no_flag_is_declared_twice() {
    Command::tree().debug_assert();
}

#[test]
fn a_command_is_known_by_the_first_word_only() {
    assert!(matches!(read("demo"), Ok(Command::Demo(_))));
    assert!(Command::read(&words("-V")).is_none());
    assert!(Command::read(&words("-V demo")).is_none());
}

#[test]
fn connection_options_and_help_may_stand_before_a_command() {
    for (typed, meant) in [
        ("--json -b dir tube list", "tube list --json -b dir"),
        ("-bdir --server=a tube put t -- -x", "tube put t -bdir --server=a -- -x"),
        ("help tube set", "tube set --help"),
        ("--json help", "help"),
        ("-b top -p 1", "-b top -p 1"),
        ("-b dir demo", "-b dir demo"),
    ] {
        assert_eq!(order::in_order(words(typed), &Command::tree()), words(meant));
    }
}

#[test]
fn the_help_of_the_server_lists_every_documented_command() {
    let help = server::Arguments::usage();
    for command in documented().get_subcommands() {
        assert!(help.contains(&format!("  beanpole {} ", command.get_name())), "{command}");
    }
}

#[test]
fn every_command_has_examples_that_are_valid() {
    let mut open: Vec<_> = Command::tree().get_subcommands().cloned().collect();
    while let Some(command) = open.pop() {
        open.extend(command.get_subcommands().cloned());
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples: Vec<_> =
            help.lines().filter_map(|line| line.strip_prefix("  $ beanpole ")).collect();
        assert!(!examples.is_empty(), "{command}");
        for line in examples.iter().filter_map(|line| line.split(" && ").next()) {
            assert!(read(&line.replace('\'', "")).is_ok(), "{line}: {}", refusal(line));
        }
    }
}

#[test]
fn connection_options_follow_the_own_options_of_a_command() {
    for line in
        ["tube clear", "cluster invite", "token set", "top", "move", "backup", "health", "import"]
    {
        let help = read(&format!("{line} -h")).expect_err("it is the help").to_string();
        let (own, connection) = help.split_once("\nConnection:\n").expect(line);
        assert!(!own.contains("--config <") && connection.contains("--config <"), "{help}");
    }
}

#[test]
fn a_bad_command_says_how_it_is_used() {
    for line in ["cluster", "cluster sing", "cluster remove x", "cluster add", "demo --tune"] {
        let error = refusal(line);
        assert!(error.contains("Usage: beanpole ") || error.contains("--help"), "{error}");
    }
    let error = refusal("cluster status --data-dir a --config b");
    assert!(error.contains("cannot be used with"), "{error}");
}

#[test]
fn an_agent_listens_where_a_server_does() {
    let Ok(Command::Agent(agent)) = read("agent --members a:1,b:2") else { panic!() };
    assert_eq!(agent.members, ["a:1", "b:2"]);
    assert_eq!((agent.listen, agent.lease), (None, None));
    for lease in ["60", "+60", "60s", "1m"] {
        let read = read(&format!("agent --members a:1 --lease {lease}"));
        assert!(matches!(read, Ok(Command::Agent(agent)) if agent.lease == Some(60)), "{lease}");
    }
    for (wrong, words) in [
        ("agent --members a:1 --lease 0", "from 1s to 60s"),
        ("agent --members a:1 --lease 61", "from 1s to 60s"),
        ("agent --members a:1,127.0.0.1:99999", "a number from 0 to 65535"),
        ("agent --members a:1,", "expected HOST:PORT"),
        ("agent --members a", "expected HOST:PORT"),
        ("agent --members a:1 --listen 11300", "expected HOST:PORT"),
    ] {
        let error = refusal(wrong);
        assert!(error.contains(words), "{wrong}: {error}");
    }
}

#[test]
fn an_agent_must_not_be_its_own_member() {
    let Ok(Command::Agent(agent)) = read("agent --members a:1,127.0.0.1:11300") else { panic!() };
    let error = agent.check_listen_address().expect_err("it would connect to itself");
    assert!(error.contains("choose another --listen"), "{error}");
}

#[test]
fn numbers_addresses_and_paths_of_the_commands_are_checked_at_once() {
    for (wrong, words) in [
        ("cluster limits --held 999999999999999999", "1000000000000000"),
        ("cluster add somewhere", "expected HOST:PORT"),
        ("cluster init a:1 b:0", "cannot connect to port 0"),
        ("cluster replace 3 a:65536", "a number from 0 to 65535"),
        ("cluster status -b ~/q", "only a shell expands ~"),
        ("cluster status --config '/etc/q'", "its quotes"),
        ("demo --dir $HOME/q", "only a shell"),
    ] {
        let error = refusal(wrong);
        assert!(error.contains(words), "{wrong}: {error}");
    }
    assert!(read("cluster limits --held 1000000000000000").is_ok());
}

#[test]
fn help_of_a_command_is_no_error() {
    let help = read("cluster --help").expect_err("clap returns it as an error");
    assert!(!help.use_stderr());
    let text = help.to_string();
    assert!(text.contains("transfer") && text.contains("Usage: beanpole cluster"), "{text}");
}
