//! Secure clusters made by `cluster create`, `join` and `agent --join`.

mod fleet_tests;
mod guidance_tests;
mod interruption_tests;
mod life_tests;
mod permission_tests;
mod read_only_tests;
mod revocation_tests;
mod rotation_tests;
mod scene;
mod secret_tests;
mod settings_tests;
mod start_tests;
mod token_tests;
mod walk_tests;
