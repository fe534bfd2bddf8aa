//! An operator's action changes the jobs that its question described, happens once, and says what happened.

mod bulk_tests;
mod growth_tests;
mod scene;
mod single_tests;
