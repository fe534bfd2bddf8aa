//! What `beanpole console` serves: the console, to the processes of the user who has started it.

use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};

use super::loopback::Site;
use super::users::owner;
use beanpole_console::{Console, Peer};

pub(crate) struct OwnConsole {
    pub(crate) console: Arc<Console>,
    /// The address at which it is served.
    pub(crate) address: SocketAddr,
}

impl Site for OwnConsole {
    async fn answer(&self, request: Request<Incoming>, peer: SocketAddr) -> Response<Full<Bytes>> {
        let peer = Peer { ip: peer.ip(), is_encrypted: false, user: owner(peer, self.address) };
        beanpole_console::answer(&self.console, request, peer).await
    }
}
