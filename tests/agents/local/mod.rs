//! Tests of the agent: client libraries with one address, while members fail and return.

mod cut_off_tests;
mod drain_tests;
mod failing_tests;
mod host;
mod hung_disk_tests;
mod leaving_tests;
mod moving_tests;
mod permission_tests;
mod pipeline_tests;
mod quiet_tests;
mod report_tests;
mod serving_tests;
mod setting_tests;
