//! DNS faults. They affect the names of the target, and must not stop any member.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::scene::{Scene, hurting, production};
use super::{FaultError, Installed, Kind};
use beanpole_testbed::{Cluster, DnsAnswer, Random};

/// The delay of slow answers: more than a member waits for a link, less than the C library waits.
const DELAY_MILLISECONDS: std::ops::Range<u64> = 2_000..4_000;

pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let router = production(cluster)?.router;
    let delay = Duration::from_millis(random.within(DELAY_MILLISECONDS));
    let error = random.pick(&[DnsAnswer::ServerFailure, DnsAnswer::NoSuchName]);
    let answer = |address| match scene.plan.kind {
        Kind::DnsSlow => DnsAnswer::Address(address, delay),
        Kind::DnsError => error,
        Kind::DnsStale => DnsAnswer::Address(router, Duration::ZERO),
        _ => DnsAnswer::Timeout,
    };
    let members = scene.members.clone();
    set(cluster, &members, answer)?;
    let note = format!("{:?}", answer(cluster.ip(members[0])));
    Ok(hurting(&[], note, move |cluster| {
        set(cluster, &members, |address| DnsAnswer::Address(address, Duration::ZERO))
    }))
}

fn set(
    cluster: &Cluster,
    members: &[usize],
    answer: impl Fn(Ipv4Addr) -> DnsAnswer,
) -> Result<(), FaultError> {
    for &member in members {
        production(cluster)?.set_dns(member, answer(cluster.ip(member)));
    }
    Ok(())
}
