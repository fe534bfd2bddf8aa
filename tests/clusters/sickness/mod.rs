//! Members that are slow, full or half connected for five minutes, with default settings and behind an agent (P19).
//!
//! `BEANPOLE_SECONDS` changes that time. The simulation has the same cases, and many more.

mod full_tests;
mod link_tests;
mod shop;
mod slow_tests;
