//! Secure clusters made by `cluster create`, `join` and `agent --join`.

mod interruption_tests;
mod life_tests;
mod permission_tests;
mod scene;
mod settings_tests;
mod token_tests;
