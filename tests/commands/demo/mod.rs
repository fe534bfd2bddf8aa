//! Tests `beanpole demo`.

mod demo_tests;
mod running;
