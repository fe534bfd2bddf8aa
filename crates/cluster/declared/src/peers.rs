//! The state that outlasts the phases of a declared process, and the survey of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;

use crate::declaration::Declaration;
use crate::report::{Answer, MemberReport, Promise, Question, Report, Stop, Survey};
use crate::wire;
use beanpole_system::endpoint::Endpoint;

/// The pause between two surveys.
pub(crate) const ROUND: Duration = Duration::from_secs(1);

/// The pause while something is about to change.
pub(crate) const SHORT_ROUND: Duration = Duration::from_millis(250);

/// The most names whose addresses are cached.
const ENDPOINTS_MAX: usize = 64;

/// One process of a declared cluster.
pub struct Peers {
    pub(crate) address: String,
    declaration: Mutex<Arc<Declaration>>,
    endpoints: Mutex<BTreeMap<String, Endpoint>>,
    /// Why the process cannot do what is declared, by the source of the problem.
    problems: Mutex<BTreeMap<Source, String>>,
    pub(crate) promise: Mutex<Option<Promise>>,
    pub(crate) stop: Mutex<Stop>,
    /// The addresses that this leader gives a member id.
    pub(crate) admitted: Mutex<BTreeSet<String>>,
    /// Stays set, so that growing a cluster of one interrupts no producer.
    pub(crate) takes_puts: AtomicBool,
    /// The last report of this member, which is still needed when its server has ended.
    pub(crate) own: Mutex<Option<MemberReport>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    File,
    Membership,
    Change,
    Restore,
    Rules,
    Stop,
}

impl Peers {
    /// `address` is the member address of this process, as the lists have it.
    pub fn new(address: String, declaration: Declaration) -> Arc<Self> {
        Arc::new(Self {
            address,
            declaration: Mutex::new(Arc::new(declaration)),
            endpoints: Mutex::default(),
            problems: Mutex::default(),
            promise: Mutex::default(),
            stop: Mutex::default(),
            admitted: Mutex::default(),
            takes_puts: AtomicBool::new(false),
            own: Mutex::default(),
        })
    }

    /// The declaration in force.
    pub fn declaration(&self) -> Arc<Declaration> {
        Arc::clone(&self.declaration.lock())
    }

    /// Replaces the declaration. After an error, the previous one stays in force.
    pub fn declare(&self, read: Result<Declaration, String>) {
        let error = match &read {
            Ok(new) => {
                new.invalid_table.as_ref().map(|why| format!("ignoring an invalid table: {why}"))
            }
            Err(why) => Some(format!("keeping the last valid declaration: {why}")),
        };
        self.note(Source::File, error);
        if let Some(new) = read.ok().filter(|new| *new != *self.declaration()) {
            tracing::info!(target: "beanpole", peers = new.peers.join(","), "reloaded the declaration");
            *self.declaration.lock() = Arc::new(new);
        }
    }

    /// What keeps this process from doing what is declared.
    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().values().cloned().collect()
    }

    /// Sets or clears a problem, and logs a new one.
    pub(crate) fn note(&self, source: Source, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match problem {
            None => drop(problems.remove(&source)),
            Some(text) if problems.get(&source) == Some(&text) => {}
            Some(text) => {
                tracing::warn!(target: "beanpole", "{text}");
                problems.insert(source, text);
            }
        }
    }

    pub(crate) fn report(&self, member: Option<MemberReport>) -> Report {
        let declaration = self.declaration();
        Report {
            address: self.address.clone(),
            peers: declaration.list(),
            rules_digest: declaration.rules_digest(),
            promise: self.promise.lock().clone(),
            member,
        }
    }

    /// Asks the listed peers and those at `more` addresses, but not this process.
    pub(crate) async fn survey(&self, more: impl IntoIterator<Item = String>) -> Survey {
        let mut addresses = self.declaration().list();
        addresses.extend(more);
        addresses.remove(&self.address);
        let asker = self.own.lock().as_ref().map(|it| (it.cluster.clone(), it.id));
        let question = &Question::Report { asker };
        let reports = addresses.into_iter().map(|address| async move {
            let report = self.ask(&address, question).await.and_then(|answer| match answer {
                Answer::Report(report) => Ok(report),
                other => Err(wire::refusal(other)),
            });
            (address, report)
        });
        join_all(reports).await.into_iter().collect()
    }

    pub(crate) async fn ask(&self, address: &str, question: &Question) -> Result<Answer, String> {
        let endpoint = {
            let mut endpoints = self.endpoints.lock();
            if endpoints.len() == ENDPOINTS_MAX {
                endpoints.clear();
            }
            endpoints.entry(address.to_owned()).or_insert_with(|| Endpoint::new(address)).clone()
        };
        wire::ask(&endpoint, &self.declaration().secret, question).await
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("address", &self.address).finish_non_exhaustive()
    }
}
