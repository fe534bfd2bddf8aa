//! Who is at the other end of a connection.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The longest name, bytes: that of a token. A failure record must fit into a run file with it.
const NAME_BYTES_MAX: usize = 100;

/// The client of a connection. Behind an agent, this is the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    name: Option<Name>,
    address: Option<SocketAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Box<str>")]
struct Name(Box<str>);

#[derive(Debug, thiserror::Error)]
#[error("the name of a client is longer than {NAME_BYTES_MAX} bytes")]
struct NameTooLong;

impl Peer {
    /// A name that no token can have is left out.
    pub fn new(name: Option<&str>, address: Option<SocketAddr>) -> Self {
        Self { name: name.and_then(|name| Name::try_from(Box::from(name)).ok()), address }
    }

    /// The name of its token; `None` if the server has no tokens.
    pub fn name(&self) -> Option<&str> {
        self.name.as_ref().map(|name| &*name.0)
    }

    /// Its address; `None` on a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }
}

impl TryFrom<Box<str>> for Name {
    type Error = NameTooLong;

    fn try_from(name: Box<str>) -> Result<Self, NameTooLong> {
        if name.len() <= NAME_BYTES_MAX { Ok(Self(name)) } else { Err(NameTooLong) }
    }
}
