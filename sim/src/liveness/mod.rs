//! The liveness phase, which checks P19. A seed chooses a quorum, heals only what that needs, and leaves all other
//! faults as they are. Then it changes the quorum, so that a member which was left behind has to return.

mod ailments;
pub mod burst;
mod service;

use std::rc::Rc;

use anyhow::{Context, Result};

pub use self::ailments::{Ailment, LINKS, Sickness, Strain, Ways};
pub use self::service::{Bounds, Pair, expect_service, term, usage_of_all};
use crate::cluster::Cluster;
use crate::world::{Ending, observer, once_in, pick, shuffle, sleep, within};

type Ailments = Vec<(usize, Ailment)>;

/// Runs the phase, and heals everything. The main agent must be running.
pub async fn run(cluster: &Rc<Cluster>) -> Result<()> {
    let (sickness, strain) = (Sickness::of(cluster), Strain::draw(cluster));
    let mut members = cluster.members();
    shuffle(&mut members);
    if let Some(leader) = cluster.leader_now().await.filter(|_| once_in(2)) {
        members.sort_by_key(|member| *member == leader);
    }
    let quorum_size = members.len() / 2 + 1;
    let mut ailments = draw(cluster, &members[quorum_size..]);
    if once_in(2) {
        sickness.set(&strain, &[&ailments[..], &draw(cluster, &members[..quorum_size])].concat());
        sleep(within(200..4_000)).await;
    }
    let suffer = async |quorum: &[usize], ailments: &Ailments| {
        sickness.set(&strain, ailments);
        let served = expect_service(cluster, quorum, Bounds::under(&strain.beside(ailments))).await;
        served.with_context(|| format!("the quorum {quorum:?} beside {ailments:?}, {strain:?}"))
    };
    suffer(&members[..quorum_size], &ailments).await?;
    let mut remaining = Vec::new();
    if ailments.iter().any(|(_, ailment)| ailment.is_of_disk()) {
        let limit = Bounds::under(&strain.beside(&ailments)).recovery;
        remaining =
            burst::work_off(cluster, limit).await.with_context(|| format!("{ailments:?}"))?;
        suffer(&members[..quorum_size], &ailments).await?;
    }

    // The last member returns, and one of the quorum takes its place.
    let (last, leaving) = (members.len() - 1, within(0..quorum_size as u64) as usize);
    members.swap(last, leaving);
    let (returning, leaving) = (members[leaving], members[last]);
    let stays_full = ailments.contains(&(returning, Ailment::FullDisk));
    ailments.retain(|(member, _)| *member != returning);
    // If members keep hardly a job in memory, every checkpoint needs run files, and so free space.
    if stays_full && cluster.setup.hot_bytes_max.is_none() {
        let down = Ailment::Down(pick(&[Ending::Kill, Ending::PowerLoss]));
        let ailments = [&ailments[..], &[(returning, Ailment::FullDisk), (leaving, down)]].concat();
        sickness.set(&strain, &ailments);
        let finished =
            burst::finish(cluster, &remaining, Bounds::under(&strain.beside(&ailments)).recovery)
                .await;
        finished.with_context(|| format!("{ailments:?}, {strain:?}"))?;
        observer::count("jobs finished with a full member in the quorum");
    }
    ailments.extend(draw(cluster, &[leaving]));
    suffer(&members[..quorum_size], &ailments).await?;
    sickness.heal();
    Ok(())
}

/// Mostly one ailment for each of these members, and sometimes none or two.
fn draw(cluster: &Cluster, members: &[usize]) -> Ailments {
    let of = |&member: &usize| {
        let count = pick(&[0, 1, 1, 1, 1, 1, 2, 2]);
        (0..count).map(move |_| (member, Ailment::draw(cluster, member)))
    };
    members.iter().flat_map(of).collect()
}
