//! What somebody may do, and with which tubes.

use std::fmt;

use beanpole_protocol::{InvalidTubePattern, TubeName, TubePattern};

/// What can be allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To put jobs.
    Put,
    /// To reserve jobs, and to finish them.
    Work,
    /// To look at jobs and figures.
    Look,
    /// To kick jobs, and to pause tubes.
    Manage,
}

/// The rights by their words.
const WORDS: [(&str, Right); 4] =
    [("put", Right::Put), ("work", Right::Work), ("look", Right::Look), ("manage", Right::Manage)];

/// The permission for remote administration. It is no [`Right`], because it has no tubes.
pub(crate) const ADMIN: &str = "admin";

/// The permission to read metrics on the member port, which a monitor has.
const METRICS: &str = "metrics";

/// Rights, each for the tubes of one pattern, and whether `admin` and `metrics` are among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights(Vec<(Right, TubePattern)>, bool, bool);

/// A text is no right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RightsError {
    /// It has another form.
    #[error(
        "invalid permission `{0}`: expected put=TUBE,.. or the same with work, look or manage, or admin"
    )]
    Form(String),
    /// No tube can match.
    #[error(transparent)]
    Pattern(#[from] InvalidTubePattern),
}

impl Rights {
    /// Reads `RIGHT=PATTERN,..` words.
    ///
    /// # Errors
    ///
    /// [`RightsError`].
    pub fn read<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Self, RightsError> {
        let (mut rights, mut is_admin, mut reads_metrics) = (Vec::new(), false, false);
        for word in words {
            if word.eq_ignore_ascii_case(METRICS) {
                reads_metrics = true;
                continue;
            }
            if word.eq_ignore_ascii_case(ADMIN) {
                is_admin = true;
                continue;
            }
            let (name, patterns) =
                word.split_once('=').ok_or_else(|| RightsError::Form(word.to_owned()))?;
            let found = WORDS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            let (_, right) = found.ok_or_else(|| RightsError::Form(word.to_owned()))?;
            for text in patterns.split(',') {
                rights.push((right, TubePattern::new(text)?));
            }
        }
        Ok(Self(rights, is_admin, reads_metrics))
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.1
    }

    pub(crate) fn reads_metrics(&self) -> bool {
        self.2
    }

    /// Whether these permit everything that `others` do.
    pub(super) fn include(&self, others: &Self) -> bool {
        others.0.iter().all(|(right, pattern)| self.cover(&[*right], pattern.as_str()))
    }

    /// Whether any of `rights` applies to all tubes that match `pattern`. Only a `*` can match a `*`, so
    /// matching the pattern's text is sufficient.
    pub(super) fn cover(&self, rights: &[Right], pattern: &str) -> bool {
        self.patterns(rights).any(|own| own.matches(pattern))
    }

    /// The pattern that permits `tube`, and as many others of `rights` as fit into `bytes_max`.
    pub(super) fn scope(
        &self,
        rights: &[Right],
        tube: &TubeName,
        bytes_max: usize,
    ) -> Option<Box<[TubePattern]>> {
        let first = self.patterns(rights).find(|pattern| pattern.matches(tube.as_str()))?;
        let mut bytes = first.as_str().len();
        let others = self.patterns(rights).filter(|other| *other != first).take_while(|other| {
            bytes += 1 + other.as_str().len();
            bytes <= bytes_max
        });
        Some(std::iter::once(first).chain(others).cloned().collect())
    }

    fn patterns(&self, rights: &[Right]) -> impl Iterator<Item = &TubePattern> {
        self.0.iter().filter(move |(right, _)| rights.contains(right)).map(|(_, pattern)| pattern)
    }

    /// Whether any of `rights` is there for this tube.
    pub fn allow(&self, rights: &[Right], tube: &TubeName) -> bool {
        self.cover(rights, tube.as_str())
    }

    /// Whether any of `rights` is there for some tube.
    pub fn have(&self, rights: &[Right]) -> bool {
        self.0.iter().any(|(right, _)| rights.contains(right))
    }
}

/// As [`Rights::read`] takes it.
impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (word, right) in WORDS {
            let patterns = self.0.iter().filter(|(own, _)| *own == right);
            let patterns: Vec<String> = patterns.map(|(_, pattern)| pattern.to_string()).collect();
            if !patterns.is_empty() {
                write!(f, " {word}={}", patterns.join(","))?;
            }
        }
        if self.is_admin() {
            write!(f, " {ADMIN}")?;
        }
        if self.reads_metrics() {
            write!(f, " {METRICS}")?;
        }
        Ok(())
    }
}
