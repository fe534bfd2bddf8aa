//! `beanpole import` with logs that Debian's beanstalkd has written.

mod image_tests;
mod import_tests;
mod restricted_tests;
pub(crate) mod scene;
mod wrapper_tests;
