//! The values from one source, and how sources are merged. Flags override variables of the environment, these
//! override the configuration file, and that overrides the defaults, which an image or a unit can change.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::{Table, Value};

use super::error::ConfigError;
use super::key::Key;
use super::settings::{CLUSTER, Settings, keys};
use super::value::read_value;
use beanpole_planted as planted;

/// The names of variables begin with this.
const PREFIX: &str = "BEANPOLE_";

/// A variable that begins with this changes only a default.
pub(super) const DEFAULT_PREFIX: &str = "BEANPOLE_DEFAULT_";

/// Pairs of a switch and a setting that answer the same question. So a source with one of them overrides both.
const ALTERNATIVES: [[&str; 2]; 2] = [["never_sync", "sync_every"], ["in_memory", "data_dir"]];

/// Values by their keys, each with its source.
#[derive(Clone, Debug, Default)]
pub(super) struct Layer {
    values: BTreeMap<&'static str, (Value, Source)>,
    /// There is a `[cluster]` table.
    pub(super) is_cluster: bool,
}

/// Where a setting is from.
#[derive(Clone, Debug)]
pub(super) enum Source {
    Flag,
    Variable(String),
    File { path: PathBuf, line: usize },
    Default,
}

impl Layer {
    /// The values of the flags.
    pub(super) fn of_flags(flags: &Settings) -> Self {
        let mut table = Table::try_from(flags).expect("settings are tables of plain values");
        let port = flags.port_typed.as_ref().and_then(|port| port.parse::<u16>().ok());
        table.extend(port.map(|port| ("port".to_owned(), i64::from(port).into())));
        let mut layer = Self::default();
        for key in keys() {
            if let Some(value) = table.remove(key.name) {
                layer.set(key.name, value, Source::Flag);
            }
        }
        layer
    }

    /// The values of the variables. Also returns the names of unknown variables that begin with `BEANPOLE_`.
    pub(super) fn of_variables(
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        Self::of_prefix(PREFIX, variables.filter(|(name, _)| !is_default_variable(name)))
    }

    /// Like [`Self::of_variables`], for those that begin with `prefix`.
    pub(super) fn of_prefix(
        prefix: &str,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        let (mut layer, mut unknown) = (Self::default(), Vec::new());
        for (name, text) in variables {
            let is_ours = |name: &&str| name.to_ascii_uppercase().starts_with(prefix);
            let Some(name) = name.to_str().filter(is_ours) else { continue };
            let plain = name.replacen(prefix, PREFIX, 1);
            let is_named = |key: &Key| key.names().into_iter().any(|it| variable(it) == plain);
            let Some(key) = keys().find(is_named) else {
                if !(planted::IS_POSSIBLE && name == planted::VARIABLE) {
                    unknown.push(name.to_owned());
                }
                continue;
            };
            let refused = |why: &str| ConfigError::Variable {
                name: name.to_owned(),
                value: text.to_string_lossy().into_owned(),
                why: format!("{why}{}", of_kubernetes(&text)),
            };
            let value = text.to_str().ok_or_else(|| refused("it is not UTF-8"))?;
            let value = read_value(key.kind, value).map_err(|why| refused(&why))?;
            layer.check_alias(key, &value).map_err(|why| refused(&why))?;
            layer.set(key.name, value, Source::Variable(name.to_owned()));
        }
        unknown.sort();
        Ok((layer, unknown))
    }

    /// The defaults, with those of the table `[cluster]` if `is_cluster`.
    pub(super) fn defaults(is_cluster: bool) -> Self {
        let mut layer = Self { is_cluster, ..Self::default() };
        for key in keys().filter(|key| is_cluster || !is_of_cluster(key.name)) {
            if let Some(value) = key.default_value() {
                layer.set(key.name, value, Source::Default);
            }
        }
        layer
    }

    /// Fails if this source has already given the key another value, under its other name.
    pub(super) fn check_alias(&self, key: Key, value: &Value) -> Result<(), String> {
        let [key, alias] = key.names();
        match self.values.get(key) {
            Some((other, _)) if alias != key && other != value => {
                Err(format!("{key} and its alias {alias} have different values: remove one"))
            }
            _ => Ok(()),
        }
    }

    /// Sets a value.
    pub(super) fn set(&mut self, key: &'static str, value: Value, source: Source) {
        self.is_cluster |= is_of_cluster(key);
        self.values.insert(key, (value, source));
    }

    /// The value of a key.
    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key).map(|(value, _)| value)
    }

    /// The top-level values whose keys are `is_wanted`, as the settings of a single server.
    pub(super) fn only(&self, is_wanted: impl Fn(&str) -> bool) -> Self {
        let mut values = self.values.clone();
        values.retain(|key, _| !is_of_cluster(key) && is_wanted(key));
        Self { values, is_cluster: false }
    }

    /// Replaces a value, but not its source, by the one in force.
    pub(super) fn correct(&mut self, key: &str, value: impl Into<Value>) {
        if let Some((said, _)) = self.values.get_mut(key) {
            *said = value.into();
        }
    }

    /// These values, and those of `lower` for all other keys.
    pub(super) fn over(self, mut lower: Self) -> Self {
        for pair @ [switch, other] in ALTERNATIVES {
            if self.is_on(switch) || self.values.contains_key(other) {
                lower.values.retain(|key, _| !pair.contains(key));
            }
        }
        lower.values.extend(self.values);
        Self { is_cluster: self.is_cluster || lower.is_cluster, ..lower }
    }

    /// The values with their types.
    pub(super) fn settings(&self) -> Settings {
        let mut table = Table::new();
        if self.is_cluster {
            table.insert(CLUSTER.to_owned(), Table::new().into());
        }
        for (key, (value, _)) in &self.values {
            let (within, name) = match key.split_once('.') {
                Some((outer, inner)) => {
                    (table[outer].as_table_mut().expect("is_cluster has added the table"), inner)
                }
                None => (&mut table, *key),
            };
            within.insert(name.to_owned(), value.clone());
        }
        Settings::deserialize(table).expect("each value has the kind of its key")
    }

    /// Refuses a source that has both of two alternatives.
    pub(super) fn check_alternatives(&self, place: &dyn fmt::Display) -> Result<(), ConfigError> {
        let has_both =
            |[switch, other]: &[&str; 2]| self.is_on(switch) && self.get(other).is_some();
        let Some(pair) = ALTERNATIVES.into_iter().find(has_both) else { return Ok(()) };
        let error = Box::new(ConfigError::Exclusive(pair));
        Err(ConfigError::Located { place: place.to_string(), error })
    }

    fn is_on(&self, switch: &str) -> bool {
        self.get(switch) == Some(&Value::Boolean(true))
    }

    /// Whether the key has the program's own default.
    pub(super) fn is_default(&self, key: &str) -> bool {
        matches!(self.values.get(key), Some((_, Source::Default)))
    }

    /// Adds the source of the refused value to an error, unless the value is a default or from a flag: the user
    /// has just typed that.
    pub(super) fn locate(&self, error: ConfigError) -> ConfigError {
        let place = match error.key().and_then(|key| self.values.get(key)) {
            Some((_, Source::File { path, line })) => format!("{}, line {line}", path.display()),
            Some((_, Source::Variable(name))) => format!("the variable {name}"),
            _ => return error,
        };
        ConfigError::Located { place, error: Box::new(error) }
    }

    /// The data directory, if it is a relative path from a file or a variable.
    pub(super) fn relative_data_dir(&self) -> Option<(&Path, &Source)> {
        let (dir, source) = self.values.get("data_dir")?;
        let dir = Path::new(dir.as_str()?);
        let is_typed = matches!(source, Source::Flag);
        (dir.is_relative() && !is_typed).then_some((dir, source))
    }

    /// The settings as a configuration file, with their sources.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        let shown = keys().filter(|key| self.is_cluster || !is_of_cluster(key.name));
        for [key, alias] in shown.map(Key::names) {
            if key == "cluster.listen" {
                text.push_str("\n[cluster]\n");
            }
            if alias != key {
                let _ = writeln!(text, "# {key} is shown under its alias:");
            }
            let name = alias.rsplit('.').next().unwrap_or(alias);
            let line = match self.values.get(key) {
                Some((value, source)) => format!("{:<40}# {source}", format!("{name} = {value}")),
                None => format!("# {name} is not set"),
            };
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{line}");
        }
        text
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag => f.write_str("flag"),
            Self::Variable(name) => f.write_str(name),
            Self::File { path, .. } => write!(f, "{}", path.display()),
            Self::Default => f.write_str("default"),
        }
    }
}

/// The variable of a key.
pub(super) fn variable(key: &str) -> String {
    format!("{PREFIX}{}", key.replace('.', "_").to_uppercase())
}

fn is_default_variable(name: &OsStr) -> bool {
    name.to_ascii_uppercase().as_encoded_bytes().starts_with(DEFAULT_PREFIX.as_bytes())
}

fn is_of_cluster(key: &str) -> bool {
    key.contains('.')
}

/// An explanation, if Kubernetes has probably set the variable.
fn of_kubernetes(value: &OsStr) -> &'static str {
    match value.as_encoded_bytes().starts_with(b"tcp://") {
        true => {
            " (Kubernetes sets it when a service is called beanpole: set `enableServiceLinks: false` \
             for the pod)"
        }
        false => "",
    }
}

#[cfg(test)]
mod tests {
    use super::super::value::Kind;
    use super::*;

    #[test]
    fn variables_are_the_keys_in_capitals() {
        assert_eq!(variable("data_dir"), "BEANPOLE_DATA_DIR");
        assert_eq!(variable("cluster.election_min_ms"), "BEANPOLE_CLUSTER_ELECTION_MIN_MS");
    }

    #[test]
    fn every_key_has_the_kind_of_its_field() {
        let mut all = Layer::defaults(true);
        for Key { name, kind, .. } in keys().filter(|key| key.preset.is_none()) {
            let is_number = matches!(kind, Kind::Size | Kind::Number { .. } | Kind::Millis);
            let sample = if is_number { "1" } else { "x" };
            all.set(name, read_value(kind, sample).expect("it is one"), Source::Default);
        }
        // `settings` panics if a value has the wrong type.
        let settings =
            format!("{:?}", Settings { port_typed: Some(String::new()), ..all.settings() });
        assert!(!settings.contains("None"), "a field has no kind: {settings}");
    }
}
