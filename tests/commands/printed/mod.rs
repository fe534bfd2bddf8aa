//! Pastes the commands of messages into a shell. Each must remove its cause, and change nothing else.
//!
//! `commands.txt` lists all that change something. `src/commands/printed_tests.rs` compares it with the sources.

mod backup_tests;
mod created_tests;
mod manual_tests;
mod recovery_tests;
mod terminal;
