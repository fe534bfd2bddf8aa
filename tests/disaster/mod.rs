//! A cluster from `cluster create` is restored or recovered, and its agents and operators follow.

mod profile_tests;
mod recover_tests;
mod restore_tests;
mod rotation_tests;
mod scene;
