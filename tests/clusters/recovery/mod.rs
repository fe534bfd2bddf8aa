//! A cluster from `cluster create` is restored or recovered, and its agents and operators follow.

mod advice_tests;
mod mistake_tests;
mod profile_tests;
mod recover_tests;
mod restore_tests;
mod revocation_tests;
mod rotation_tests;
mod scene;
