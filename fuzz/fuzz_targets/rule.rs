//! Arbitrary `KEY=VALUE` text is rejected, or is a tube rule that survives formatting and parsing.

#![no_main]

use beanpole_protocol::TubeRule;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let Some((key, value)) = text.split_once('=') else { return };
    let Ok(rule) = TubeRule::read(key, value) else { return };
    assert_eq!(TubeRule::read(rule.key(), &rule.value()), Ok(rule));
});
