//! The settings that were added after 0.2.0. **A new setting goes here**, and into [`KEYS`](super::settings::KEYS).
//!
//! Programs construct [`Settings`](super::Settings) and [`Config`](super::Config), so those cannot get new fields. As
//! there, a field is a key of the configuration file and a flag, and its doc comment is the help of that flag.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};

use super::issuing::Issuing;
use super::keyring::MemberKeyring;
use super::number::read_size;
use super::path::path_parser;
use super::settings::{is_default, lossy};

/// The settings that were added after 0.2.0, from one source or from all of them.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
#[non_exhaustive]
pub struct AddedSettings {
    /// Format statistics like this beanstalkd version (default 1.13); 1.12 does not quote names
    #[arg(long, value_name = "VERSION")]
    pub stats_format: Option<StatsFormat>,

    /// The part of --memory for the records of finished jobs; 0 turns them off (default: 2%, at most 256M)
    #[arg(long, value_name = "BYTES", value_parser = read_size, help_heading = "Limits")]
    pub finished_memory: Option<u64>,

    /// Serve metrics and the console to other hosts without TLS, even with --tls-only or --tls-verify-clients
    #[arg(long, help_heading = "Security")]
    #[serde(default, skip_serializing_if = "is_default")]
    pub metrics_plaintext: bool,

    /// The private key of --tls-ca, with which a member renews its certificate and invites other hosts
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    #[serde(serialize_with = "lossy")]
    pub tls_ca_key: Option<PathBuf>,

    /// The lifetime of certificates issued with that key (default 90d, at least 1m)
    #[arg(long, value_name = "DURATION", help_heading = "Security")]
    pub tls_certificate_life: Option<String>,

    /// More DNS names or IP addresses for the certificate that a member issues itself, such as a public address
    #[arg(long, value_name = "HOST,..", help_heading = "Security")]
    pub tls_names: Option<String>,

    /// Not a setting: it follows from `tls_ca_key` and `tls_certificate_life`, once they are checked.
    #[arg(skip)]
    #[serde(skip)]
    pub issuing: Option<Arc<Issuing>>,

    /// Not a setting either: the keys of a member whose files are those that the set-up has written.
    #[arg(skip)]
    #[serde(skip)]
    pub keyring: Option<Arc<MemberKeyring>>,
}

/// The version of beanstalkd whose YAML the `stats` commands reproduce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum StatsFormat {
    /// Tube and host names are not quoted.
    #[value(name = "1.12")]
    #[serde(rename = "1.12")]
    Unquoted,
    /// They are quoted.
    #[default]
    #[value(name = "1.13")]
    #[serde(rename = "1.13")]
    Quoted,
}

impl AddedSettings {
    /// The keys of these settings: the field names that serde has derived.
    pub(super) fn keys() -> &'static [&'static str] {
        let mut keys: &[&str] = &[];
        Self::deserialize(FieldNames(&mut keys)).expect_err("it has no values");
        keys
    }
}

/// A deserializer that only records which fields a struct asks for.
struct FieldNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("no values"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::super::settings::KEYS;
    use super::*;

    #[test]
    fn every_added_setting_has_a_row_in_the_table_of_keys() {
        assert!(AddedSettings::keys().contains(&"stats_format"));
        for added in AddedSettings::keys() {
            assert!(KEYS.iter().any(|(key, ..)| key == added), "add {added} to KEYS");
        }
    }
}
