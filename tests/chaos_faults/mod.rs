//! Tests each fault of `beanpole-chaos`: after its installation it must be in effect, and after its healing
//! all members must serve.
//!
//! Cables, disks, control groups and clocks need root, and programs that `probe` checks.

mod disk_tests;
mod member_tests;
mod process_tests;
mod sample_tests;
mod scene;
mod way_tests;
