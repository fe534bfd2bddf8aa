//! Reads the state of members, from themselves and from the kernel.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use super::admin;
use crate::MemoryGroup;
use crate::clock::Moment;

/// The state of a member at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberSample {
    /// Its index.
    pub member: u32,
    /// When.
    pub at: Moment,
    /// Whether its process existed, frozen or not.
    pub is_running: bool,
    /// Its resident memory, bytes.
    pub resident_bytes: Option<u64>,
    /// The most memory that its control group has used, bytes.
    pub group_bytes_max: Option<u64>,
    /// How many processes the kernel has killed in its control group for lack of memory.
    pub oom_kills: Option<u64>,
    /// Its id in the cluster, 0 while it has none.
    pub id: Option<u64>,
    /// The id of the leader that it knows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: Option<u64>,
    /// The index of the last entry that it has applied.
    pub applied_index: Option<u64>,
    /// A hash of its state at that entry.
    pub digest: Option<String>,
}

/// Reads the state of members. It can be used while another thread changes the cluster.
#[derive(Clone, Debug, Default)]
pub struct Watch(Arc<Mutex<Vec<Watched>>>);

/// What is needed to read the state of a member.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    pub(super) data: PathBuf,
    /// The id of its process; 0 while there is none.
    pub(super) pid: Arc<AtomicU32>,
    pub(super) group: Option<Arc<MemoryGroup>>,
}

impl Watch {
    /// How many members there are.
    pub fn member_count(&self) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// The state of a member. Takes up to half a second if it does not answer.
    ///
    /// # Panics
    ///
    /// There is no such member.
    pub fn sample(&self, member: usize, at: Moment) -> MemberSample {
        let watched = self.0.lock().unwrap_or_else(PoisonError::into_inner)[member].clone();
        let pid = Some(watched.pid.load(Ordering::Relaxed)).filter(|&pid| pid != 0);
        let process = pid.and_then(Process::look);
        let can_answer = process.as_ref().is_some_and(|process| !process.is_stopped);
        let view = can_answer.then(|| admin::status(&watched.data).ok()).flatten();
        let applied = view.as_ref().and_then(|view| view.applied.as_ref());
        MemberSample {
            member: u32::try_from(member).expect("a cluster has few members"),
            at,
            is_running: process.is_some(),
            resident_bytes: process.and_then(|process| process.resident_bytes),
            group_bytes_max: watched.group.as_ref().and_then(|group| group.peak_bytes()),
            oom_kills: watched.group.as_ref().map(|group| group.oom_kills()),
            id: view.as_ref().map(|view| view.this_member),
            leader: view.as_ref().and_then(|view| view.leader),
            term: view.as_ref().map(|view| view.term),
            applied_index: applied.map(|applied| applied.index),
            digest: applied.map(|applied| applied.digest.clone()),
        }
    }

    pub(super) fn add(&self, watched: Watched) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(watched);
    }
}

/// The state of a process, according to the kernel.
struct Process {
    is_stopped: bool,
    resident_bytes: Option<u64>,
}

impl Process {
    /// Reads the state. `None` if the process does not exist, or has ended and was not waited for.
    fn look(pid: u32) -> Option<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
        let state = field("State:")?.trim().chars().next()?;
        let resident = field("VmRSS:").and_then(|text| text.trim().strip_suffix("kB"));
        let kibibytes = resident.and_then(|text| text.trim().parse::<u64>().ok());
        let resident_bytes = kibibytes.map(|kibibytes| kibibytes * 1024);
        (!['Z', 'X'].contains(&state)).then_some(Self { is_stopped: state == 'T', resident_bytes })
    }
}
