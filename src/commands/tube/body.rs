//! Shows the body of a job.

use beanpole_admin::text::{hex_dump, is_safe};

/// The body as it is if it is text, else as a hex dump.
pub(super) fn shown(body: &[u8]) -> String {
    let is_line_end = |char| matches!(char, '\n' | '\t');
    match std::str::from_utf8(body) {
        // A carriage return elsewhere would let a line cover itself.
        Ok(text) if text.replace("\r\n", "\n").chars().all(|it| is_safe(it) || is_line_end(it)) => {
            text.replace("\r\n", "\n")
        }
        _ => hex_dump(body),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_shown_as_it_is_and_all_else_as_a_hex_dump() {
        for text in ["", "{\"a\": 'b\\n'}\n\tx", "Grüße, 東京 สวัสดี"] {
            assert_eq!(shown(text.as_bytes()), text);
        }
        assert_eq!(shown(b"a\r\nb"), "a\nb");
        for odd in ["\u{1b}[2J", "a\rb", "a\u{202e}b", "\0"] {
            assert!(shown(odd.as_bytes()).starts_with("00000000  "), "{odd:?}");
        }
        let expected = "\
00000000  00 01 02 03 04 05 06 07 08 09 0a 0b 0c 0d 0e 0f  |................|
00000010  41 ff                                            |A.|
";
        let body: Vec<u8> = (0..16).chain([b'A', 255]).collect();
        assert_eq!(shown(&body), expected);
    }
}
