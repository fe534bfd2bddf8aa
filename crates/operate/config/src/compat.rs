//! [`Extras`], which 0.3.0 exports. It only converts to and from [`AddedSettings`], and never gets a new field.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::added::{AddedSettings, StatsFormat};
use super::issuing::Issuing;
use super::path::path_parser;

/// The part of [`AddedSettings`] that 0.3.0 has.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
pub struct Extras {
    /// Format statistics like this beanstalkd version (default 1.13); 1.12 does not quote names
    #[arg(long, value_name = "VERSION")]
    pub stats_format: Option<StatsFormat>,

    /// The private key of --tls-ca, with which a member renews its certificate and invites other hosts
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = "Security")]
    pub tls_ca_key: Option<PathBuf>,

    /// The lifetime of certificates issued with that key (default 90d, at least 1m)
    #[arg(long, value_name = "DURATION", help_heading = "Security")]
    pub tls_certificate_life: Option<String>,

    /// Follows from the two settings above, once they are checked.
    #[arg(skip)]
    #[serde(skip)]
    pub issuing: Option<Arc<Issuing>>,
}

impl Extras {
    /// These settings, with no value for any newer one.
    pub(super) fn to_added(&self) -> AddedSettings {
        let mut added = AddedSettings::default();
        added.stats_format.clone_from(&self.stats_format);
        added.tls_ca_key.clone_from(&self.tls_ca_key);
        added.tls_certificate_life.clone_from(&self.tls_certificate_life);
        added
    }

    pub(super) fn of_added(added: AddedSettings) -> Self {
        let AddedSettings { stats_format, tls_ca_key, tls_certificate_life, issuing, .. } = added;
        Self { stats_format, tls_ca_key, tls_certificate_life, issuing }
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    use super::*;
    use crate::{ConfigError, Settings, load};

    #[test]
    fn extras_are_merged_with_the_other_sources() {
        let flags = Extras { stats_format: Some(StatsFormat::Unquoted), ..Extras::default() };
        let variables =
            [("BEANPOLE_STATS_FORMAT", "1.13"), ("BEANPOLE_TLS_CERTIFICATE_LIFE", "1d")];
        let variables = variables.into_iter().map(|(name, value)| (name.into(), value.into()));
        let (_, merged) = load(None, &Settings::default(), &flags, variables).unwrap();
        assert_eq!(merged.stats_format, Some(StatsFormat::Unquoted));
        assert_eq!(merged.tls_certificate_life.as_deref(), Some("1d"));
    }

    #[test]
    fn a_key_path_that_is_not_utf8_does_not_panic() {
        let path = OsString::from_vec(b"\xff".to_vec());
        let flags = Extras { tls_ca_key: Some(path.into()), ..Extras::default() };
        let error = load(None, &Settings::default(), &flags, std::iter::empty()).unwrap_err();
        assert!(matches!(error, ConfigError::Needs { key: "tls_ca_key", .. }), "{error}");
    }
}
