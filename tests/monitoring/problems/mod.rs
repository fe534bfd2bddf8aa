//! Whatever needs a person shows in every view, and nothing else does. `README.md` lists the decisions.

mod agent_tests;
mod cause_tests;
mod heartbeat_tests;
mod kind_tests;
mod progress_tests;
mod scene;
mod truth_tests;
