//! The client: its members, and the sessions it begins.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use beanpole_protocol::trunk::Token;

use super::error::{ClientError, End};
use super::members::Tasks;
use super::options::{Options, OptionsError};
use super::security::Security;
use super::session::Session;
use super::state::{Members, SharedSession};
use beanpole_system::random;

/// A client of the members of one cluster. Cheap to clone; all clones are the same client.
///
/// It lives as long as a clone or a session of it does.
#[derive(Clone, Debug)]
pub struct Client(Arc<Tasks>);

impl Client {
    /// A client of the members at `addresses`, each a host and a port of clients.
    ///
    /// Returns at once: connections are made behind its back, and made again when they are lost. To be
    /// called in a runtime of tokio with time and I/O.
    ///
    /// # Errors
    ///
    /// [`OptionsError`]: there are no members or more than [`MEMBERS_MAX`](super::MEMBERS_MAX), or
    /// an option is out of its range.
    pub fn connect<A: Into<String>>(
        addresses: impl IntoIterator<Item = A>,
        options: Options,
    ) -> Result<Self, OptionsError> {
        Self::connect_with(addresses, options, Security::default())
    }

    /// Like [`Self::connect`], with TLS or a token.
    ///
    /// # Errors
    ///
    /// As [`Self::connect`].
    pub fn connect_with<A: Into<String>>(
        addresses: impl IntoIterator<Item = A>,
        options: Options,
        security: Security,
    ) -> Result<Self, OptionsError> {
        let addresses: Vec<String> = addresses.into_iter().map(Into::into).collect();
        options.check(addresses.len())?;
        Ok(Self(Arc::new(Tasks::start(Members::new(addresses, options, security)))))
    }

    /// Begins a session, at the member that carries the fewest.
    ///
    /// Waits until a member can be reached. Cancelled, it leaves no session behind.
    ///
    /// # Errors
    ///
    /// [`ClientError::Ended`], if no member can be reached for as long as [`Options::patience`], most
    /// members reject the token, or a limit of the cluster is reached.
    pub async fn session(&self) -> Result<Session, ClientError> {
        let mut token = [0; 16];
        random::fill(&mut token);
        let members = &self.0.members;
        let (shared, begun) =
            SharedSession::new(Token::new(token), members.options().lease_millis());
        let session = Session::new(Arc::clone(&shared), Arc::clone(&self.0));
        members.carry(shared);
        begun.await.unwrap_or(Err(End::Closed))?;
        Ok(session)
    }

    /// The longest body that the member takes which was reached last, in bytes; 0 before the first is
    /// reached.
    #[must_use]
    pub fn job_size_max(&self) -> u32 {
        self.0.members.job_size_max()
    }

    /// How many sessions each member carries, in the order of the addresses; `None` for one that is not
    /// reached.
    #[must_use]
    pub fn sessions(&self) -> Vec<Option<usize>> {
        self.members().into_iter().map(|(_, sessions)| sessions).collect()
    }

    /// The address of each member, with what [`Self::sessions`] says of it.
    #[must_use]
    pub fn members(&self) -> Vec<(String, Option<usize>)> {
        self.0.members.sessions()
    }

    /// Replaces the addresses of the members. Sessions continue: one at a member that is left out moves when that
    /// member closes its connection. Must be called in a tokio runtime.
    ///
    /// # Errors
    ///
    /// There are no addresses, or too many.
    pub fn set_members(&self, addresses: &[String]) -> Result<(), OptionsError> {
        self.0.members.options().check(addresses.len())?;
        self.0.set_addresses(addresses);
        Ok(())
    }

    /// How many attempts to connect to a member have failed.
    #[must_use]
    pub fn dial_failures(&self) -> u64 {
        self.0.members.dial_failures.load(Ordering::Relaxed)
    }

    /// How often a connection to a member has ended.
    #[must_use]
    pub fn losses(&self) -> u64 {
        self.0.members.losses.load(Ordering::Relaxed)
    }
}
