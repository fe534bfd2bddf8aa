//! Makes the commands in messages safe to paste into a shell.
//!
//! A member does not know how an operator has reached it, so its messages have no connection options. Pasted as they
//! are, their commands would change the operator's default cluster. The process that shows them adds its own options.
//!
//! Messages travel as plain text, so the way in which a command is written says what it is for:
//!
//! | Written as | Meaning | Gets the options |
//! |---|---|---|
//! | `` `beanpole cluster rotate` `` | Run it here, for this cluster | If it accepts them |
//! | `"beanpole cluster rotate"` | Run it on another host | No |
//! | `` `cluster rotate` `` | The message only mentions it | No |

use std::sync::OnceLock;

/// A global, because errors, progress, tables and the console's pages all need it, and the command line fixes it.
static CONNECTION: OnceLock<Connection> = OnceLock::new();

/// How a pasted command reaches a cluster.
pub struct Connection {
    /// The options, quoted for a shell.
    pub options: String,
    /// Whether the command with these words, after the name of the program, needs the options.
    pub is_needed_by: fn(&[&str]) -> bool,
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

/// Sets the connection for [`with_connection`]. Only the first call has an effect.
pub fn set_connection(connection: Connection) {
    CONNECTION.get_or_init(|| connection);
}

/// Adds the connection options of this process to the commands of a message. It is not for JSON, nor for the body of
/// a job.
pub fn with_connection(message: &str) -> String {
    CONNECTION.get().map_or_else(|| message.to_owned(), |it| it.add_to(message))
}

impl Connection {
    /// Completes the commands that `message` has for this cluster.
    pub fn add_to(&self, message: &str) -> String {
        const START: &str = "`beanpole ";
        let complete = |part: &str| match part.split_once('`') {
            Some((command, rest)) if (self.is_needed_by)(&Vec::from_iter(command.split(' '))) => {
                format!("{START}{command} {}`{rest}", self.options)
            }
            _ => format!("{START}{part}"),
        };
        let mut parts = message.split(START);
        parts.next().map(str::to_owned).into_iter().chain(parts.map(complete)).collect()
    }
}
