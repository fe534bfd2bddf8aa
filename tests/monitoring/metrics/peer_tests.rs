//! Failures to reach another member are counted and logged with their cause.

use super::{get_until, member_port};
use crate::support::{Cluster, ClusterOptions, cluster_options, wait_for_log};

#[test]
fn a_follower_reports_why_it_cannot_reach_the_other_follower() {
    let flags = ["--metrics", "0"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start_with(ClusterOptions { flags, ..cluster_options() }).unwrap();
    let expect = |cluster: &Cluster, cause: &str, text: &str| {
        let metric = format!("beanpole_peer_failures_total{{cause=\"{cause}\"}}");
        get_until(member_port(cluster, 1), "/metrics", |it| it.value(&metric) >= Some(1.0));
        let line = format!("cannot reach member 3 at {}: {text}", cluster.member_address(2));
        wait_for_log(|| cluster.log(1), &line);
    };
    cluster.kill(2);
    expect(&cluster, "refused", "connection refused");
    cluster.begin_anew(2).unwrap();
    expect(&cluster, "wrong_peer", "rejected: not a member yet");
}
