//! Any job body is decoded without a panic, into a bounded line.

#![no_main]

use beanpole_admin::{JobArguments, escaped_class, job_class, php, unescaped_class};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    drop((php::Value::parse(body), job_class(body)));
    drop(escaped_class(body).and_then(|class| unescaped_class(&class)));
    assert!(JobArguments::of(body).is_none_or(|arguments| arguments.line().len() < 200));
});
