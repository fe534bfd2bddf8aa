//! Finds running members without any credentials, which this host may have lost.
//!
//! The answers are not authenticated. They can cause a refusal, but never make a host trust anybody.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::intent::{Neighbor, Neighbors};
use crate::configuration::MemberAddress;
use crate::trust::Lineage;
use beanpole_admin::{PEER_CONTACT_MAX, fetch_ca, fetch_former_cas, fetch_standing};
use beanpole_link::LINK_BYTE;
use beanpole_tls::certificates;

/// How long a member may take to answer, including the DNS lookup.
const ASK_LIMIT: Duration = Duration::from_secs(8);

/// The most connections whose first byte is awaited at the same time, and the most addresses that are asked.
const CONNECTIONS_MAX: usize = 64;

/// Listens at the host's `own` address for a moment, and asks the members at the `known` ones.
pub(super) async fn find(own: Option<&MemberAddress>, known: Vec<String>) -> Neighbors {
    let known: BTreeSet<String> =
        known.into_iter().filter(|it| !it.is_empty()).take(CONNECTIONS_MAX).collect();
    let mut found = Neighbors::default();
    for answer in join_all(known.into_iter().map(ask)).await.into_iter().flatten() {
        match answer {
            Ok(neighbor) => found.answers.push(neighbor),
            Err(address) => found.unknown = Some(address),
        }
    }
    let Some(own) = own else { return found };
    // The known members may all have been replaced. A new one most likely has the same port.
    if let Ok(Some(ip)) = timeout(PEER_CONTACT_MAX, first_caller(own)).await {
        let answer = ask(SocketAddr::new(ip, own.member_port()).to_string()).await;
        found.answers.extend(answer.and_then(Result::ok));
        found.caller = Some(ip.to_string());
    }
    found
}

/// `None` if no member runs at `address`. The error is that address, if the member does not tell its standing.
async fn ask(address: String) -> Option<Result<Neighbor, String>> {
    let asked = async {
        tokio::join!(fetch_ca(&address), fetch_former_cas(&address), fetch_standing(&address))
    };
    let (ca, former, standing) = timeout(ASK_LIMIT, asked).await.ok()?;
    let (ca, former) = (ca.ok().filter(|it| !it.is_empty())?, former.unwrap_or_default());
    let Some(standing) = standing else { return Some(Err(address)) };
    let lineage = Lineage {
        is_declared: standing.is_declared,
        ..Lineage::of(&ca, certificates(&former), standing.generation)
    };
    Some(Ok(Neighbor {
        address,
        cluster: standing.cluster,
        lineage,
        has_quorum: standing.has_quorum,
    }))
}

/// The first member that dials `own`. If the port cannot be bound, the start of the server reports that.
async fn first_caller(own: &MemberAddress) -> Option<IpAddr> {
    let listener = TcpListener::bind(own.member_listen()).await.ok()?;
    let mut greetings = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if greetings.len() < CONNECTIONS_MAX => {
                let (mut stream, from) = accepted.ok()?;
                greetings.push(async move { (stream.read_u8().await.ok(), from.ip().to_canonical()) });
            }
            // Agents and health checks connect too.
            Some((byte, ip)) = greetings.next() => if byte == Some(LINK_BYTE) {
                return Some(ip);
            }
        }
    }
}
