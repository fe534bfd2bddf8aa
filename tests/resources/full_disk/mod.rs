//! Workers finish all jobs on a disk that another program keeps full, on real file systems.

mod file_system_tests;
mod growth_tests;
mod ledger;
mod outdated_tests;
mod servers;
mod size_tests;
mod socket_tests;
mod table_tests;
mod timer_tests;
mod worker;
