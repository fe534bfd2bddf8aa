//! The server's flags as the commands that set up a member take them: they go into its configuration file.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use toml::Value;

use super::error::ConfigError;
use super::key::Key;
use super::layer::{Layer, Source, variable};
use super::settings::{Settings, keys};
use super::value::{Kind, read_value};

/// The command has options of its own with these names.
const SHADOWED: [&str; 6] =
    ["data_dir", "port_typed", "tls_certificate", "tls_key", "tls_ca", "tls_certificate_life"];

// These reasons name no configuration file, because a declared member has none.
const NO_PLAIN_PORT: &str = "clients reach a member through an agent. Remove this flag. For a plain port on this host, see docs/deploy/shared-agents.md";
const GENERATED: &str = "the command sets up TLS and tokens itself. Remove this flag";
const SYNCED: &str = "a cluster fsyncs every write";
const EMPTY: &str = "a new member starts without data. Remove this flag";

/// The settings that cannot be given, each with the reason.
const REFUSED: [(&str, &str); 12] = [
    ("listen", NO_PLAIN_PORT),
    ("tls_crl", GENERATED),
    ("tls_listen", GENERATED),
    ("tls_verify_clients", GENERATED),
    ("tls_only", GENERATED),
    ("tls_ca_key", GENERATED),
    ("tokens", GENERATED),
    ("in_memory", SYNCED),
    ("sync_every", SYNCED),
    ("never_sync", SYNCED),
    ("must_exist", EMPTY),
    ("user", "run the command as that user"),
];

/// Settings for the configuration file of a new member.
#[derive(Clone, Debug, Default)]
pub struct MemberFlags(BTreeMap<&'static str, Value>);

impl MemberFlags {
    /// Adds the `settings` on which the members of a cluster must agree. Flags take precedence. A default is added only
    /// to override the configuration `file`, so that it can still change with a release.
    #[must_use]
    pub fn agreeing_with(mut self, settings: &BTreeMap<String, String>, file: &Path) -> Self {
        let in_file = super::file::read(file).unwrap_or_default();
        for key in keys().filter(|key| refusal(key.name).is_none()) {
            let Some(Ok(value)) = settings.get(key.name).map(|it| read_value(key.kind, it)) else {
                continue;
            };
            if in_file.get(key.name).or(key.default_value().as_ref()) != Some(&value) {
                self.0.entry(key.name).or_insert(value);
            }
        }
        self
    }

    /// The keys and values. A key of the table `[cluster]` begins with `cluster.`.
    pub fn values(&self) -> &BTreeMap<&'static str, Value> {
        &self.0
    }

    /// The `variables` that no flag overrides. The flags reach the server in a file, which the others would override.
    pub fn remaining(
        &self,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Vec<(OsString, OsString)> {
        variables.filter(|(name, _)| self.0.keys().all(|key| *name != *variable(key))).collect()
    }

    /// The settings that these flags and `variables` give a process whose configuration file does not exist yet.
    ///
    /// # Errors
    ///
    /// A variable is invalid.
    pub fn before_file(
        &self,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Settings, ConfigError> {
        let (of_variables, _) = Layer::of_variables(variables)?;
        Ok(self.over(&Layer::default()).over(of_variables).settings())
    }

    /// The settings of `file` that neither these flags nor a variable replace. `metrics` is in every member's file.
    pub fn lacking(&self, file: &Path, has_variable: impl Fn(&str) -> bool) -> Vec<&'static str> {
        let in_file = super::file::read(file).unwrap_or_default();
        let is_tuned = |key: &str| key.ends_with("_ms") || is_accepted(key) && key != "metrics";
        let keys =
            keys().map(|it| it.name).filter(|key| in_file.get(key).is_some() && is_tuned(key));
        keys.filter(|key| !self.0.contains_key(key) && !has_variable(&variable(key))).collect()
    }

    /// These values over those of `file` that the command keeps.
    pub(super) fn over(&self, file: &Layer) -> Layer {
        let mut layer = file.only(is_accepted);
        for Key { name, kind, .. } in keys() {
            let value = match self.0.get(name) {
                Some(Value::String(typed)) => read_value(kind, typed).ok(),
                other => other.cloned(),
            };
            if let Some(value) = value {
                layer.set(name, value, Source::Flag);
            }
        }
        layer
    }
}

fn refusal(key: &str) -> Option<&'static str> {
    REFUSED.iter().find(|(refused, _)| *refused == key).map(|(_, why)| *why)
}

fn is_accepted(key: &str) -> bool {
    server_flags().iter().any(|flag| flag.get_id() == key) && refusal(key).is_none()
}

/// Taken from the server's command line, so that a new setting needs no second declaration.
fn server_flags() -> Vec<Arg> {
    let server = Settings::augment_args(Command::new("server"));
    server.get_arguments().filter(|it| !SHADOWED.contains(&it.get_id().as_str())).cloned().collect()
}

/// The value as a person would write it in the file, where `64K` keeps its unit.
fn typed_value(matches: &ArgMatches, key: &str, kind: Kind) -> Result<Value, String> {
    if kind == Kind::Switch {
        return Ok(Value::Boolean(true));
    }
    let raw = matches.get_raw(key).and_then(Iterator::last).unwrap_or_default();
    let typed = raw.to_str().ok_or("it is not UTF-8")?;
    Ok(match (kind, read_value(kind, typed)?) {
        (Kind::Path, _) => {
            let path = std::path::absolute(typed).map_err(|error| error.to_string())?;
            Value::String(path.to_string_lossy().into_owned())
        }
        (_, Value::Integer(_)) if typed.parse::<i64>().is_err() => Value::String(typed.to_owned()),
        (_, value) => value,
    })
}

impl FromArgMatches for MemberFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut values = BTreeMap::new();
        for flag in server_flags() {
            let id = flag.get_id().as_str();
            if matches.value_source(id) != Some(ValueSource::CommandLine) {
                continue;
            }
            let refused = |why: &str| {
                let text = format!("cannot use --{} here: {why}\n", flag.get_long().unwrap_or(id));
                clap::Error::raw(ErrorKind::ArgumentConflict, text)
            };
            if let Some(why) = refusal(id) {
                return Err(refused(why));
            }
            let Key { name, kind, .. } = keys().find(|it| it.name == id).expect("a flag has a key");
            values.insert(name, typed_value(matches, name, kind).map_err(|why| refused(&why))?);
        }
        Ok(Self(values))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

impl Args for MemberFlags {
    fn augment_args(command: Command) -> Command {
        command.args(server_flags().into_iter().zip(200..).map(|(flag, place)| {
            let is_refused = refusal(flag.get_id().as_str()).is_some();
            let flag = flag.hide(is_refused).display_order(place);
            flag.help_heading("Server settings")
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<MemberFlags, clap::Error> {
        let command = MemberFlags::augment_args(Command::new("create").no_binary_name(true));
        MemberFlags::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)
    }

    fn shown(flags: &MemberFlags) -> Vec<String> {
        flags.values().iter().map(|(key, value)| format!("{key} = {value}")).collect()
    }

    #[test]
    fn every_flag_of_the_server_is_a_key() {
        for flag in server_flags() {
            assert!(keys().any(|key| flag.get_id() == key.name), "{}", flag.get_id());
        }
    }

    #[test]
    fn values_are_saved_as_they_were_typed() {
        let flags = read("-z 256K -VV --console --checkpoint-ops-max 50000 --log-format JSON");
        let expected = [
            "checkpoint_ops_max = 50000",
            "console = true",
            "job_size_max = \"256K\"",
            "log_format = \"json\"",
            "verbose = 2",
        ];
        assert_eq!(shown(&flags.unwrap()), expected);
        assert!(read("-F").unwrap_err().to_string().contains(SYNCED));
    }

    #[test]
    fn a_cluster_overrides_the_file_but_not_the_flags_and_pins_no_default() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("config.toml");
        std::fs::write(&file, "stats_format = \"1.12\"\n").unwrap();
        let cluster = [
            ("job_size_max", "1000"),
            ("stats_format", "1.13"),
            ("tokens", "set"),
            ("cluster.heartbeat_ms", "60"),
            ("cluster.lease_ms", "5000"),
        ];
        let cluster = cluster.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let flags = read("-z 2000").unwrap().agreeing_with(&cluster, &file);
        let expected =
            ["cluster.lease_ms = 5000", "job_size_max = 2000", "stats_format = \"1.13\""];
        assert_eq!(shown(&flags), expected);
        crate::check_new_member(&file, &flags).expect("a timeout needs no other key of [cluster]");
    }
}
