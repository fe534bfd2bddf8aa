//! Clusters that form and repair themselves from a declaration. `packaging/helm/test` runs one on Kubernetes.

mod client_tests;
mod disaster_tests;
mod membership_tests;
mod mistake_tests;
mod operator_tests;
mod replacement_tests;
mod scene;
mod stranger_tests;
mod upgrade_tests;
