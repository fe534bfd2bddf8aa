//! Restarts of a real server: the restored state, refused directories, and the length of the log. Crashes
//! under load are tested in `durability`, and crashes at exact moments in the crates, with a simulated disk.

mod checkpoint_tests;
mod lock_tests;
mod mode_tests;
mod path_tests;
mod reboot_tests;
mod refusal_tests;
mod replay_cost_tests;
mod state_tests;
