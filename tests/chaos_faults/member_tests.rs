//! Members that lead, come and go.

use beanpole_chaos::faults::{Kind, Target};

use super::scene::{only, suffer, suffer_plainly};
use crate::support::{ClusterOptions, cluster_options};

#[test]
#[ignore = "release: long"]
fn leadership_is_handed_to_another() {
    suffer_plainly(Kind::Transfer, Target::Leader, |cluster, installed| {
        assert!(installed.members.is_empty());
        let leader = cluster.leader();
        assert!(installed.note.ends_with(&format!("to {leader}")), "{}", installed.note);
    });
}

#[test]
#[ignore = "release: long"]
fn a_member_that_lost_its_data_is_replaced_at_its_address() {
    suffer_plainly(Kind::Replace, Target::Leader, |cluster, installed| {
        assert!(!cluster.is_running(only(installed)));
    });
}

#[test]
#[ignore = "release: long"]
fn one_member_grows_to_three_over_cables() {
    for has_cables in [false, true] {
        let options = ClusterOptions { members: 1, has_cables, ..cluster_options() };
        suffer(Kind::Grow, Target::One(0), options, |cluster, _| {
            assert_eq!(cluster.member_count(), 3);
        });
    }
}
