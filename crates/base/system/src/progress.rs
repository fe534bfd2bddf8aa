//! Tells people on stderr how far a long command is.

use std::cell::Cell;
use std::io::{IsTerminal, Write, stderr};
use std::sync::Arc;

use crate::clock::Clock;
use crate::shell::with_connection;

/// Time between two messages on a terminal, and in a file.
const TERMINAL_NANOS: u64 = 1_000_000_000;
const FILE_NANOS: u64 = 10_000_000_000;

/// A message that changes: one line on a terminal, and a line from time to time in a file.
pub struct Progress {
    clock: Arc<dyn Clock>,
    is_terminal: bool,
    /// When the last message was written, by boot time.
    told: Cell<u64>,
    /// A line on the terminal has no end yet.
    is_open: Cell<bool>,
}

impl Progress {
    /// The first message is due one interval from now.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let is_terminal = stderr().is_terminal();
        let told = Cell::new(clock.boot_nanos());
        Self { clock, is_terminal, told, is_open: Cell::default() }
    }

    /// Writes a message, unless the last one is too recent.
    pub fn tell(&self, message: impl FnOnce() -> String) {
        let now = self.clock.boot_nanos();
        let interval = if self.is_terminal { TERMINAL_NANOS } else { FILE_NANOS };
        if now - self.told.get() < interval {
            return;
        }
        self.told.set(now);
        let line = message();
        match self.is_terminal {
            // Spaces cover the end of a longer line before it.
            true => say(&format!("\r{line:<56}")),
            false => say(&format!("{line}\n")),
        }
        self.is_open.set(self.is_terminal);
    }

    /// Other output follows.
    pub fn end(&self) {
        if self.is_open.take() {
            say("\n");
        }
    }
}

/// Writes a part of a line for the person who has started the command. Not through the log, which has whole lines.
/// Nobody may read it.
pub fn say(text: &str) {
    let _ = stderr().write_all(with_connection(text).as_bytes());
}
