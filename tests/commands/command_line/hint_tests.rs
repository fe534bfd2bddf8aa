//! A message says what a command really covers, and names the next step.

use std::fs;

use crate::support::Machine;

#[track_caller]
fn expect_words(host: &Machine, line: &str, words: &str) {
    let ended = host.run(line);
    assert!(ended.stdout.contains(words) || ended.stderr.contains(words), "{line}: {ended:?}");
}

#[test]
fn a_change_of_jobs_is_counted_by_state() {
    let (host, _server) = Machine::created("");
    for line in ["put mail x", "bury mail -y", "put mail x --delay 30d", "put mail x --delay 30d"] {
        host.output(&format!("tube {line}"));
    }
    for verb in ["kick --state delayed,buried", "clear", "move --to other", "copy --to other"] {
        for flag in ["", "--dry-run", "--contains x"] {
            expect_words(
                &host,
                &format!("tube {verb} mail {flag}"),
                "(2 delayed, 1 buried; --state",
            );
        }
    }
    expect_words(&host, "tube bury mail", "(2 delayed; --state");
    assert_eq!(host.output("tube kick mail --dry-run"), "1 job of mail would be kicked\n");
    expect_words(&host, "tube kick mail --dry-run", "--state delayed kicks them");
    for kicked in ["jobs kicked: 1\n", "jobs kicked: 0\n"] {
        assert_eq!(host.output("tube kick mail --yes"), kicked);
    }
}

#[test]
fn a_pause_of_a_pattern_says_that_it_covers_new_tubes() {
    let (host, _server) = Machine::created("");
    for pattern in ["*", "high*"] {
        expect_words(&host, &format!("tube pause {pattern}"), "and so is each new tube");
    }
    assert_eq!(
        host.output("tube resume *"),
        "1 paused tube was resumed, and new tubes that match * are not paused\n"
    );
    assert_eq!(host.output("tube pause default"), "1 tube is paused until resumed\n");
    expect_words(&host, "tube pause def* --for 1h", "Longer pauses that this has shortened: 1");
}

#[test]
fn a_job_id_in_the_place_of_a_tube_leads_to_the_flag() {
    let (host, _server) = Machine::created("");
    host.output("tube put mail x");
    host.output("tube put 7 x");
    expect_words(&host, "tube delete mail", "`beanpole tube clear` deletes");
    expect_words(&host, "tube delete 1", "`beanpole tube clear --id 1`");
    expect_words(&host, "tube clear 1 -y", "pass --id 1");
    assert_eq!(host.output("tube clear --id 1 -y"), "jobs deleted: 1\n");
    let ended = host.run("tube clear 7 -y");
    let target = format!("target: the server in {}\n", host.data().display());
    assert_eq!((&*ended.stdout, ended.stderr), ("jobs deleted: 1\n", target));
}

#[test]
fn a_console_that_cannot_start_names_the_next_step() {
    let host = Machine::new();
    for words in ["\"beanpole cluster invite --admin NAME\"", "-b DIR"] {
        expect_words(&host, "console", words);
    }
    expect_words(&host, "--console --check-config", "--metrics 11380, or set metrics = \"11380\"");
    host.output("--console --check-config --metrics 11380");
    fs::write(host.path("file"), "metrics = \"11380\"").unwrap();
    host.output("--console --check-config --config file");
}

#[test]
fn a_pasted_character_is_named_in_a_declaration_and_in_a_configuration() {
    let host = Machine::new();
    for (text, words) in [
        ("a =\u{A0}1", "column 4 has a non-breaking space"),
        ("\n\u{A0}port = 1", "column 1 has a non-breaking space"),
        ("a\u{200B} = 1", "column 2 has an invisible character"),
        ("a = “b”", "column 5 has a typographic quote"),
    ] {
        fs::write(host.path("file"), text).unwrap();
        expect_words(&host, "--config file --check-config", words);
        expect_words(&host, "member --declaration file --check-config", words);
    }
}
