//! A pattern of tubes: a name in which `*` stands for any characters.

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::tube_name::{TUBE_NAME_LENGTH_MAX, TubeName};

/// A pattern of tubes. No tube name can contain `*`, so a pattern without one is a name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TubePattern(Box<str>);

/// No tube can match the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid tube pattern `{0}`: expected a tube name, in which `*` is a wildcard")]
pub struct InvalidTubePattern(pub String);

impl TubePattern {
    /// Reads a pattern.
    ///
    /// # Errors
    ///
    /// [`InvalidTubePattern`] if no tube can match.
    pub fn new(text: &str) -> Result<Self, InvalidTubePattern> {
        let is_name = |part: &str| part.is_empty() || TubeName::new(part.as_bytes()).is_ok();
        // A part behind a `*` may begin with `-`, which a name must not.
        let is_good = |(at, part): (usize, &str)| {
            is_name(if at > 0 { part.trim_start_matches('-') } else { part })
        };
        let is_short = text.len() <= TUBE_NAME_LENGTH_MAX;
        match is_short && !text.is_empty() && text.split('*').enumerate().all(is_good) {
            true => Ok(Self(text.into())),
            false => Err(InvalidTubePattern(text.to_owned())),
        }
    }

    /// The pattern as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The only tube that matches, if there is just one.
    pub fn name(&self) -> Option<TubeName> {
        TubeName::new(self.0.as_bytes()).ok()
    }

    /// The characters with which all tubes begin that match.
    pub fn prefix(&self) -> &str {
        self.0.split('*').next().unwrap_or_default()
    }

    /// Whether a tube matches.
    pub fn matches(&self, tube: &str) -> bool {
        let mut parts = self.0.split('*');
        let Some(mut rest) = tube.strip_prefix(parts.next().unwrap_or_default()) else {
            return false;
        };
        let Some(last) = parts.next_back() else { return rest.is_empty() };
        for part in parts {
            let Some(place) = rest.find(part) else { return false };
            rest = &rest[place + part.len()..];
        }
        rest.ends_with(last)
    }

    /// Whether every tube matches that matches `other`.
    pub fn covers(&self, other: &Self) -> bool {
        // Only a `*` of this pattern can match a `*` of the other.
        self.matches(other.as_str())
    }

    /// Whether some tube matches both patterns.
    pub fn overlaps(&self, other: &Self) -> bool {
        let (Some((_, end)), Some((_, other_end))) =
            (self.0.rsplit_once('*'), other.0.rsplit_once('*'))
        else {
            return self.covers(other) || other.covers(self);
        };
        let (start, other_start) = (self.prefix(), other.prefix());
        (start.starts_with(other_start) || other_start.starts_with(start))
            && (end.ends_with(other_end) || other_end.ends_with(end))
    }

    /// A text that stands for tubes which match both patterns, if there are any. A pattern that
    /// [`matches`](Self::matches) the text matches all those tubes.
    pub fn common_tubes(&self, other: &Self) -> Option<String> {
        if self.covers(other) {
            return Some(other.to_string());
        } else if other.covers(self) {
            return Some(self.to_string());
        } else if !self.overlaps(other) {
            return None;
        }
        let [ours, theirs] = [self, other].map(|it| it.0.split('*').collect::<Vec<_>>());
        let ([start, middle @ .., end], [other_start, other_middle @ .., other_end]) =
            (&ours[..], &theirs[..])
        else {
            return None;
        };
        let longer = |a, b| std::cmp::max_by_key(a, b, |it: &&str| it.len());
        let (start, end) = (longer(start, other_start), longer(end, other_end));
        Some([&[start], middle, other_middle, &[end]].concat().join("*"))
    }

    /// The order in which patterns win if several match a tube, the first one first: a name before all others,
    /// then the most fixed characters, then the order of their bytes.
    pub fn precedence(&self) -> impl Ord + use<> {
        let stars = self.0.bytes().filter(|byte| *byte == b'*').count();
        (stars > 0, Reverse(self.0.len() - stars), self.0.clone())
    }
}

impl fmt::Display for TubePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for TubePattern {
    type Error = InvalidTubePattern;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text)
    }
}

impl From<TubePattern> for String {
    fn from(pattern: TubePattern) -> Self {
        pattern.0.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters() {
        let matches = |pattern: &str, tube| TubePattern::new(pattern).expect(pattern).matches(tube);
        for (pattern, tube) in [
            ("mail", "mail"),
            ("*", "mail"),
            ("mail.*", "mail."),
            ("*.eu", "mail.eu"),
            ("mail.*.eu", "mail.eu.eu"),
            ("a*b*c", "aXbbYcc"),
            ("**", "x"),
            ("a*-b", "a-b"),
        ] {
            assert!(matches(pattern, tube), "{pattern} {tube}");
        }
        for (pattern, tube) in [
            ("mail", "mails"),
            ("mail", "mai"),
            ("mail.*", "mail"),
            ("mail.*.eu", "mail.eu"),
            ("a*b*c", "acb"),
            ("*a", "ab"),
        ] {
            assert!(!matches(pattern, tube), "{pattern} {tube}");
        }
        for bad in ["", "a b", "a\u{e9}", "-a", "a,b"] {
            assert!(TubePattern::new(bad).is_err(), "{bad}");
        }
    }
    #[test]
    fn the_most_fixed_pattern_wins() {
        let mut patterns = ["*", "b.*", "a.*", "mail", "mail.*.eu", "m*l"]
            .map(|text| TubePattern::new(text).expect(text));
        patterns.sort_by_key(TubePattern::precedence);
        let order = patterns.each_ref().map(TubePattern::as_str);
        assert_eq!(order, ["mail", "mail.*.eu", "a.*", "b.*", "m*l", "*"]);
    }
}
