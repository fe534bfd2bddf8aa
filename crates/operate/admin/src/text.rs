//! Shows text and bytes that come from clients or other members, on a terminal or a page.

use std::fmt::Write as _;

/// The bytes in a line of a hex dump.
const LINE_BYTES: usize = 16;

/// Whether a character changes nothing but its own place on a terminal. Others control it, or the order of what
/// is around them.
pub fn is_safe(char: char) -> bool {
    let is_order = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !char.is_control() && !is_order
}

/// Escapes all characters for which `is_shown` is false.
pub fn escaped(text: &str, is_shown: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        match is_shown(char) {
            true => escaped.push(char),
            false => escaped.extend(char.escape_default()),
        }
    }
    escaped
}

/// Lines of an offset, bytes, and the characters among them.
pub fn hex_dump(body: &[u8]) -> String {
    let mut dump = String::new();
    for (line, bytes) in body.chunks(LINE_BYTES).enumerate() {
        // Writing to a string cannot fail.
        let _ = write!(dump, "{:08x} ", line * LINE_BYTES);
        for byte in bytes {
            let _ = write!(dump, " {byte:02x}");
        }
        let gap = (LINE_BYTES - bytes.len()) * 3 + 2;
        let characters = bytes.iter().map(|byte| match byte {
            b' '..=b'~' => char::from(*byte),
            _ => '.',
        });
        let _ = writeln!(dump, "{:gap$}|{}|", "", characters.collect::<String>());
    }
    dump
}
