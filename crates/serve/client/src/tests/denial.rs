//! A member that rejects the token.

use std::time::Duration;

use beanpole_protocol::{Credentials, DENIED};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};

use super::LONG;
use crate::{Client, ClientError, End, Options, Security};

#[tokio::test]
async fn the_grace_period_starts_at_the_first_rejection_and_continues_while_connections_are_closed()
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [listener.local_addr().unwrap().to_string()];
    let security = Security::default().credentials(Credentials::new(b"app secret").unwrap());
    let client = Client::connect_with(addresses, Options::default(), security).unwrap();
    // The outage is longer than the grace period.
    let (outage_end, mut rejected_at) = (Instant::now() + Duration::from_secs(5), None);
    let member = async {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            while stream.read_u8().await.is_ok_and(|byte| byte != b'\n') {}
            if rejected_at.is_none() && Instant::now() > outage_end {
                rejected_at = Some(Instant::now());
                stream.write_all(DENIED).await.unwrap();
            }
        }
    };
    let session = tokio::select! {
        session = timeout(LONG, client.session()) => session.expect("it gives up before its patience ends"),
        () = member => unreachable!(),
    };
    assert!(matches!(session, Err(ClientError::Ended(End::Unavailable))), "{session:?}");
    assert!(rejected_at.unwrap().elapsed() >= Duration::from_secs(1));
}
