//! The web console: pages to inspect the queue and edit jobs.
//!
//! It is served by the port for metrics, in the thread of that port. All that it shows and does are requests of the
//! admin socket, which `member` sends to the runtime of the server. `site` lets requests in and finds their page in
//! `pages`. `guard` and `sessions` say who may look and act, after a login by `password` or `link`. `submissions` sees to it
//! that a form acts once. `change` makes changes of many jobs, `undo` takes them back, `journal` remembers who made them, and `tube_histories` has the figures for the plots of tubes.
//! Members keep those of the overview.
//!
//! `beanpole console` serves the same pages on an operator's machine. There `cluster` sends the requests to a remote
//! member, and keeps that member's metrics.
//!
//! Names and bodies are from strangers. Only templates write HTML, and they escape all that is put into them.

mod body;
mod change;
mod cluster;
mod cookies;
mod failure;
mod fields;
mod guard;
mod journal;
mod link;
mod member;
mod pages;
mod password;
mod plot;
mod reply;
mod sessions;
mod site;
mod state;
mod submissions;
mod trash;
mod tube_histories;
mod undo;
mod words;

pub use guard::{Peer, names_foreign_host};
pub use password::{Password, PasswordError};
pub use site::answer;
pub use state::{Console, PAGES_MAX};

/// Is in the addresses of style and script, so that browsers load them again after an upgrade.
const VERSION: &str = env!("CARGO_PKG_VERSION");
