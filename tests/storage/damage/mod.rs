//! Members whose files are damaged come back without a command, and without a supervisor.

mod bit_tests;
mod body_tests;
mod limit_tests;
mod mirror_tests;
mod repair_tests;
mod scene;
mod start_tests;
