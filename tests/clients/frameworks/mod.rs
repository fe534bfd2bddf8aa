//! Real Laravel and Symfony applications, configured from the manual, while members and the agent restart,
//! and while their jobs crash.

mod application;
pub(crate) mod deployment;
mod failure_tests;
mod fairness_tests;
mod ordinary_tests;
mod outage_tests;
mod recipe_tests;
mod restart_tests;
mod retry_tests;
mod site;
