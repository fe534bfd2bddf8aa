//! Carries an operator's requests to a running member. It knows neither Raft nor the queue.
//!
//! Messages are lines of JSON over a Unix socket in the member's data directory. It has mode 0600, because
//! requests are not checked further. `socket` is its server, and `ask` sends one request. `remote` sends them over TLS
//! instead, and `answering` serves both kinds of connection. `client` has a method for
//! each request, and `formation` waits for members that become a cluster. [`text`] makes untrusted text safe to show,
//! and [`table`], [`finished`] and [`clients`] format replies. [`attention`] has the judgments that all views share.
//! [`inheritance`] compares the rules of overlapping patterns, and [`membership`] and `rule_warnings` find likely mistakes.
//! `job_class` and `job_arguments` read the bodies of
//! frameworks, with the parser in [`php`]. [`plain`] asks any server at its client port.
//!
//! [`beanpole_protocol::admin`] defines the messages. Implementations of its trait
//! [`Administrator`](beanpole_protocol::admin::Administrator) carry out the requests.

mod answering;
mod ask;
pub mod attention;
mod client;
pub mod clients;
pub mod finished;
mod formation;
pub mod inheritance;
mod job_arguments;
mod job_class;
pub mod membership;
mod newest_generation;
pub mod php;
pub mod plain;
mod race;
mod remote;
mod rule_warnings;
mod socket;
pub mod table;
pub mod text;

pub use answering::{answer_all, write_reply};
pub use ask::{AskError, ask_within};
pub use client::{AtMember, Client, Refused, RequestError, Route, Transport};
pub use formation::{PEER_CONTACT_MAX, ask_to_the_end, status_when};
pub use job_arguments::JobArguments;
pub use job_class::{PARSED_BODY_BYTES_MAX, escaped_class, job_class, unescaped_class};
pub use newest_generation::{survey, survey_briefly};
pub use race::{HEAD_START, Race, gather};
pub use remote::{
    CA_REQUEST, FORMER_CAS_REQUEST, GREETING_WITHOUT_QUORUM, Remote, STANDING_REQUEST, fetch_ca,
    fetch_former_cas, fetch_standing,
};
pub use rule_warnings::rule_warnings;
pub use socket::AdminSocket;
