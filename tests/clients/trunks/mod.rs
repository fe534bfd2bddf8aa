//! Tests the protocol of trunks. Frames are written here, and not by the client library, so that a bug there
//! cannot hide one of the server.

mod attack_tests;
mod bounds_tests;
mod figures;
mod frames;
mod key_tests;
mod prediction_tests;
mod refusal_tests;
mod session_tests;

use frames::Trunk;
