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
    let mut answers: Vec<Neighbor> =
        join_all(known.iter().cloned().map(ask)).await.into_iter().flatten().collect();
    // Members before 0.5.0 do not say whether they have a quorum, so they are counted.
    let is_majority = 2 * answers.len() > known.len();
    answers
        .iter_mut()
        .filter(|it| it.cluster.is_empty())
        .for_each(|it| it.has_quorum = is_majority);
    let Some(own) = own else { return Neighbors { answers, caller: None } };
    let caller = timeout(PEER_CONTACT_MAX, first_caller(own)).await.ok().flatten();
    // The known members may all have been replaced. A new one most likely has the same port.
    if let Some(ip) = caller {
        let answer = ask(SocketAddr::new(ip, own.member_port()).to_string()).await;
        answers.extend(answer.filter(|it| !it.cluster.is_empty()));
    }
    Neighbors { answers, caller: caller.map(|ip| ip.to_string()) }
}

async fn ask(address: String) -> Option<Neighbor> {
    let asked = async {
        tokio::join!(fetch_ca(&address), fetch_former_cas(&address), fetch_standing(&address))
    };
    let (ca, former, standing) = timeout(ASK_LIMIT, asked).await.ok()?;
    let (ca, former) = (ca.ok().filter(|it| !it.is_empty())?, former.unwrap_or_default());
    let is_older = standing.is_none();
    let standing = standing.unwrap_or_default();
    // An unknown generation must not pass for a superseded one.
    let generation = if is_older { u64::MAX } else { standing.generation };
    let lineage = Lineage {
        is_declared: standing.is_declared,
        ..Lineage::of(&ca, certificates(&former), generation)
    };
    Some(Neighbor { address, cluster: standing.cluster, lineage, has_quorum: standing.has_quorum })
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
