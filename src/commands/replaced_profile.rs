//! Tells of credentials that a pasted join token has replaced.

use super::exit::say_now;
use beanpole_setup::Profile;

/// Warns if the `new` profile has another name or cluster than the `old` one, which the message calls `noun`.
pub(super) fn warn_if_replaced(old: Option<Profile>, new: &Profile, noun: &str, how_to_undo: &str) {
    let Some(old) = old else { return };
    let (name, members) = (old.credentials.name(), old.listed_addresses());
    let shares_a_member = new.listed_addresses().iter().any(|it| members.contains(it));
    if !shares_a_member || name != new.credentials.name() {
        say_now(&format!(
            "warning: this has replaced {noun} as {name} to the cluster at {}. If you still need that, {how_to_undo}",
            members.join(", ")
        ));
    }
}
