//! Arbitrary bytes never pass for the message of a declared peer, and are parsed without a panic.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| beanpole_declared::decode_for_fuzzing(bytes));
