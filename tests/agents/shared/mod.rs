//! Shared agents: plain addresses on the members' hosts, as a list, behind HAProxy, and under keepalived's floating address.

mod application;
mod balancer_tests;
mod failure_tests;
mod lan;
mod setup_tests;
