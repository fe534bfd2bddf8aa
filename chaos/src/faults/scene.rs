//! The types that all kinds of faults share: a planned fault, and an installed one.

use super::{FaultError, Kind, Target, up};
use crate::history::Audit;
use beanpole_testbed::{Cluster, Production, Random};

/// A fault to install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// What happens.
    pub kind: Kind,
    /// To which members.
    pub target: Target,
}

impl Plan {
    /// This kind of fault, with a random target among those that are possible.
    pub fn any_of(kind: Kind, random: &mut Random) -> Self {
        Self { kind, target: random.pick(kind.targets()) }
    }
}

impl std::fmt::Display for Plan {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} of {}", self.kind.name(), self.target)
    }
}

/// A fault that was installed.
pub struct Installed {
    /// The indexes of the members that are hurt, in order. All others have to go on serving.
    pub members: Vec<u32>,
    /// What was done, and what clients may notice of it.
    pub note: String,
    /// How the cluster has reacted, if the fault checks that. Complete once the fault is undone.
    pub audits: Vec<Audit>,
    /// A last check while the fault is in effect.
    last_audit: Option<Check>,
    /// Undoes the fault. `None` once that is done.
    undo: Option<Change>,
    /// Repairs what `undo` does not. `None` if nothing is left to repair.
    mend: Option<Change>,
}

/// A check of a cluster.
type Check = Box<dyn FnOnce(&mut Cluster) -> Audit + Send>;

/// A change of a cluster.
type Change = Box<dyn FnOnce(&mut Cluster) -> Result<(), FaultError> + Send>;

/// Heals faults that were in effect together, the last one first. All are undone before it waits for members,
/// because each fault may keep the members of another from serving again.
///
/// # Errors
///
/// [`FaultError::NotHealed`].
pub fn heal_all(faults: &mut [Installed], cluster: &mut Cluster) -> Result<(), FaultError> {
    for fault in faults.iter_mut().rev() {
        fault.take_back(cluster)?;
    }
    for fault in faults.iter_mut().rev() {
        if let Some(mend) = fault.mend.take() {
            mend(cluster)?;
        }
    }
    faults.iter().try_for_each(|fault| up::wait(cluster, &fault.hurt()))
}

impl Installed {
    /// Undoes the fault, and waits up to [`UP_WITHIN`](super::UP_WITHIN) until all members that it hurt serve.
    ///
    /// # Errors
    ///
    /// [`FaultError::NotHealed`].
    pub fn heal(self, cluster: &mut Cluster) -> Result<(), FaultError> {
        heal_all(&mut [self], cluster)
    }

    /// Undoes the fault, and starts the members that it ended, without waiting for them.
    ///
    /// # Errors
    ///
    /// [`FaultError::NotHealed`].
    pub fn take_back(&mut self, cluster: &mut Cluster) -> Result<(), FaultError> {
        self.audits.extend(self.last_audit.take().map(|check| check(cluster)));
        if let Some(undo) = self.undo.take() {
            undo(cluster)?;
        }
        up::start(cluster, &self.hurt());
        Ok(())
    }

    /// Adds a repair, which follows after the fault is undone.
    pub(super) fn mended_by(
        mut self,
        mend: impl FnOnce(&mut Cluster) -> Result<(), FaultError> + Send + 'static,
    ) -> Self {
        self.mend = Some(Box::new(mend));
        self
    }

    /// Adds a check, which runs just before the fault is undone.
    pub(super) fn audited_by(
        mut self,
        check: impl FnOnce(&mut Cluster) -> Audit + Send + 'static,
    ) -> Self {
        self.last_audit = Some(Box::new(check));
        self
    }

    fn hurt(&self) -> Vec<usize> {
        self.members.iter().map(|&place| place as usize).collect()
    }
}

impl std::fmt::Debug for Installed {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { members, note, .. } = self;
        out.debug_struct("Installed")
            .field("members", members)
            .field("note", note)
            .finish_non_exhaustive()
    }
}

/// The plan of a fault with its members.
pub(super) struct Scene {
    pub(super) plan: Plan,
    /// The indexes of the members that it hurts.
    pub(super) members: Vec<usize>,
}

impl Scene {
    /// Checks that all members of the fault have disks of their own.
    pub(super) fn require_disks(&self, cluster: &Cluster) -> Result<(), FaultError> {
        let disk = |&member: &usize| cluster.disk(member).map(drop).map_err(FaultError::missing);
        self.members.iter().try_for_each(disk)
    }

    /// The installed fault, which hurts its members.
    pub(super) fn installed(
        &self,
        note: impl Into<String>,
        undo: impl FnOnce(&mut Cluster) -> Result<(), FaultError> + Send + 'static,
    ) -> Installed {
        hurting(&self.members, note, undo)
    }

    /// The installed fault, which only needs its members to be started again.
    pub(super) fn installed_until_started(&self, note: impl Into<String>) -> Installed {
        self.installed(note, |_| Ok(()))
    }
}

/// Checks that these members serve: others would not answer.
pub(super) fn require_work(cluster: &mut Cluster, members: &[usize]) -> Result<(), FaultError> {
    match members.iter().find(|&&member| !cluster.is_at_work(member)) {
        None => Ok(()),
        Some(member) => Err(FaultError::hindered(format!("member {member} does not work"))),
    }
}

/// The resolver, for a fault that needs the production setup.
pub(super) fn production(cluster: &Cluster) -> Result<&Production, FaultError> {
    cluster.production().map_err(FaultError::missing)
}

/// An installed fault that hurts these members.
pub(super) fn hurting(
    members: &[usize],
    note: impl Into<String>,
    undo: impl FnOnce(&mut Cluster) -> Result<(), FaultError> + Send + 'static,
) -> Installed {
    let place = |&member: &usize| u32::try_from(member).expect("a cluster has few members");
    let members = members.iter().map(place).collect();
    Installed {
        members,
        note: note.into(),
        undo: Some(Box::new(undo)),
        mend: None,
        audits: Vec::new(),
        last_audit: None,
    }
}
