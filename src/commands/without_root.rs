//! Asks a person who has probably forgotten sudo, before a join token is spent or a voter comes to depend on a terminal.

use std::io::{IsTerminal, stderr, stdin};
use std::path::Path;

use super::exit::say_now;
use super::values::is_yes;
use beanpole_setup::{Layout, Profile, Service, SetupError, state_dir};

/// For a new member in the user's home directory. One that is already there has to be started without sudo.
pub(super) fn confirm_member(layout: &Layout, is_foreground: bool) -> Result<(), SetupError> {
    let is_at_home = state_dir("member").as_ref() == Some(&layout.data_dir);
    match is_at_home && !is_foreground && !layout.has_data() {
        true => confirm(Service::MEMBER, &layout.data_dir),
        false => Ok(()),
    }
}

/// For an agent or a monitor that joins with the default directory `dir`, and without `--foreground`.
pub(super) fn confirm_client(service: Service, dir: &Path) -> Result<(), SetupError> {
    if Profile::exists(dir) { Ok(()) } else { confirm(service, dir) }
}

fn confirm(service: Service, dir: &Path) -> Result<(), SetupError> {
    let is_interactive = stdin().is_terminal() && stderr().is_terminal();
    if !is_interactive || !service.needs_root() {
        return Ok(());
    }
    say_now(&format!(
        "The systemd unit is installed, but only root can set it up, so this command should be run with sudo.\n\
         Without sudo, it keeps its files in {}, and what it starts runs only until you press Ctrl-C or log out.\n\
         Continue without sudo? [y/N]",
        dir.display()
    ));
    match is_yes(&mut stdin().lock()) {
        true => Ok(()),
        false => Err(SetupError::Refused(
            "nothing was changed: repeat this command with sudo".to_owned(),
        )),
    }
}
