//! Asks a person before a setup command does what is probably a mistake.

use std::io::{IsTerminal, stderr, stdin};

use super::exit::say_now;
use super::values::is_yes;
use beanpole_setup::SetupError;

/// Fails with the advice `instead` unless the answer is yes. Without a terminal, it asks nothing and succeeds.
pub(super) fn confirm_at_terminal(question: &str, instead: &str) -> Result<(), SetupError> {
    let is_interactive = stdin().is_terminal() && stderr().is_terminal();
    if !is_interactive {
        return Ok(());
    }
    say_now(&format!("{question} [y/N]"));
    match is_yes(&mut stdin().lock()) {
        true => Ok(()),
        false => Err(SetupError::Refused(format!("nothing was changed: {instead}"))),
    }
}
