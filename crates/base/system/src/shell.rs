//! Makes the commands in messages safe to paste into a shell.
//!
//! A member does not know how an operator has reached it, so its messages have no connection options. Pasted as they
//! are, their commands would change the operator's default cluster. The process that shows them adds its own options.

use std::sync::OnceLock;

/// The commands that act on the cluster of their connection options.
const CONNECTING: [&str; 6] =
    ["cluster ", "tube ", "token ", "top", "backup --to", "move --resume"];

/// A command with one of these already names its member, or needs none.
const SELF_CONTAINED: [&str; 4] = [" -b ", " --data-dir ", " --offline", "cluster create"];

/// A command that one of these follows is for another host, or the message says what it has done.
const NOT_FOR_HERE: [&str; 5] =
    [" on a member", " on that member", " on another", " on one of", " has "];

static CONNECTION: OnceLock<Connection> = OnceLock::new();

struct Connection {
    options: String,
    is_remote: bool,
}

/// The text as one word of a POSIX shell.
pub fn word(text: impl ToString) -> String {
    let text = text.to_string();
    let is_plain = |char: char| char.is_alphanumeric() || "/._-+,:=@%".contains(char);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// Sets the quoted options for [`with_connection`]. Only the first call has an effect.
pub fn set_connection(options: String, is_remote: bool) {
    CONNECTION.get_or_init(|| Connection { options, is_remote });
}

/// Adds the connection options of this process to the commands that a message has in backquotes. It is not for JSON,
/// nor for the body of a job.
pub fn with_connection(message: &str) -> String {
    CONNECTION.get().map_or_else(|| message.to_owned(), |it| it.add_to(message))
}

/// Like [`with_connection`], for a message about the server in another data directory.
pub fn with_data_dir(message: &str, dir: &std::path::Path) -> String {
    Connection { options: format!("--data-dir {}", word(dir.display())), is_remote: false }
        .add_to(message)
}

impl Connection {
    fn add_to(&self, message: &str) -> String {
        const START: &str = "`beanpole ";
        let complete = |part: &str| match part.split_once('`') {
            Some((command, rest)) if self.is_missing(command, rest) => {
                format!("{START}{command} {}`{rest}", self.options)
            }
            _ => format!("{START}{part}"),
        };
        let mut parts = message.split(START);
        parts.next().map(str::to_owned).into_iter().chain(parts.map(complete)).collect()
    }

    fn is_missing(&self, command: &str, rest: &str) -> bool {
        let connects = CONNECTING.iter().any(|it| command.starts_with(it));
        let is_complete = command.ends_with(&self.options)
            || SELF_CONTAINED.iter().any(|it| command.contains(it));
        let needs_files = command == "cluster recover";
        let is_for_elsewhere =
            needs_files && self.is_remote || NOT_FOR_HERE.iter().any(|it| rest.starts_with(it));
        connects && !is_complete && !is_for_elsewhere
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_for_this_cluster_get_its_options_and_only_once() {
        let connection = Connection { options: "--profile p".to_owned(), is_remote: true };
        for marked in [
            "see `beanpole top@`, set `tokens`, and run `beanpole cluster rotate@` once",
            "`beanpole cluster invite` on another member, and `beanpole join TOKEN` here",
            "stop it if `beanpole cluster check --agents` on that member succeeds",
            "`beanpole cluster recover`, or `beanpole cluster recovery-key@`",
            "`beanpole move --resume` has ended: `beanpole move --resume move-1@`",
            "`beanpole tube list -b trial`, `beanpole backup check`, and `beanpole top",
        ] {
            let expected = marked.replace('@', " --profile p");
            assert_eq!(connection.add_to(&marked.replace('@', "")), expected);
            assert_eq!(connection.add_to(&expected), expected);
        }
    }
}
