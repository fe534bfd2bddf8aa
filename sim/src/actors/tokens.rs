//! A replicated token that is revoked. A member that has enforced the revocation once must do so for good.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{AccessRequest, Request};
use beanpole_server::access::shown_hash;

use crate::cluster::Cluster;
use crate::world::{observer, pick, sleep, within};

const SECRET: &str = "fedcba9876543210fedcba9876543210";

/// How often a token is tried after its revocation. A denial takes half a second.
const PROBES: usize = 8;

pub async fn create_token(cluster: &Cluster, name: &str) -> Result<()> {
    let (name, hash, allow) = (name.to_owned(), shown_hash(SECRET), vec!["put=ops.*".to_owned()]);
    let request = Request::Access(AccessRequest::NewToken { name, hash, allow });
    cluster.order_at(&cluster.members(), request).await.map(drop)
}

pub fn revocation(name: &str) -> Request {
    Request::Access(AccessRequest::Revoke { name: name.to_owned() })
}

/// Whether a member accepts the token; `None` if it does not answer.
pub async fn accepts(cluster: &Cluster, member: usize, name: &str) -> Option<bool> {
    let mut client = cluster.client(member).await.ok()?;
    Some(client.ask(&format!("auth {name} {SECRET}")).await.ok()? == "AUTHORIZED")
}

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let name = format!("bot-{round}");
    create_token(cluster, &name).await?;
    // Only at these does a denial prove the revocation. Others may not have the token yet.
    let mut accepting = Vec::new();
    for member in cluster.members() {
        if accepts(cluster, member, &name).await == Some(true) {
            accepting.push(member);
        }
    }
    let mut denying = BTreeSet::new();
    for _ in (0..PROBES).filter(|_| !accepting.is_empty()) {
        let member = pick(&accepting);
        if denying.is_empty() {
            cluster.ask(member, revocation(&name)).await;
        }
        match accepts(cluster, member, &name).await {
            Some(true) => {
                ensure!(!denying.contains(&member), "member {member} accepts {name} again")
            }
            Some(false) => {
                denying.insert(member);
                observer::count("revoked token denied");
            }
            None => sleep(within(100..500)).await,
        }
    }
    Ok(())
}
