//! Finds a text in the body of a job, also where JSON has escaped it.

use std::collections::BTreeSet;
use std::ops::Range;

use beanpole_protocol::admin::JobSelection;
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
    /// The text, and its other cases. With those, ASCII letters are in lower case, and so is the body.
    literal: Vec<Finder<'static>>,
    /// Its other spellings within a JSON string. Most texts have none.
    escaped: Vec<Finder<'static>>,
    ignores_case: bool,
}

impl BodySearch {
    /// Prepares the search of a selection, if it has one.
    pub fn of(selection: &JobSelection) -> Option<Self> {
        selection.contains.as_deref().map(|text| Self::new(text, selection.ignores_case))
    }

    fn new(text: &str, ignores_case: bool) -> Self {
        let mut texts = BTreeSet::from([text.to_owned()]);
        if ignores_case {
            // Other letters than those of ASCII can change their length, so the body keeps them.
            let (first, rest) = text.split_at(text.ceil_char_boundary(1));
            let capitalized = first.to_uppercase() + &rest.to_lowercase();
            let cases = [text.to_owned(), text.to_lowercase(), text.to_uppercase(), capitalized];
            texts = cases.iter().map(|it| it.to_ascii_lowercase()).collect();
        }
        let mut spellings = BTreeSet::new();
        for text in &texts {
            // Frameworks nest a serialized object in a string, which escapes it twice.
            let nested = escape(text, STYLES[0]);
            spellings
                .extend(STYLES.iter().flat_map(|it| [escape(text, *it), escape(&nested, *it)]));
        }
        let finder = |text: &String| Finder::new(text).into_owned();
        let escaped = spellings.difference(&texts).map(finder).collect();
        Self { literal: texts.iter().map(finder).collect(), escaped, ignores_case }
    }

    /// The place of a match. Escapes count only in a body that starts like JSON.
    pub fn find(&self, body: &[u8]) -> Option<Range<usize>> {
        let lowered = self.ignores_case.then(|| body.to_ascii_lowercase());
        let body = lowered.as_deref().unwrap_or(body);
        let is_json = matches!(body.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
        let mut finders = self.literal.iter().chain(self.escaped.iter().filter(|_| is_json));
        finders.find_map(|it| it.find(body).map(|at| at..at + it.needle().len()))
    }

    /// The most times that [`Self::find`] reads a body.
    pub(super) fn passes(&self) -> u64 {
        (self.literal.len() + self.escaped.len() + usize::from(self.ignores_case)) as u64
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
            let place = BodySearch::new(text, false).find(body.as_bytes());
            assert_eq!(place.map(|it| &body[it]), found, "{text} in {body}");
        }
    }

    #[test]
    fn a_plain_text_takes_one_pass() {
        assert_eq!(BodySearch::new("order-4711", false).passes(), 1);
    }

    #[test]
    fn a_search_can_ignore_case() {
        for (text, body, found) in [
            ("anna@example.com", "to Anna@Example.com", "Anna@Example.com"),
            ("MÜLLER", "Frau Müller", "Müller"),
            ("ärger", r#"["\u00C4rger"]"#, r"\u00C4rger"),
        ] {
            let place = BodySearch::new(text, true).find(body.as_bytes());
            assert_eq!(place.map(|it| &body[it]), Some(found));
            assert_eq!(BodySearch::new(text, false).find(body.as_bytes()), None);
        }
    }
}
