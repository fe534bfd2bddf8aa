//! Real Laravel and Symfony applications, configured from docs/CLIENTS.md, while members and the agent restart.

mod application;
mod deployment;
mod restart_tests;
