//! Commands that change no job are answered without a commit: what that saves, and what still holds.

mod cost_tests;
mod habits;
mod safety_tests;
