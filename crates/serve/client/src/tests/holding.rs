//! Sessions that hold jobs while no member can be reached.

use std::time::Duration;

use tokio::time::timeout;

use super::{Cluster, LONG};
use crate::{Client, End, Options, Session};

async fn holder(client: &Client) -> (Session, u64) {
    let session = client.session().await.expect("a member is there");
    session.put(0, 0, 600, "hello").await.expect("it can be put");
    let job = session.reserve().await.expect("a job is there");
    (session, job.id)
}

#[tokio::test]
async fn only_a_holder_without_a_chosen_lease_outlasts_its_patience() {
    let mut cluster = Cluster::start(1).await;
    let [unset, chosen] = [Options::default().lease, Duration::from_secs(10)].map(|lease| {
        let options = Options { lease, patience: Duration::from_secs(1), ..Options::default() };
        Client::connect([cluster.members[0].address.to_string()], options).unwrap()
    });
    let ((kept, job), (closed, closed_job)) = (holder(&unset).await, holder(&unset).await);
    let ((leased, _), idle) = (holder(&chosen).await, unset.session().await.unwrap());
    cluster.members[0].kill().await;
    timeout(LONG, closed.close()).await.expect("its user waits no longer than the patience");
    for session in [leased, idle] {
        assert_eq!(timeout(LONG, session.ended()).await, Ok(End::Unavailable));
    }
    cluster.members[0].restart().await;
    kept.delete(job).await.expect("the job is still held");
    let freed = timeout(LONG, kept.reserve()).await.expect("the close has arrived after all");
    assert_eq!(freed.unwrap().id, closed_job);
}
