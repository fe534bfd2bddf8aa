//! JSON with one value a line. Numbers, keys and escapes stay as they are in the body: a value that was parsed and
//! written again could lose digits, the order of keys, and keys that are there twice.

use serde::de::IgnoredAny;

use super::outline::Outline;

/// An object or a list as indented text; `None` if the body is neither.
pub(super) fn readable(body: &[u8]) -> Option<String> {
    let text = str::from_utf8(body).ok()?.trim();
    if !text.starts_with(['{', '[']) {
        return None;
    }
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let mut outline = Outline::default();
    let mut rest = text;
    while let Some(sign) = rest.chars().next() {
        let (token, behind) = rest.split_at(token_length(rest, sign));
        rest = behind.trim_start();
        match sign {
            '{' | '[' if rest.starts_with(['}', ']']) => {
                outline.add(token);
                outline.add(&rest[..1]);
                rest = rest[1..].trim_start();
            }
            '{' | '[' => outline.open(token)?,
            '}' | ']' => outline.close(token)?,
            ',' => {
                outline.add(token);
                outline.next_line()?;
            }
            ':' => outline.add(": "),
            _ => outline.add(token),
        }
    }
    Some(outline.into_text())
}

/// The length of the token at the beginning of a text that is JSON.
fn token_length(text: &str, first: char) -> usize {
    match first {
        '"' => {
            let mut is_escaped = false;
            let is_end = |byte: u8| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            };
            text.bytes().skip(1).position(is_end).map_or(text.len(), |at| at + 2)
        }
        '{' | '[' | '}' | ']' | ',' | ':' => 1,
        _ => text.find([',', '}', ']', ' ', '\n', '\r', '\t']).unwrap_or(text.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_has_a_line_and_stays_as_it_was() {
        let body = r#" {"id":12345678901234567890123,"b":[1, 2.50,{}],"a":"x\\\",}{\u00e9","a":[ ],"n":null} "#;
        let text = readable(body.as_bytes()).expect("it is JSON");
        assert_eq!(
            text,
            "{\n  \"id\": 12345678901234567890123,\n  \"b\": [\n    1,\n    2.50,\n    {}\n  ],\n  \
             \"a\": \"x\\\\\\\",}{\\u00e9\",\n  \"a\": [],\n  \"n\": null\n}"
        );
    }

    #[test]
    fn what_is_no_json_or_would_grow_without_bound_is_refused() {
        for body in ["", "12", "{", "{a:1}", "[1,]", "{}x", "\u{feff}{}"] {
            assert_eq!(readable(body.as_bytes()), None, "{body}");
        }
        let deep = format!("{}1{}{}", "[".repeat(5000), ",1".repeat(5000), "]".repeat(5000));
        assert_eq!(readable(deep.as_bytes()), None);
    }
}
