//! Commands against a secure cluster: on a member without options, and from an operator's host.

mod backup_tests;
mod client_port_tests;
mod frozen_tests;
mod problem_tests;
mod scene;
