//! The connection of a build without the feature `tls`, with the calls of `beanpole_tls::Stream` that are needed.

use std::ops::Deref;

use beanpole_system::net::Socket;

#[derive(Debug)]
pub(crate) struct Stream(Socket);

impl Stream {
    pub(crate) fn is_encrypted(&self) -> bool {
        false
    }

    pub(crate) fn socket(&self) -> &Socket {
        &self.0
    }

    pub(crate) fn has_unsent(&self) -> bool {
        false
    }
}

impl From<Socket> for Stream {
    fn from(socket: Socket) -> Self {
        Self(socket)
    }
}

impl Deref for Stream {
    type Target = Socket;

    fn deref(&self) -> &Socket {
        &self.0
    }
}
