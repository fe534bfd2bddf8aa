//! Binds the ports of a server. This is a separate step before the start, so that the process can drop its privileges
//! in between.

use socket2::Socket;

use super::listeners::Port;
use super::second_start::claim_socket;
use super::socket::Bound;
use crate::error::{BindError, ServerError};
use crate::options::{Address, TlsConfig};
use crate::settings::Settings;
use beanpole_link::MemberPort;

/// The ports for clients and for other members. Clients cannot connect yet.
pub(crate) struct Ports {
    pub(crate) plain: Port,
    pub(crate) with_tls: Option<Port>,
    pub(crate) members: Option<MemberPort>,
}

impl Ports {
    /// Binds the addresses of `settings`. `inherited` is a listening socket that replaces [`Settings::listen`].
    pub(crate) async fn bind(
        settings: &Settings,
        inherited: Option<Socket>,
    ) -> Result<Self, ServerError> {
        // A Unix socket replaces that of a running server, so an accidental second start must fail before it is bound.
        let (with_tls, members) = (tls_port(settings)?, member_port(settings).await?);
        let _turn = match (&settings.listen, &settings.data_dir, &inherited) {
            (Address::Unix(path), Some(dir), None) => claim_socket(path, dir, settings).await?,
            _ => None,
        };
        let plain = Port::new(Bound::new(&settings.listen, inherited)?, None);
        Ok(Self { plain, with_tls, members })
    }
}

async fn member_port(settings: &Settings) -> Result<Option<MemberPort>, BindError> {
    let Some(cluster) = &settings.cluster else { return Ok(None) };
    let bound = MemberPort::bind(&cluster.listen).await;
    let port =
        bound.map_err(|source| BindError::Bind { address: cluster.listen.clone(), source })?;
    let encryption = settings.tls.as_ref().map(TlsConfig::of_members).unwrap_or_default();
    Ok(Some(port.encrypted(encryption)))
}

fn tls_port(settings: &Settings) -> Result<Option<Port>, BindError> {
    let Some(tls) = &settings.tls else { return Ok(None) };
    let Some(address) = &tls.listen else { return Ok(None) };
    Ok(Some(Port::new(Bound::tcp(address)?, Some(tls.clone()))))
}
