//! Ways to look at the body of a job.

mod json;
mod outline;
mod php;

use beanpole_admin::text::{hex_dump, is_safe};
use beanpole_protocol::admin::JobStatus;

/// How a body is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    Text,
    Json,
    Php,
    Hex,
}

/// With their names in addresses, in the order in which they are offered.
pub(super) const VIEWS: [(&str, View); 4] =
    [("text", View::Text), ("json", View::Json), ("php", View::Php), ("hex", View::Hex)];

/// How much of a body is shown as hexadecimal digits, bytes.
const HEX_BYTES_MAX: usize = 64 << 10;

/// How much of the arguments precedes a match, so that a narrow column still shows it, bytes.
const MATCH_CONTEXT_BYTES: usize = 32;

impl View {
    /// What people call it.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Text => "Text",
            Self::Json => "JSON",
            Self::Php => "PHP",
            Self::Hex => "Hex",
        }
    }

    /// The body in this view, if it can be read so.
    pub(super) fn of(self, body: &[u8]) -> Option<String> {
        match self {
            Self::Text => Some(visible(&String::from_utf8_lossy(body))),
            Self::Json => json::readable(body).map(|text| visible(&text)),
            Self::Php => php::readable(body).map(|text| visible(&text)),
            Self::Hex => Some(hex(body)),
        }
    }

    /// The view that tells most about a body, with the body in it.
    pub(super) fn best(body: &[u8]) -> (Self, String) {
        let plain = if is_text(body) { Self::Text } else { Self::Hex };
        let mut views = [Self::Json, Self::Php, plain].into_iter();
        views.find_map(|view| Some((view, view.of(body)?))).expect("a plain view shows any body")
    }
}

/// Whether a body is text that a form gives back as it was.
pub(super) fn is_text(body: &[u8]) -> bool {
    let is_plain = |text: &str| !text.chars().any(|it| it.is_control() && it != '\n' && it != '\t');
    str::from_utf8(body).is_ok_and(is_plain)
}

/// Characters that cannot be seen become signs that can.
pub(super) fn visible(text: &str) -> String {
    let sign = |character: char| match character {
        '\n' | '\t' => character,
        '\0'..' ' => char::from_u32(0x2400 + u32::from(character)).unwrap_or('\u{fffd}'),
        '\u{7f}' => '\u{2421}',
        _ if is_safe(character) => character,
        _ => '\u{fffd}',
    };
    text.replace("\r\n", "\n").chars().map(sign).collect()
}

/// The part of a body around the text that a search has found, in one line: what precedes the text, the text, and what
/// follows. Without a match, the last of these is the beginning of the body. Decoded arguments stand for the body,
/// unless the match is elsewhere.
pub(super) fn excerpt(job: &JobStatus, searched: &str) -> [String; 3] {
    if let Some((before, after)) = job.arguments.as_ref().and_then(|it| it.split_once(searched)) {
        let start = before.floor_char_boundary(before.len().saturating_sub(MATCH_CONTEXT_BYTES));
        let before = format!("{}{}", if start > 0 { ".. " } else { "" }, &before[start..]);
        return [before.as_str(), searched, after].map(one_line);
    }
    let found = job.found.as_ref().filter(|_| !searched.is_empty());
    let (offset, bytes) = found.map_or((0, &job.start.0), |it| (it.offset, &it.excerpt.0));
    let text = String::from_utf8_lossy(bytes);
    // The last character may have been cut.
    let text = text.trim_end_matches('\u{fffd}');
    let searched = found.and_then(|it| it.escaped.as_deref()).unwrap_or(searched);
    let parts = match found.and_then(|_| text.split_once(searched)) {
        Some((before, after)) => [before, searched, after],
        None => ["", "", text],
    };
    let [before, found, after] = parts.map(one_line);
    let start = if offset > 0 { ".. " } else { "" };
    let end = if offset + (bytes.len() as u64) < job.bytes { " .." } else { "" };
    [format!("{start}{before}"), found, format!("{after}{end}")]
}

/// The class of a job; empty if it has none.
pub(super) fn class(job: &JobStatus) -> String {
    job.class.as_deref().map(visible).unwrap_or_default()
}

/// The same without a PHP namespace.
pub(super) fn short_class(job: &JobStatus) -> String {
    class(job).rsplit('\\').next().unwrap_or_default().to_owned()
}

fn one_line(text: &str) -> String {
    visible(text).replace(['\n', '\t'], " ")
}

fn hex(body: &[u8]) -> String {
    hex_dump(&body[..body.len().min(HEX_BYTES_MAX)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_shown_in_the_view_that_tells_most() {
        for (body, view) in [
            (&b"{\"a\":1}"[..], View::Json),
            (b"a:1:{i:0;s:1:\"x\";}", View::Php),
            (b"resize 17.jpg\n", View::Text),
            (b"12", View::Text),
            (b"\x00\x01", View::Hex),
            (b"\xff", View::Hex),
            (b"", View::Text),
        ] {
            assert_eq!(View::best(body).0, view, "{body:?}");
        }
    }

    #[test]
    fn hidden_characters_are_seen() {
        let text = View::Text.of("a\0\x1b[1m\u{202e}b\r\nc\u{7f}".as_bytes());
        assert_eq!(text.as_deref(), Some("a\u{2400}\u{241b}[1m\u{fffd}b\nc\u{2421}"));
        assert_eq!(
            View::Hex.of(b"0123456789abcdef\x00z").as_deref(),
            Some(
                "00000000  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66  |0123456789abcdef|\n\
                 00000010  00 7a                                            |.z|\n"
            )
        );
        assert!(!is_text(b"a\r\nb") && is_text(b"a\n\tb"));
    }
}
