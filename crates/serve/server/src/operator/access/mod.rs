//! Who may do what. `remote` authenticates callers on the member port. `requests`, `permitting`, `revoking` and `fleets`
//! change tokens as `credentials` decides. `rotation` replaces the cluster's keys, and `recovery` puts them into backups.
//! `declared` connects the member to its peer list.

pub(super) mod credentials;
pub(super) mod declared;
pub(super) mod fleets;
pub(super) mod permitting;
pub(super) mod recovery;
pub(super) mod remote;
pub(super) mod requests;
pub(super) mod revoking;
pub(super) mod rotation;
