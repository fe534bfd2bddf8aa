//! `beanpole bench` against real servers.

mod fault_tests;
mod running;
mod tube_tests;
