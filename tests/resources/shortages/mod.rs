//! Servers without free disk space, file descriptors, memory or threads.

mod cold_disk_tests;
mod descriptor_tests;
mod disk;
mod disk_tests;
mod failing_disk_tests;
mod limit_tests;
mod memory_group_tests;
mod memory_tests;
mod process;
