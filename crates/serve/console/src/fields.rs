//! The fields of a form or of an address.

use std::str::FromStr;

use beanpole_protocol::admin::PAGE_MAX;
use beanpole_protocol::{TubeName, TubePattern, parse_seconds};

/// Names and values, in their order.
#[derive(Clone, Debug, Default)]
pub(super) struct Fields(Vec<(String, String)>);

/// A field cannot be used.
#[derive(Clone, Debug)]
pub(super) struct BadField {
    pub(super) name: String,
    /// For its author.
    pub(super) text: String,
}

impl BadField {
    pub(super) fn new(name: &str, text: impl Into<String>) -> Self {
        Self { name: name.to_owned(), text: text.into() }
    }
}

impl Fields {
    /// Reads what a browser sends. Bytes that are no text are replaced.
    pub(super) fn read(text: &[u8]) -> Self {
        Self(form_urlencoded::parse(text).into_owned().collect())
    }

    /// Encodes the values with which a form is shown, for its hidden field `original`.
    pub(super) fn encode<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
    }

    /// The values with which the form was shown; `None` for a request that a script has built.
    pub(super) fn original(&self) -> Option<Self> {
        self.all("original").next().map(|encoded| Self::read(encoded.as_bytes()))
    }

    /// Whether a field was submitted with another value than it was shown with. Only such fields may be
    /// written: the others can be stale, and browsers alter their line breaks and NUL characters.
    pub(super) fn is_edited(&self, name: &str) -> bool {
        let normalized =
            |text: &str| text.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "\u{fffd}");
        let Some(value) = self.all(name).next() else { return false };
        self.original().is_none_or(|original| normalized(original.raw(name)) != normalized(value))
    }

    pub(super) fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// Those that a page has to give back to repeat this form, without the ones that it adds itself.
    pub(super) fn without(&self, names: &[&str]) -> Vec<(String, String)> {
        self.0.iter().filter(|(name, _)| !names.contains(&name.as_str())).cloned().collect()
    }

    /// The values of all fields with this name.
    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// The value of a field as it was typed; empty if there is none.
    pub(super) fn raw(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// The same without white space around it.
    pub(super) fn text(&self, name: &str) -> &str {
        self.raw(name).trim()
    }

    /// The value of a field, if there is one.
    pub(super) fn filled(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// A number, if there is one.
    pub(super) fn number<N: FromStr>(&self, name: &str) -> Result<Option<N>, BadField> {
        let Some(text) = self.filled(name) else { return Ok(None) };
        let why = || format!("Invalid {name} `{text}`: expected a whole number in range.");
        text.parse().map(Some).map_err(|_| BadField::new(name, why()))
    }

    /// A duration in seconds, if there is one. `label` is the field's name on the page.
    pub(super) fn seconds(&self, name: &str, label: &str) -> Result<Option<u32>, BadField> {
        let Some(text) = self.filled(name) else { return Ok(None) };
        let invalid = |error| {
            BadField::new(name, format!("Invalid value `{text}` for \"{label}\": {error}."))
        };
        parse_seconds(&text).map(Some).map_err(invalid)
    }

    /// The number of a job or of an operation.
    pub(super) fn id(&self, name: &str) -> Result<u64, BadField> {
        let missing = || BadField::new(name, format!("The `{name}` parameter is missing."));
        self.number(name)?.ok_or_else(missing)
    }

    /// The ids of the selected jobs.
    pub(super) fn jobs(&self) -> Result<Vec<u64>, BadField> {
        let ids = self.all("job").map(str::parse).collect::<Result<Vec<u64>, _>>();
        let ids = ids.map_err(|_| BadField::new("job", "Invalid job ID: expected a number."))?;
        match ids.len() {
            0..=PAGE_MAX => Ok(ids),
            _ => Err(BadField::new("job", format!("Too many jobs: select at most {PAGE_MAX}."))),
        }
    }

    /// The name of a tube.
    pub(super) fn tube(&self, name: &str) -> Result<String, BadField> {
        let text = self.text(name);
        let tube = TubeName::new(text.as_bytes());
        tube.map(String::from)
            .map_err(|error| BadField::new(name, format!("Cannot use `{text}`: {error}.")))
    }

    /// A pattern of tubes; all if there is none.
    pub(super) fn pattern(&self, name: &str) -> Result<String, BadField> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(String::new());
        }
        let pattern =
            TubePattern::new(text).map_err(|error| BadField::new(name, format!("{error}.")))?;
        Ok(pattern.as_str().to_owned())
    }

    /// One of several words, the first of which is meant if there is none.
    pub(super) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<T, BadField> {
        let text = self.text(name);
        let chosen =
            choices.iter().find(|(word, _)| text.is_empty() || word.eq_ignore_ascii_case(text));
        chosen.map(|(_, value)| *value).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            let words = words.join(", ");
            BadField::new(name, format!("Invalid {name} `{text}`: expected one of {words}."))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_and_bad_ones_refused() {
        let fields =
            Fields::read(b"job=1&job=2&tube=a%2Bb&to=a+b&id=+7+&n=x&text=%ff%3C&&p=m.*&empty");
        assert_eq!(fields.all("job").collect::<Vec<_>>(), ["1", "2"]);
        assert_eq!(fields.tube("tube").expect("a name"), "a+b");
        assert_eq!(fields.id("id").expect("a number"), 7);
        assert_eq!(fields.raw("text"), "\u{fffd}<");
        assert_eq!(fields.pattern("p").expect("a pattern"), "m.*");
        assert_eq!(fields.pattern("empty").expect("all"), "");
        assert!(fields.tube("to").is_err() && fields.tube("empty").is_err());
        assert!(fields.number::<u32>("n").is_err() && fields.pattern("text").is_err());
        assert_eq!(fields.choice("none", &[("a", 1), ("b", 2)]).expect("the first"), 1);
        assert!(fields.choice("n", &[("a", 1)]).is_err());
    }
}
