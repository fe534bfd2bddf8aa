//! The incarnation of this member that signs its ops. See `cluster/liveness/incarnations` for
//! how the next one begins.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use beanpole_queue::{Incarnation, MemberId};

/// How the ops of a member are signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature {
    /// The member.
    pub member: MemberId,
    /// Its incarnation.
    pub incarnation: Incarnation,
}

/// The present incarnation of this member. It can end while the process runs: when the cluster took
/// the member for dead, or when a snapshot has skipped the outcomes of its ops.
#[derive(Debug)]
pub struct OwnIncarnation {
    member: MemberId,
    incarnation: AtomicU64,
    /// It has ended, and the next one has not begun.
    is_over: AtomicBool,
    ended: Notify,
}

impl OwnIncarnation {
    /// The incarnation of `signature`.
    pub fn new(signature: Signature) -> Self {
        Self {
            member: signature.member,
            incarnation: AtomicU64::new(signature.incarnation.0),
            is_over: AtomicBool::new(false),
            ended: Notify::new(),
        }
    }

    /// This member.
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// How ops are signed at present.
    pub fn signature(&self) -> Signature {
        let incarnation = Incarnation(self.incarnation.load(Ordering::Acquire));
        Signature { member: self.member, incarnation }
    }

    /// True if the present incarnation has ended: its clients are closed, and new ones must wait
    /// for the next.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Ends the present incarnation. Returns false if it had ended already.
    pub fn end(&self) -> bool {
        let was_over = self.is_over.swap(true, Ordering::AcqRel);
        self.ended.notify_one();
        !was_over
    }

    /// Completes when the present incarnation has ended.
    pub async fn ended(&self) {
        while !self.is_over() {
            self.ended.notified().await;
        }
    }

    /// Begins the next incarnation. Its number must be durable.
    pub fn begin(&self, incarnation: Incarnation) {
        let before = self.incarnation.swap(incarnation.0, Ordering::AcqRel);
        self.is_over.store(false, Ordering::Release);
        assert!(before < incarnation.0, "incarnations only grow: {before}, {incarnation:?}");
    }
}
