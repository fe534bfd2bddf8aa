//! The interfaces that programs and scripts use. They must keep working in every release: new entries are
//! added to the tables here, and none is removed.

mod client_tests;
mod command_tests;
mod json_tests;
mod setting_tests;
mod surface;
