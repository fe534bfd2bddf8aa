//! Checks the members' client ports. Joining uses only a member port, so it succeeds behind a firewall that blocks them.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::subscriber::{NoSubscriber, with_default};

use crate::commands::connection::block_on;
use beanpole_client::{Client, Options, OptionsError};
use beanpole_setup::Profile;

/// Enough for several attempts to connect.
const WAIT_MAX: Duration = Duration::from_secs(5);
const LOOK_PAUSE: Duration = Duration::from_millis(50);

/// The [`warning`] for an agent that another process runs with this profile.
pub(super) fn probe(profile: &Profile) -> Result<Option<String>, OptionsError> {
    let probe = async {
        let client = Client::connect_with(
            profile.client_addresses(),
            Options::default(),
            profile.security(),
        )?;
        Ok(warning(&client).await)
    };
    // Its log lines would pass for those of the agent.
    with_default(NoSubscriber::default(), || block_on(probe))
}

/// Waits until a new client has connected to all members. If it does not, says what follows from that.
pub(super) async fn warning(client: &Client) -> Option<String> {
    let connected = async {
        while client.sessions().contains(&None) {
            sleep(LOOK_PAUSE).await;
        }
    };
    drop(timeout(WAIT_MAX, connected).await);
    let members = client.members();
    let unreached = members.iter().filter(|(_, sessions)| sessions.is_none());
    let unreached = Vec::from_iter(unreached.map(|(address, _)| address.as_str()));
    let addresses = unreached.join(", ");
    let finding = match unreached.len() {
        0 => return None,
        count if count == members.len() => {
            format!("any member ({addresses}), so applications cannot use the queue")
        }
        _ => format!("{addresses}, so it cannot fail over there"),
    };
    Some(format!(
        "the agent cannot reach {finding}. Check `beanpole cluster status`. Unless the agent's log gives another cause, \
         open these ports in the firewall"
    ))
}
