//! The agents, operators and monitors that members have seen.

use serde::{Deserialize, Serialize};

/// Some clients, in order of their names and addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ClientsPage {
    /// The clients.
    pub clients: Vec<ClientStatus>,
    /// Whether others follow the last one.
    pub has_more: bool,
    /// The members that are unreachable. Their connections are missing.
    pub unanswered: Vec<u64>,
    /// For how long all other members have been running, seconds. Earlier contacts may be forgotten.
    pub observed_seconds: u64,
}

/// The use of one token from one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ClientStatus {
    /// The name of the token.
    pub name: String,
    /// The host's IP address, or `unix` for a Unix socket. `None` if a member has not seen the token.
    pub address: Option<String>,
    /// `agent`, `operator`, `monitor`, `backup` or `client`.
    pub kind: String,
    /// Its release. `None` until it has reported one.
    pub version: Option<String>,
    /// The time since its last connection ended, or 0 while it has one.
    pub last_contact_seconds: Option<u64>,
    /// Its open connections to members.
    pub connections: u64,
    /// The connections of applications that an agent carries.
    pub sessions: u64,
    /// Its permissions. Very long ones are shortened.
    pub allow: String,
    /// The time until its newest known certificate expires, or 0 if that has expired.
    pub certificate_seconds_left: Option<u64>,
}

/// The name and the address of a client, by which they are sorted.
pub type ClientKey = (String, Option<String>);

impl ClientStatus {
    /// The number of connections that matters to people: for an agent, those of its applications.
    #[must_use]
    pub fn shown_connections(&self) -> u64 {
        if self.kind == "agent" { self.sessions } else { self.connections }
    }

    /// Its place in a list.
    #[must_use]
    pub fn key(&self) -> ClientKey {
        (self.name.clone(), self.address.clone())
    }
}
