//! Checks the settings of TLS, and reads their files.

use std::net::SocketAddr;
use std::sync::Arc;

use super::error::ConfigError;
use super::settings::Settings;
use beanpole_server::TlsConfig;
use beanpole_server::address::read_listened;
use beanpole_tls::{Clients, Files, Role, Tls};

/// Checks the settings, and reads the files. `None` if there is no certificate.
pub(super) fn check(settings: &Settings) -> Result<Option<TlsConfig>, ConfigError> {
    let Settings { tls_certificate, tls_key, tls_ca, tls_crl, .. } = settings;
    let own = match (tls_certificate, tls_key) {
        (Some(certificate), Some(key)) => (certificate.clone(), key.clone()),
        (Some(_), None) => return Err(needs("tls_certificate", "tls_key")),
        (None, _) => return refuse_others(settings).map(|()| None),
    };
    let needs_authority = [
        ("tls_verify_clients", settings.tls_verify_clients),
        ("tls_crl", tls_crl.is_some()),
        ("tls_only in a cluster", settings.tls_only && settings.cluster.is_some()),
    ];
    if tls_ca.is_none()
        && let Some((key, _)) = needs_authority.into_iter().find(|(_, is_set)| *is_set)
    {
        return Err(needs(key, "tls_ca"));
    }
    let read = |it| read_listened(it).map_err(|why| ConfigError::address("tls_listen", it, why));
    let listen = settings.tls_listen.as_deref().map(read).transpose()?;
    let files = Files { own: Some(own), authority: tls_ca.clone(), revoked: tls_crl.clone() };
    Ok(Some(TlsConfig {
        tls: Arc::new(Tls::open_as(files, role(settings))?),
        listen,
        clients: if settings.tls_verify_clients { Clients::Certified } else { Clients::All },
        is_required: settings.tls_only,
    }))
}

/// For the metrics of an agent; `None` without a certificate.
pub fn tls_of_agent(tls: &Arc<Tls>) -> Option<TlsConfig> {
    let tls = Arc::clone(tls);
    let has_certificate = tls.seconds_left().is_some();
    has_certificate.then_some(TlsConfig {
        tls,
        listen: None,
        clients: Clients::All,
        is_required: false,
    })
}

/// Links between members use TLS only if there is a CA.
fn role(settings: &Settings) -> Role {
    let (Some(cluster), Some(_)) = (&settings.cluster, &settings.tls_ca) else {
        return Role::Server;
    };
    // A member that listens on a name advertises the IP address that it binds, which is not known yet.
    let listen = cluster.listen.clone().filter(|listen| listen.parse::<SocketAddr>().is_ok());
    Role::Member { address: cluster.address.clone().or(listen) }
}

/// Without a certificate, the other settings would do nothing.
fn refuse_others(settings: &Settings) -> Result<(), ConfigError> {
    let others = [
        ("tls_key", settings.tls_key.is_some()),
        ("tls_ca", settings.tls_ca.is_some()),
        ("tls_crl", settings.tls_crl.is_some()),
        ("tls_listen", settings.tls_listen.is_some()),
        ("tls_verify_clients", settings.tls_verify_clients),
        ("tls_only", settings.tls_only),
    ];
    match others.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => Err(needs(key, "tls_certificate")),
        None => Ok(()),
    }
}

fn needs(key: &'static str, other: &'static str) -> ConfigError {
    ConfigError::Needs { key, other }
}
