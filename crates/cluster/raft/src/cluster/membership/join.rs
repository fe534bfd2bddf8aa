//! The joining node's side of a join. The leader's side is `add_member`.

use std::time::Duration;

use crate::cluster::rpc::messages::{self, WelcomeMessage, kind};
use beanpole_coordination::versions::{MemberInfo, VERSION};
use beanpole_link::{Link, LinkError, MemberPort, Secret};
use beanpole_wal::Owner;

/// The timeout for each message from the leader.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until the leader of a cluster adds this node. Returns the cluster's id and the new member
/// id, which the caller must still persist.
pub async fn invited(port: &MemberPort, secret: &Secret) -> Owner {
    loop {
        let (link, cluster) = port.next_join(secret).await;
        match welcomed(link).await {
            Ok(Some(member)) => return Owner { cluster, member },
            // The leader has told the operator why; this process keeps waiting.
            Ok(None) => tracing::info!("a member connected but did not add this node"),
            Err(error) => tracing::info!(%error, "a member disconnected while adding this node"),
        }
    }
}

async fn welcomed(link: Link) -> Result<Option<u64>, LinkError> {
    let (mut reader, mut writer) = link.split();
    let Some(mut frame) = reader.next_within(WELCOME_TIMEOUT).await? else { return Ok(None) };
    if frame.kind == kind::HELLO {
        let info = MemberInfo { client_address: String::new(), version: VERSION.to_owned() };
        writer.feed(kind::HELLO, frame.id, &messages::bytes(&info));
        writer.flush().await?;
        let Some(next) = reader.next_within(WELCOME_TIMEOUT).await? else { return Ok(None) };
        frame = next;
    }
    let Ok(message) = messages::read::<WelcomeMessage>(&frame.body) else { return Ok(None) };
    if frame.kind != kind::WELCOME {
        return Ok(None);
    }
    writer.feed(kind::WELCOME, frame.id, &[]);
    writer.flush().await?;
    Ok(Some(message.member))
}
