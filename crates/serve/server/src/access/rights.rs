//! What somebody may do, and with which tubes.

use std::collections::BTreeSet;
use std::fmt;

use beanpole_protocol::{InvalidTubePattern, TubeName, TubePattern};
use beanpole_queue::WorkScope;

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
const ADMIN: &str = "admin";

/// The permission for remote administration that only reads, and only the tubes of `look`.
const INSPECT: &str = "inspect";

/// The permission to read metrics on the member port, which a monitor has.
const METRICS: &str = "metrics";

/// The permission to take backups, and nothing else.
const BACKUP: &str = "backup";

/// The permissions without tubes.
pub(super) const PLAIN_WORDS: [&str; 4] = [ADMIN, INSPECT, METRICS, BACKUP];

/// Rights, each for the tubes of one pattern, and permissions without tubes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights(Vec<(Right, TubePattern)>, BTreeSet<&'static str>);

/// A text is no right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RightsError {
    /// It has another form.
    #[error(
        "invalid permission `{0}`: expected put=TUBE,.. or the same with work, look or manage, or admin, inspect, metrics or backup"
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
        let (mut rights, mut plain) = (Vec::new(), BTreeSet::new());
        for word in words {
            if let Some(known) = PLAIN_WORDS.into_iter().find(|it| it.eq_ignore_ascii_case(word)) {
                plain.insert(known);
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
        Ok(Self(rights, plain))
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.1.contains(ADMIN)
    }

    /// The tubes that a read-only operator may see; `None` without the permission `inspect`.
    pub(crate) fn inspected(&self) -> Option<Vec<TubePattern>> {
        self.1.contains(INSPECT).then(|| self.patterns(&[Right::Look]).cloned().collect())
    }

    /// One of its permissions without tubes. They all need a token.
    pub(crate) fn plain_word(&self) -> Option<&'static str> {
        self.1.first().copied()
    }

    pub(crate) fn takes_backups(&self) -> bool {
        self.1.contains(BACKUP)
    }

    pub(crate) fn reads_metrics(&self) -> bool {
        self.1.contains(METRICS)
    }

    /// Those of these permissions that `others` do not include, as words.
    pub(crate) fn beyond(&self, others: &Self) -> Vec<String> {
        let tubes =
            self.0.iter().filter(|(right, pattern)| !others.cover(&[*right], pattern.as_str()));
        let words = tubes
            .map(|it| Self(vec![it.clone()], BTreeSet::new()).to_string().trim_start().to_owned());
        let is_implied = |word: &&&str| **word != ADMIN && others.is_admin();
        words
            .chain(
                self.1
                    .difference(&others.1)
                    .filter(|it| !is_implied(it))
                    .map(|it| (*it).to_owned()),
            )
            .collect()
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

    pub(super) fn work_scope(&self) -> WorkScope {
        WorkScope::new(self.patterns(&[Right::Work]))
    }

    pub(super) fn patterns(&self, rights: &[Right]) -> impl Iterator<Item = &TubePattern> {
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
        self.1.iter().try_for_each(|word| write!(f, " {word}"))
    }
}
