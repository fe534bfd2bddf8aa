//! `beanpole monitor` and `beanpole console`, on hosts that are not members of a created cluster.

mod console_tests;
mod life_tests;
mod monitor_tests;
mod scene;
