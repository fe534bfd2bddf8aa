//! Keeps a pasted join token from silently replacing the credentials that a host already has.

use std::path::Path;

use super::exit::say_now;
use super::question::confirm_at_terminal;
use beanpole_setup::{JoinToken, Profile, SetupError};

/// What a directory has before a command saves new credentials in it.
pub(super) struct ReplacedProfile<'a> {
    dir: &'a Path,
    /// What the messages call it.
    noun: &'static str,
    old: Option<Profile>,
}

impl<'a> ReplacedProfile<'a> {
    pub(super) fn in_dir(dir: &'a Path, noun: &'static str) -> Self {
        Self { dir, noun, old: Profile::open(dir.to_owned()).ok() }
    }

    /// Asks a person before `token` is spent, because only an administrator can give the old access back.
    pub(super) fn confirm(&self, token: &JoinToken, instead: &str) -> Result<(), SetupError> {
        match self.old.as_ref().filter(|_| !Profile::has_used(self.dir, token)) {
            Some(old) => confirm_at_terminal(
                &format!("This replaces {}. Continue?", self.described(old)),
                instead,
            ),
            None => Ok(()),
        }
    }

    /// Says so if the `new` profile has another name or cluster.
    pub(super) fn warn(&self, new: &Profile, how_to_undo: &str) {
        let Some(old) = &self.old else { return };
        let shares_a_member =
            new.listed_addresses().iter().any(|it| old.listed_addresses().contains(it));
        if !shares_a_member || old.credentials.name() != new.credentials.name() {
            say_now(&format!(
                "warning: this has replaced {}. If you still need that, {how_to_undo}",
                self.described(old)
            ));
        }
    }

    fn described(&self, old: &Profile) -> String {
        let members = old.listed_addresses().join(", ");
        format!("{} as {} to the cluster at {members}", self.noun, old.credentials.name())
    }
}
