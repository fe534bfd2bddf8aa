//! Describes the keys of the configuration file, and has the macro with which `settings` declares them.

use toml::Value;

use super::value::{Kind, read_value};

/// A key of the configuration file. Its variable and its flag are named after it.
#[derive(Clone, Copy)]
pub(super) struct Key {
    /// It begins with `cluster.` in the table `[cluster]`.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) preset: Option<Preset>,
}

/// The default of a key.
#[derive(Clone, Copy)]
pub(super) enum Preset {
    /// A value as a user would type it.
    Typed(&'static str),
    /// A number that is also the default of an embedded server.
    Shared(fn() -> u64),
}

impl Key {
    pub(super) fn default_value(self) -> Option<Value> {
        let typed = match self.preset? {
            Preset::Typed(text) => text.to_owned(),
            Preset::Shared(number) => number().to_string(),
        };
        Some(read_value(self.kind, &typed).expect("a default is a value of its kind"))
    }

    /// Its other name, or else its only one. Stored files have that name, and scripts look for it in the output of
    /// `--check-config`.
    pub(super) fn alias(self) -> &'static str {
        match self.name {
            "tls_ca" => "tls_authority",
            "tls_crl" => "tls_revoked",
            name => name,
        }
    }

    pub(super) fn names(self) -> [&'static str; 2] {
        [self.name, self.alias()]
    }
}

/// Declares a struct of settings, and its constant `KEYS`, whose names begin with the given prefix.
///
/// A field is `name: Type = kind, default;`. The default is optional, and a field without a kind is not a key.
macro_rules! declare_settings {
    (
        prefix = $prefix:literal;
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $($(#[$field_attribute:meta])* $field:ident: $type:ty $(= $kind:expr $(, $preset:expr)?)?;)*
        }
    ) => {
        $(#[$attribute])*
        pub struct $name {
            $(
                $(#[$field_attribute])*
                #[serde(default, skip_serializing_if = "is_default")]
                pub $field: $type,
            )*
        }

        impl $name {
            const KEYS: &[Key] = &[$($(Key {
                name: concat!($prefix, stringify!($field)),
                kind: $kind,
                preset: declare_settings!(@preset $($preset)?),
            },)?)*];
        }
    };
    (@preset) => { None };
    (@preset $preset:expr) => { Some($preset) };
}

pub(super) use declare_settings;
