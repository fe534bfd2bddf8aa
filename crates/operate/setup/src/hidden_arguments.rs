//! Takes join tokens and recovery keys out of the process list, which every local user can read.
//!
//! The program executes itself again with a placeholder for each such argument, and has the value in its environment,
//! which only the owner can read. Only the code that expects a secret looks it up. So a secret that was typed in the
//! wrong place reaches no message, no request and no log.

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// With the position of the argument, the name of its variable.
const VARIABLE: &str = "HIDDEN_BEANPOLE_ARGUMENT_";

/// The shortest run of hexadecimal digits that marks a secret. The ids of pods and UUIDs have shorter ones.
const DIGITS_MIN: usize = 16;

/// Executes the program again if an argument has a secret, and otherwise returns. The process id, the streams and
/// inherited sockets stay, so nothing may have been read from them yet.
///
/// # Errors
///
/// The program cannot be executed.
pub fn hide_secret_arguments() -> io::Result<()> {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    let (mut shown, mut variables) = (Vec::<OsString>::new(), Vec::new());
    for (position, argument) in (1_usize..).zip(arguments) {
        let Some((flag, secret)) = argument.to_str().and_then(split_at_secret) else {
            shown.push(argument);
            continue;
        };
        shown.push(format!("{flag}<hidden-{position}>").into());
        variables.push((format!("{VARIABLE}{position}"), secret.to_owned()));
    }
    if variables.is_empty() {
        return Ok(());
    }
    // Without /proc, the name has to do.
    let program = env::current_exe().unwrap_or_else(|_| PathBuf::from(&name));
    Err(Command::new(program).arg0(name).args(shown).envs(variables).exec())
}

/// What was typed, if `argument` is a placeholder.
pub(crate) fn revealed(argument: &str) -> Option<String> {
    let position: usize = argument.strip_prefix("<hidden-")?.strip_suffix('>')?.parse().ok()?;
    env::var(format!("{VARIABLE}{position}")).ok()
}

/// The `--flag=` of an argument, if any, and its value; `None` if that has no secret.
fn split_at_secret(argument: &str) -> Option<(&str, &str)> {
    let equals = argument.find('=').filter(|_| argument.starts_with("--"));
    let (flag, value) = argument.split_at(equals.map_or(0, |at| at + 1));
    value.split("beanpole-").skip(1).any(begins_like_secret).then_some((flag, value))
}

/// The rest may be damaged, because that does not make it public. A path or a host name such as `beanpole-agent-ID` must
/// not match.
fn begins_like_secret(text: &str) -> bool {
    let digits = |part: &str| part.bytes().take_while(u8::is_ascii_hexdigit).count();
    match text.splitn(5, '-').collect::<Vec<_>>()[..] {
        ["recovery", id, key, ..] => digits(id) > 0 && digits(key) >= DIGITS_MIN,
        [_role, ca, _id, secret, ..] => digits(ca) >= DIGITS_MIN && digits(secret) >= DIGITS_MIN,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_told_from_names_that_begin_like_them() {
        let (long, short) = ("0a".repeat(32), "0a".repeat(16));
        let token = format!("beanpole-agent-{long}-0a0a0a0a-{short}@beanpole-0:11390");
        let key = format!("beanpole-recovery-0a0a0a0a-{long}");
        for secret in [&token, &token[..120], &key, &key[..60], &format!("TOKEN='{token}'")] {
            assert_eq!(split_at_secret(secret), Some(("", secret)));
            assert_eq!(split_at_secret(&format!("--join={secret}")), Some(("--join=", secret)));
        }
        for name in [
            "/run/secrets/beanpole-recovery-key",
            "beanpole-recovery-c66558cc.txt",
            "beanpole-agent-7d9f8b6c5-abcde",
            "beanpole-member-123e4567-e89b-12d3-a456-426614174000",
            &format!("/srv/beanpole-member-{long}/data"),
        ] {
            assert_eq!(split_at_secret(name), None);
        }
    }
}
