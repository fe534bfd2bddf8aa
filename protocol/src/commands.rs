//! The commands, each in one row: its arguments, how it begins on the wire, and what a server has to know
//! of it. How its arguments are read is in `command_line`, since each has quirks of beanstalkd.

use std::fmt;

use bytes::{Bytes, BytesMut};

use crate::line::CRLF;
use crate::number::push_number;
use crate::put_key::PutKey;
use crate::tube_name::TubeName;

/// The longest timeout of a `reserve-with-timeout`, seconds: beanstalkd keeps it in a C `int`.
pub const RESERVE_TIMEOUT_MAX: u32 = i32::MAX.unsigned_abs();

/// What has to be known of a command before it is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// It changes nothing, so that it may be carried out any number of times.
    pub is_read: bool,
    /// Its reply is a list of tubes, and as long as there are tubes.
    pub is_list: bool,
    /// It may have to wait, and all commands behind it with it.
    pub may_wait: bool,
    /// Its reply may have a body, of a job or of YAML.
    pub has_body: bool,
}

/// Makes [`Command`], [`CommandName`] and their methods from one row for each command:
///
/// `Name(argument: Type) = "how a line begins", rules that are true;`
macro_rules! commands {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident
        $(($argument:ident: $type:ty))?
        $({ $($(#[doc = $field_doc:literal])+ $field:ident: $field_type:ty,)+ })?
        = $prefix:literal $(, $rule:ident)*;
    )+) => {
        /// A command of the protocol with its arguments. Durations are whole seconds.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {$(
            $(#[doc = $doc])+
            $name $(($type))? $({ $($(#[doc = $field_doc])+ $field: $field_type,)+ })?,
        )+}

        /// Which command it is, without its arguments.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum CommandName {$(
            $(#[doc = $doc])+
            $name,
        )+}

        impl Command {
            /// Which command it is.
            #[must_use]
            pub fn name(&self) -> CommandName {
                match self {
                    $(Self::$name { .. } => CommandName::$name,)+
                }
            }

            fn push_arguments(&self, output: &mut BytesMut) {
                match self {$(
                    Self::$name $(($argument))? $({ $($field),+ })? => {
                        $($argument.push(output);)?
                        $($($field.push(output);)+)?
                    }
                )+}
            }
        }

        impl CommandName {
            /// Every command, in the order of the variants.
            pub const ALL: [Self; [$(Self::$name),+].len()] = [$(Self::$name),+];

            /// The word on the wire.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => const { $prefix.trim_ascii_end() },)+
                }
            }

            /// What has to be known of it.
            #[must_use]
            pub fn rules(self) -> Rules {
                const NONE: Rules =
                    Rules { is_read: false, is_list: false, may_wait: false, has_body: false };
                match self {
                    $(Self::$name => Rules { $($rule: true,)* ..NONE },)+
                }
            }

            /// Finds the command that a line begins with. Returns what follows, too.
            pub(crate) fn find(line: &[u8]) -> Option<(Self, &[u8])> {
                // Constant prefixes become comparisons of whole words, which are faster than a search.
                $(if let Some(arguments) = line.strip_prefix($prefix.as_bytes()) {
                    return Some((Self::$name, arguments));
                })+
                None
            }
        }
    };
}

// The first prefix that fits decides: one that begins like another stands before it.
commands! {
    /// `put`. The time to run is as typed: 0 is raised to 1 by the queue.
    Put {
        /// 0 is the most urgent.
        priority: u32,
        /// Seconds before the job becomes ready.
        delay: u32,
        /// Seconds a worker may hold the job.
        ttr: u32,
        /// The body without its CR LF.
        body: Bytes,
    } = "put ";
    /// `reserve-with-timeout`, at most [`RESERVE_TIMEOUT_MAX`] seconds.
    ReserveWithTimeout(timeout: u32) = "reserve-with-timeout ", may_wait, has_body;
    /// `reserve-job`.
    ReserveJob(id: u64) = "reserve-job ", has_body;
    /// `reserve`.
    Reserve = "reserve", may_wait, has_body;
    /// `delete`.
    Delete(id: u64) = "delete ";
    /// `release`.
    Release {
        /// The job.
        id: u64,
        /// Its new priority.
        priority: u32,
        /// Seconds before it becomes ready.
        delay: u32,
    } = "release ";
    /// `bury`.
    Bury {
        /// The job.
        id: u64,
        /// Its new priority.
        priority: u32,
    } = "bury ";
    /// `touch`.
    Touch(id: u64) = "touch ";
    /// `use`.
    Use(tube: TubeName) = "use ";
    /// `watch`.
    Watch(tube: TubeName) = "watch ";
    /// `ignore`.
    Ignore(tube: TubeName) = "ignore ";
    /// `peek`.
    Peek(id: u64) = "peek ", is_read, has_body;
    /// `peek-ready`.
    PeekReady = "peek-ready", is_read, has_body;
    /// `peek-delayed`.
    PeekDelayed = "peek-delayed", is_read, has_body;
    /// `peek-buried`.
    PeekBuried = "peek-buried", is_read, has_body;
    /// `kick`, with the bound as beanstalkd's `strtoul` reads it, cut to 32 bits.
    Kick(bound: u32) = "kick ", may_wait;
    /// `kick-job`.
    KickJob(id: u64) = "kick-job ";
    /// `pause-tube`.
    PauseTube {
        /// The tube.
        tube: TubeName,
        /// Seconds; 0 ends a pause.
        delay: u32,
    } = "pause-tube";
    /// `stats-job`.
    StatsJob(id: u64) = "stats-job ", is_read, has_body;
    /// `stats-tube`.
    StatsTube(tube: TubeName) = "stats-tube ", is_read, has_body;
    /// `stats`.
    Stats = "stats", is_read, has_body;
    /// `list-tubes-watched`.
    ListTubesWatched = "list-tubes-watched", is_read, is_list, has_body;
    /// `list-tube-used`.
    ListTubeUsed = "list-tube-used", is_read, has_body;
    /// `list-tubes`.
    ListTubes = "list-tubes", is_read, is_list, has_body;
    /// `key`: the next put of the connection has this key, so that a second one makes no second job. An
    /// extension: beanstalkd does not know the word, which tells a client that it must not put again.
    Key(key: PutKey) = "key ";
    /// `trunk`, of beanpole alone: from here on the connection carries [frames](crate::trunk).
    Trunk {
        /// Which frames the client can read and write.
        version: u32,
    } = "trunk ";
    /// `quit`.
    Quit = "quit";
}

impl Command {
    /// Whether it changes nothing, so that it may be carried out any number of times.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.name().rules().is_read
    }

    /// Appends the command to `output` as a client sends it, a body with it.
    ///
    /// Values are written as they are, also those that a server refuses (a `reserve-with-timeout`
    /// above [`RESERVE_TIMEOUT_MAX`], a body above the server's limit).
    pub fn encode(&self, output: &mut BytesMut) {
        output.extend_from_slice(self.name().as_str().as_bytes());
        self.push_arguments(output);
        output.extend_from_slice(CRLF);
    }
}

impl fmt::Display for CommandName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An argument, which a client writes behind a space.
trait Argument {
    fn push(&self, output: &mut BytesMut);
}

impl Argument for u32 {
    fn push(&self, output: &mut BytesMut) {
        u64::from(*self).push(output);
    }
}

impl Argument for u64 {
    fn push(&self, output: &mut BytesMut) {
        push_number(output, *self);
    }
}

impl Argument for TubeName {
    fn push(&self, output: &mut BytesMut) {
        output.extend_from_slice(b" ");
        output.extend_from_slice(self.as_str().as_bytes());
    }
}

impl Argument for PutKey {
    fn push(&self, output: &mut BytesMut) {
        output.extend_from_slice(b" ");
        output.extend_from_slice(self.as_str().as_bytes());
    }
}

/// A body: its length ends the line, and the body follows.
impl Argument for Bytes {
    fn push(&self, output: &mut BytesMut) {
        (self.len() as u64).push(output);
        output.extend_from_slice(CRLF);
        output.extend_from_slice(self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_hides_another_in_the_search() {
        for name in CommandName::ALL {
            let line = format!("{name} ");
            assert_eq!(CommandName::find(line.as_bytes()).map(|found| found.0), Some(name));
        }
    }
}
