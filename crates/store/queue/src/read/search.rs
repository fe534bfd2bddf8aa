//! Finds a text in the body of a job, also where JSON has escaped it.

use std::collections::BTreeSet;

use memchr::memmem::Finder;

/// Which characters an encoder escapes although JSON does not require it.
const STYLES: [fn(char) -> bool; 5] = [
    |_| false,
    // Python.
    |char| !char.is_ascii(),
    // PHP: by default, and as Laravel calls it.
    |char| char == '/' || !char.is_ascii(),
    |char| char == '/',
    // Go and Rails.
    |char| matches!(char, '<' | '>' | '&'),
];

/// A text to search for.
#[derive(Debug)]
pub struct BodySearch {
    literal: Finder<'static>,
    /// Its other spellings within a JSON string. Most texts have none.
    escaped: Vec<Finder<'static>>,
}

impl BodySearch {
    /// Prepares the search for `text`.
    pub fn new(text: &str) -> Self {
        // Frameworks nest a serialized object in a string, which escapes it twice.
        let nested = escape(text, STYLES[0]);
        let spellings =
            STYLES.iter().flat_map(|style| [escape(text, *style), escape(&nested, *style)]);
        let spellings: BTreeSet<String> = spellings.filter(|it| it != text).collect();
        let finder = |text: &str| Finder::new(text).into_owned();
        Self { literal: finder(text), escaped: spellings.iter().map(|it| finder(it)).collect() }
    }

    /// The offset of a match, and its spelling if it is escaped. Escapes count only in a body that starts like JSON.
    pub fn find(&self, body: &[u8]) -> Option<(usize, Option<&str>)> {
        if let Some(offset) = self.literal.find(body) {
            return Some((offset, None));
        }
        let is_json = matches!(body.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
        let mut finders = self.escaped.iter().filter(|_| is_json);
        finders.find_map(|it| Some((it.find(body)?, str::from_utf8(it.needle()).ok())))
    }

    /// The most times that [`Self::find`] reads a body.
    pub(super) fn passes(&self) -> u64 {
        1 + self.escaped.len() as u64
    }
}

/// `text` as the contents of a JSON string.
fn escape(text: &str, is_optional: fn(char) -> bool) -> String {
    let spelling = |char: char| match char {
        '"' | '\\' => format!("\\{char}"),
        '/' if is_optional(char) => r"\/".to_owned(),
        '\n' => r"\n".to_owned(),
        '\r' => r"\r".to_owned(),
        '\t' => r"\t".to_owned(),
        _ if char < ' ' || is_optional(char) => {
            char.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
        }
        _ => char.to_string(),
    };
    text.chars().map(spelling).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_found_however_json_spells_it() {
        for (text, body, found) in [
            (r"App\Mail", r#"{"displayName":"App\\Mail"}"#, Some(r"App\\Mail")),
            (r"App\\Mail", r#"{"displayName":"App\\Mail"}"#, Some(r"App\\Mail")),
            (r"App\Mail", r#"{"body":"O:8:\\\"App\\\\Mail\\\""}"#, Some(r"App\\\\Mail")),
            ("/für/😀", r#"["\/f\u00fcr\/\ud83d\ude00"]"#, Some(r"\/f\u00fcr\/\ud83d\ude00")),
            ("a/für", r#" ["a\/für"]"#, Some(r"a\/für")),
            ("/für", r#"["/f\u00fcr"]"#, Some(r"/f\u00fcr")),
            ("a&b", r#""a\u0026b""#, Some(r"a\u0026b")),
            ("a \"b\"\n", r#"["a \"b\"\n"]"#, Some(r#"a \"b\"\n"#)),
            (r"App\Mail", r"run App\Mail", Some(r"App\Mail")),
            (r"App\Mail", r"run App\\Mail", None),
            (r"App\Mail", r#"{"displayName":"App\\Sms"}"#, None),
        ] {
            let search = BodySearch::new(text);
            let place = search.find(body.as_bytes()).map(|(at, it)| (Some(at), it.unwrap_or(text)));
            assert_eq!(place, found.map(|it| (body.find(it), it)), "{text} in {body}");
        }
    }

    #[test]
    fn a_plain_text_takes_one_pass() {
        assert_eq!(BodySearch::new("order-4711").passes(), 1);
    }
}
