//! Numbers, times and links as people read them.

use form_urlencoded::Serializer;
use jiff::Timestamp;

use beanpole_admin::{finished, table};
use beanpole_protocol::admin::{JobState, TubeStatus};

/// A whole number, also behind references, as templates hand it over.
pub(super) trait Number {
    fn whole(&self) -> u64;
}

impl Number for u64 {
    fn whole(&self) -> u64 {
        *self
    }
}

impl Number for u32 {
    fn whole(&self) -> u64 {
        (*self).into()
    }
}

impl Number for usize {
    fn whole(&self) -> u64 {
        *self as u64
    }
}

impl<N: Number> Number for &N {
    fn whole(&self) -> u64 {
        (**self).whole()
    }
}

/// A number with its digits in groups of three.
pub(super) fn count(number: impl Number) -> String {
    let digits = number.whole().to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 job`, `2 jobs`.
pub(super) fn many(number: impl Number, one: &str) -> String {
    let end = if number.whole() == 1 { "" } else { "s" };
    format!("{} {one}{end}", count(number))
}

/// The text as the beginning of a sentence. Its first letter is ASCII.
pub(super) fn capital(text: &str) -> String {
    let (first, rest) = text.split_at(text.len().min(1));
    format!("{}{rest}", first.to_uppercase())
}

/// [`table::span`] for templates.
pub(super) fn time(seconds: impl Number) -> String {
    table::span(seconds.whole())
}

/// [`finished::duration`] for templates.
pub(super) fn millis(millis: impl Number) -> String {
    finished::duration(millis.whole())
}

/// A Unix time in UTC. The script adds the browser's local time to a `title` in this form.
pub(super) fn date(seconds: impl Number) -> String {
    let date = i64::try_from(seconds.whole()).ok().and_then(|it| Timestamp::from_second(it).ok());
    date.map(|date| date.strftime("%F %T UTC").to_string()).unwrap_or_default()
}

/// The jobs that workers finish per minute, if the member has recorded any.
pub(super) fn throughput(tube: &TubeStatus) -> String {
    tube.activity.map_or_else(|| "–".to_owned(), |it| count(it.done_per_minute))
}

/// A number of bytes in the unit that suits it.
pub(super) fn bytes(bytes: impl Number) -> String {
    table::size(bytes.whole())
}

/// A number that may be unknown.
pub(super) fn known(number: Option<u64>) -> String {
    number.map_or_else(|| "?".to_owned(), count)
}

/// The word for a state, which is also that in addresses.
pub(super) fn state(state: JobState) -> &'static str {
    match state {
        JobState::Ready => "ready",
        JobState::Reserved => "reserved",
        JobState::Delayed => "delayed",
        JobState::Buried => "buried",
    }
}

/// The parts of a message, and whether backticks enclose them. A text with a stray backtick stays as it is.
pub(super) fn parts(text: impl AsRef<str>) -> Vec<(bool, String)> {
    let text = text.as_ref();
    match text.matches('`').count().is_multiple_of(2) {
        true => [false, true].into_iter().cycle().zip(text.split('`').map(str::to_owned)).collect(),
        false => vec![(false, text.to_owned())],
    }
}

/// The address of a page. Pairs without a value are left out.
pub(super) fn link<'a>(path: &str, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut query = Serializer::new(String::new());
    query.extend_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty()));
    match query.finish() {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// The page of a tube.
pub(super) fn tube_link(name: &str) -> String {
    link("/tube", [("name", name)])
}

/// The page of a tube, or the list of all that match a pattern.
pub(super) fn tubes_link(pattern: &str) -> String {
    if pattern.contains('*') { link("/tubes", [("pattern", pattern)]) } else { tube_link(pattern) }
}

/// The finished jobs of a tube.
pub(super) fn finished_link(tube: &str) -> String {
    link("/finished", [("tubes", tube)])
}

/// The page of an action in the journal.
pub(super) fn change_link(number: u64) -> String {
    format!("/change?id={number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_readable() {
        assert_eq!([0_u64, 999, 1000, 1_234_567].map(count), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!([many(1_u64, "job"), many(1200_u64, "job")], ["1 job", "1,200 jobs"]);
        assert_eq!([86_461, u64::MAX].map(date), ["1970-01-02 00:01:01 UTC", ""]);
        let sizes = [0_u64, 1023, 1024, 1536, 5 << 20, u64::MAX];
        assert_eq!(
            sizes.map(bytes),
            ["0 B", "1023 B", "1 KiB", "1.5 KiB", "5 MiB", "17179869183.9 GiB"]
        );
    }

    #[test]
    fn a_link_keeps_any_text_inside_of_its_value() {
        assert_eq!(link("/tubes", [("pattern", ""), ("sort", "")]), "/tubes");
        let hostile = "a&b=\"<script>\r\nX: y";
        let link = link("/search", [("contains", hostile), ("after", "1")]);
        assert!(link.bytes().all(|byte| byte.is_ascii_graphic()), "{link}");
        assert!(!link.contains(['<', '"']), "{link}");
        let query = link.split_once('?').expect("it has a query").1;
        let read: Vec<_> = form_urlencoded::parse(query.as_bytes()).collect();
        assert_eq!(read[0].1, hostile);
    }
}
