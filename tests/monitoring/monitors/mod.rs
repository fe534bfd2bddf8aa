//! How operators watch a created cluster: `beanpole monitor`, `beanpole console`, finished jobs and the list of clients.

mod client_tests;
mod console_tests;
mod finished_tests;
mod life_tests;
mod monitor_tests;
mod scene;
