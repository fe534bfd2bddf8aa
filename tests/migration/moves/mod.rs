//! `move` and `import --to` into a cluster that stages their jobs.

mod crowd_tests;
mod doubt_tests;
mod follow_tests;
mod import_tests;
mod interruption_tests;
mod kept_tests;
mod move_tests;
mod scene;
mod trap;
mod tubes_tests;
