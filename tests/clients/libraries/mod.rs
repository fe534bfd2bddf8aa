//! Tests popular client libraries with a server, with an agent, and with several members.
//!
//! Their packages contain no test suites, so the scripts are written for these tests. Their names begin with
//! that of the library. `recipes/` shows how a program with each library can change to another member itself.

mod account;
mod crew;
mod lasting_tests;
mod library;
mod plain_tests;
mod recipe_tests;
mod tour_tests;

use crate::support::{Cluster, ClusterOptions, cluster_options};

/// Three members that accept nothing but TLS from each other and from agents.
fn private_cluster() -> Cluster {
    let options = ClusterOptions { has_tls: true, ..cluster_options() };
    Cluster::start_with(options).expect("nothing special is asked for")
}
