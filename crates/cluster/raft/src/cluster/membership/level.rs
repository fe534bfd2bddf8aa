//! Raises the cluster's level: the newest set of log records and rules that all members support.
//! Levels let releases be mixed during a rolling upgrade.
//!
//! The leader raises the level a day after every other member runs a version that supports the next one,
//! or when an operator finishes the upgrade. `floor` has the rule for data that is older than the last release.
//! There are two phases. First, each member marks its data directory, so that no older version can
//! start in it. Then a log entry activates the level. A member that was downgraded in the meantime
//! refuses to mark its directory, which blocks the change. A crash between the phases leaves
//! directories marked for a level that is not active yet. They remain usable, and the next attempt
//! continues from there.
//!
//! A member that joins later marks its directory before it applies that entry, or a snapshot that
//! includes it. A process that does not support the active level can neither join nor serve
//! clients.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::refusal::{Refusal, until};
use crate::cluster::rpc::messages::{self, LevelMessage, kind};
use crate::cluster::rpc::queries;
use crate::types::{Entry, Payload};
use beanpole_coordination::versions::{MemberInfo, TooOld, known_by};
use beanpole_link::{Caller, Frame, LinkError};
use beanpole_protocol::admin::{Contact, HoldsBack, Reply, Request, SetupReply, SetupRequest};
use beanpole_queue::{Level, Part};
use beanpole_system::periodic;
use beanpole_system::task;
use beanpole_wal::error::StorageError;
use beanpole_wal::identity;

const _: () = assert!(identity::FORMAT_NEWEST == Level::NEWEST.0, "a format for each level");

/// How often to check whether the level can be raised.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait after a failed attempt.
const RETRY: Duration = Duration::from_secs(1);

/// How long a member may take to mark its directory.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a joining node may take to report its version.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the level may take to rise once an operator has finished the upgrade.
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, thiserror::Error)]
pub(in crate::cluster) enum MarkError {
    #[error(
        "the cluster is at level {asked}, but this beanpole supports at most {known}: upgrade it \
         to the version of the other members",
        known = Level::NEWEST.0
    )]
    Unknown { asked: u32 },
    #[error(transparent)]
    Directory(#[from] StorageError),
}

/// The inputs to the decision whether to raise the level.
struct Facts {
    next: Level,
    /// The level for which this member's directory is marked.
    marked: Level,
    /// The longest downgrade window of any member.
    window: Duration,
    /// The version of each other member; `None` if it is unreachable.
    others: BTreeMap<u64, Option<String>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Raise,
    /// The level can be raised after this long.
    Wait(Duration),
    /// These members do not support the next level, or are unreachable.
    HeldBack(Vec<HoldsBack>),
}

impl Facts {
    fn decide(self) -> Decision {
        let knows = |version: &Option<String>| {
            version.as_ref().is_some_and(|version| known_by(version) >= self.next)
        };
        let hold_back = self.others.into_iter().filter(|(_, version)| !knows(version));
        let held_back: Vec<_> =
            hold_back.map(|(member, version)| HoldsBack { member, version }).collect();
        if !held_back.is_empty() {
            return Decision::HeldBack(held_back);
        }
        // No older version can start in a marked directory, so a downgrade is impossible anyway.
        match self.marked >= self.next || self.window.is_zero() {
            true => Decision::Raise,
            false => Decision::Wait(self.window),
        }
    }
}

/// Raises the level whenever this member leads and no member holds it back. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    cluster.replica.opened().await;
    cluster.level_is(Level::FLOOR).await;
    let mut logged = String::new();
    while let Some(next) = cluster.level().next() {
        if next > cluster.store.level() && !cluster.have_windows_ended().await {
            tokio::time::sleep(RETRY).await;
            continue;
        }
        if cluster.leads_a_majority() && cluster.decide_on_level() == Some(Decision::Raise) {
            // A concurrent membership change or a leader change is transient, and not worth a
            // warning.
            if let Err(error) = cluster.raise_level(next).await
                && !matches!(error, Refusal::Busy | Refusal::Moved)
            {
                let why = format!("level {} is not active yet: {error}", next.0);
                if logged != why {
                    tracing::warn!("{why}");
                    logged = why;
                }
            }
            tokio::select! {
                () = cluster.level_is(next) => continue,
                () = tokio::time::sleep(RETRY) => {}
            }
        }
        periodic::next(INTERVAL).await;
    }
    std::future::pending().await
}

/// The refusal of `finish-upgrade`. An unreachable member may have led an earlier attempt, and marked its directory.
fn cannot_finish(members: &[HoldsBack]) -> Refusal {
    let mut way_on = named(members);
    if members.iter().all(|member| member.version.is_none()) {
        way_on += ". If it has failed during finish-upgrade, the upgrade may be irreversible already, so do not downgrade it";
    }
    Refusal::LevelTooLow { needed: Level::NEWEST.0, way_on }
}

impl Cluster {
    /// The active level, according to the applied state.
    pub(in crate::cluster) fn level(&self) -> Level {
        self.replica.with_state(|state| state.queue.level())
    }

    /// The level at which the entries of this version are applied.
    fn level_of_new_entries(&self) -> Level {
        self.level().max(Level::FLOOR)
    }

    /// Waits until `level` is active in the applied state.
    pub(super) async fn level_is(&self, level: Level) {
        loop {
            // Read the index first, so that an entry applied in between is not missed.
            let applied = self.replica.applied_index();
            if self.level() >= level {
                return;
            }
            self.replica.applied_to(applied + 1).await;
        }
    }

    /// On a single server, waits until the level for which its directory is marked is active, so
    /// that behavior does not change after the first clients have connected.
    pub(crate) async fn level_is_settled(&self) {
        if self.all_others().is_empty() {
            self.level_is(self.store.level()).await;
        }
    }

    /// On the leader, asks all members for their downgrade windows. One that has a marked directory ends them all,
    /// because an earlier leader has then begun to raise the level.
    async fn have_windows_ended(&self) -> bool {
        if !matches!(self.decide_on_level(), Some(Decision::Raise | Decision::Wait(_))) {
            return false;
        }
        let longest = match self.ask_for_windows().await {
            Ok(Some(seconds)) => seconds,
            Ok(None) => return self.end_downgrade_window().await.is_ok(),
            Err(_) => return false,
        };
        self.others_window.store(longest, Ordering::Relaxed);
        self.decide_on_level() == Some(Decision::Raise) && self.confirm_no_obstacle().await.is_ok()
    }

    /// On the leader, refuses while the rise would change what the operator has declared.
    fn require_no_obstacle(&self) -> Result<(), Refusal> {
        let delegate = self.delegate.get().and_then(Weak::upgrade).ok_or(Refusal::Moved)?;
        delegate.level_obstacle().map_or(Ok(()), |text| Err(Refusal::Request(text)))
    }

    /// Like [`Self::require_no_obstacle`], but a rise cannot be undone, so this does not rely on what was last heard.
    async fn confirm_no_obstacle(&self) -> Result<(), Refusal> {
        self.require_no_obstacle()?;
        let delegate = self.delegate.get().and_then(Weak::upgrade).ok_or(Refusal::Moved)?;
        let addresses = self.all_others().into_values().collect();
        delegate.compare_rules(addresses).await.map_err(Refusal::Request)
    }

    /// The longest downgrade window of the other members in seconds, or `None` if one has a marked directory. The error
    /// names a member that has not answered.
    async fn ask_for_windows(&self) -> Result<Option<u64>, HoldsBack> {
        let (request, mut longest) = (Request::Setup(SetupRequest::DowngradeWindow), 0);
        for (member, address) in self.all_others() {
            let reply = queries::ask_admin(self, (member, &address), &request).await;
            let Some(Reply::Setup(SetupReply::DowngradeWindow { seconds_left })) = reply else {
                return Err(HoldsBack { member, version: None });
            };
            let Some(left) = seconds_left else { return Ok(None) };
            longest = longest.max(left);
        }
        Ok(Some(longest))
    }

    /// On the leader, ends the downgrade windows, and waits for the newest level.
    pub(in crate::cluster) async fn finish_upgrade(&self) -> Result<String, Refusal> {
        let newest = Level::NEWEST;
        // A new leader may not have had contact with the others yet.
        until(HELLO_TIMEOUT, || self.require_all_upgraded().is_ok()).await;
        self.require_all_upgraded()?;
        if self.level() < newest {
            // The mark cannot be undone, and a member that has just frozen still counts as reachable.
            self.ask_for_windows().await.map_err(|member| cannot_finish(&[member]))?;
            self.confirm_no_obstacle().await?;
        }
        self.end_downgrade_window().await?;
        let risen = tokio::time::timeout(FINISH_TIMEOUT, self.level_is(newest)).await;
        risen.map_err(|_| Refusal::TimedOut("raising the level"))?;
        Ok(format!("level {} is active: older releases can no longer open this data", newest.0))
    }

    /// On the leader, marks its directory for the newest level.
    ///
    /// The answers of the others do not justify that: a member can be downgraded while the next one is asked, and an
    /// older release reports its directory as marked at its own newest level.
    async fn end_downgrade_window(&self) -> Result<(), Refusal> {
        self.require_all_upgraded()?;
        self.mark_directory(Level::NEWEST).await.map_err(Refusal::of_log)
    }

    /// On the leader, refuses unless the newest level is active, or each other member is reachable and supports it.
    fn require_all_upgraded(&self) -> Result<(), Refusal> {
        match self.facts(Level::NEWEST).decide() {
            Decision::HeldBack(members) if self.level() < Level::NEWEST => {
                Err(cannot_finish(&members))
            }
            _ => Ok(()),
        }
    }

    /// Decides whether to raise the level. `None` if it is already the newest, or this member does
    /// not lead.
    fn decide_on_level(&self) -> Option<Decision> {
        let next = self.level_of_new_entries().next().filter(|_| self.leads())?;
        Some(self.facts(next).decide())
    }

    fn facts(&self, next: Level) -> Facts {
        let others_window = Duration::from_secs(self.others_window.load(Ordering::Relaxed));
        Facts {
            next,
            window: self.store.downgrade_window().unwrap_or_default().max(others_window),
            marked: self.store.level(),
            others: self.all_others().into_keys().map(|id| (id, self.version_of(id))).collect(),
        }
    }

    /// On the leader, the version of another member; `None` if it is unreachable.
    pub(super) fn version_of(&self, member: u64) -> Option<String> {
        self.failure_detector.version(member).filter(|_| self.contact(member) == Contact::Heard)
    }

    /// The members that hold the level back or, if it waits for nothing but time, the seconds until it is raised.
    pub(in crate::cluster) fn level_outlook(&self) -> (Vec<HoldsBack>, Option<u64>) {
        match self.decide_on_level() {
            Some(Decision::HeldBack(members)) => (members, None),
            Some(Decision::Wait(left)) if self.require_no_obstacle().is_ok() => {
                (Vec::new(), Some(left.as_secs()))
            }
            Some(Decision::Wait(_) | Decision::Raise) | None => (Vec::new(), None),
        }
    }

    /// On the leader, refuses a part that needs a higher level than the active one, because not all
    /// members could decode it.
    ///
    /// # Errors
    ///
    /// [`Refusal::LevelTooLow`], which names the members that hold the level back.
    pub(in crate::cluster) fn require_level(&self, part: &Part) -> Result<(), Refusal> {
        let needed = part.level();
        if self.level_of_new_entries() >= needed {
            return Ok(());
        }
        let way_on = match self.level_outlook() {
            (held_back_by, _) if !held_back_by.is_empty() => named(&held_back_by),
            (_, Some(left)) => {
                format!(
                    "it is activated in {} min, and until then the upgrade can be undone. To activate it now, run \
                     `beanpole cluster finish-upgrade`",
                    left.div_ceil(60)
                )
            }
            (_, None) => match self.require_no_obstacle() {
                Err(Refusal::Request(obstacle)) => obstacle,
                _ => "try again in a moment".to_owned(),
            },
        };
        Err(Refusal::LevelTooLow { needed: needed.0, way_on })
    }

    /// On a follower, refuses a request for the newest level while any member runs an older
    /// version. That member may be or become the leader, and would not understand the forwarded
    /// request.
    ///
    /// # Errors
    ///
    /// [`Refusal::LevelTooLow`], which names those members.
    pub(in crate::cluster) async fn require_newest_members(&self) -> Result<(), Refusal> {
        let needed = Level::NEWEST;
        if self.leads() || self.level_of_new_entries() >= needed {
            return Ok(());
        }
        let members = self.status().await.members.into_iter();
        let is_old = |it: &HoldsBack| it.version.as_ref().is_some_and(|it| known_by(it) < needed);
        let old: Vec<_> = members
            .map(|it| HoldsBack { member: it.id, version: it.version })
            .filter(is_old)
            .collect();
        match old.is_empty() {
            true => Ok(()),
            false => Err(Refusal::LevelTooLow { needed: needed.0, way_on: named(&old) }),
        }
    }

    /// The other members and their addresses, from both the committed and the effective membership.
    fn all_others(&self) -> BTreeMap<u64, String> {
        self.with_metrics(|metrics| {
            let committed = metrics.committed_membership_config.nodes();
            let nodes = committed.chain(metrics.membership_config.nodes());
            let others = nodes.filter(|(member, _)| **member != self.member());
            others.map(|(member, node)| (*member, node.addr.clone())).collect()
        })
    }

    /// Runs both phases: every member marks its directory, and then the level is proposed.
    async fn raise_level(&self, level: Level) -> Result<(), Refusal> {
        self.mark_directory(level).await.map_err(Refusal::of_log)?;
        let others = self.all_others();
        let message = messages::bytes(&LevelMessage { level });
        let marked = others.iter().map(|(member, address)| {
            queries::ask_frame(self, (*member, address), kind::LEVEL, &message, MARK_TIMEOUT)
        });
        let marked = futures_util::future::join_all(marked).await;
        let is_unmarked = |answer: &Option<Frame>| {
            answer.as_ref().is_none_or(|answer| answer.kind != kind::LEVEL)
        };
        if let Some((member, _)) = others.keys().zip(marked).find(|(_, answer)| is_unmarked(answer))
        {
            return Err(Refusal::NotHeard(*member));
        }
        // A member that joined meanwhile has not marked its directory, so the membership must be
        // unchanged. Any node that joins after this point must support the level.
        let Ok(_no_change) = self.changing.try_lock() else { return Err(Refusal::Busy) };
        if self.all_others() != others || !self.inbox.push_own(Part::Level { level }) {
            return Err(Refusal::Moved);
        }
        self.outbox.wake();
        Ok(())
    }

    /// Marks this member's data directory, so that only versions that support `level` can start in
    /// it.
    pub(in crate::cluster) async fn mark_directory(&self, level: Level) -> Result<(), MarkError> {
        if level > Level::NEWEST {
            return Err(MarkError::Unknown { asked: level.0 });
        }
        let store = Arc::clone(&self.store);
        let marked = task::blocking(move || store.raise_level(level)).await;
        if marked.expect("marking a directory does not panic")? {
            tracing::info!(
                target: "beanpole",
                "upgrading to level {}: older versions of beanpole can no longer use this data directory",
                level.0
            );
        }
        Ok(())
    }

    /// Marks this member's data directory if one of `entries` raises the level. A member that
    /// joined later took no part in the first phase.
    pub(in crate::cluster) async fn mark_for(&self, entries: &[Entry]) -> Result<(), MarkError> {
        let parts = entries.iter().flat_map(|entry| match &entry.payload {
            Payload::Normal(command) => &command.batch().parts[..],
            Payload::Blank | Payload::Membership(_) => &[],
        });
        let levels = parts.filter_map(|part| match part {
            Part::Level { level } => Some(*level),
            _ => None,
        });
        match levels.max() {
            Some(level) => self.mark_directory(level).await,
            None => Ok(()),
        }
    }

    /// Returns an error if `member` runs a version that is too old to read the log at the active
    /// level. `None` if it is not, or if its version is still unknown.
    pub(in crate::cluster) fn too_old(&self, member: u64) -> Option<TooOld> {
        // A refused member exits. Until this one begins to raise the level, the older ones have to carry the cluster.
        let version =
            self.failure_detector.version(member).filter(|_| self.is_marked_for_floor())?;
        TooOld::check(|| format!("member {member}"), &version, self.level_of_new_entries()).err()
    }

    /// Checks the version of a joining node before it is assigned an id.
    pub(super) async fn check_newcomer(
        &self,
        caller: &mut Caller,
        address: &str,
    ) -> Result<(), Refusal> {
        // The level for which this directory is marked may become active at any moment.
        let needed = self.level_of_new_entries().max(self.store.level());
        let info = messages::bytes(&self.info);
        let version = match caller.call(kind::HELLO, &info, HELLO_TIMEOUT).await {
            Ok(frame) => messages::read::<MemberInfo>(&frame.body).map(|info| info.version).ok(),
            Err(LinkError::Closed) => None,
            Err(source) => return Err(Refusal::Welcome { address: address.to_owned(), source }),
        };
        // The first release closes the link when it is asked.
        let version = version.as_deref().unwrap_or("0.1.0");
        Ok(TooOld::check(|| address.to_owned(), version, needed)?)
    }
}

/// Describes, for an operator, the members that hold the level back.
fn named(members: &[HoldsBack]) -> String {
    let name = |it: &HoldsBack| match &it.version {
        Some(version) => format!("member {} runs beanpole {version}", it.member),
        None => format!("member {} is unreachable", it.member),
    };
    members.iter().map(name).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_version_knows_the_levels_of_those_before_it() {
        let levels = [
            ("0.6.9", 1),
            ("0.7.0", 7),
            ("0.7.1", 7),
            ("0.8.0", 8),
            ("0.10.0", 8),
            ("1.0.0", 8),
            ("0.7.0-rc1", 1),
            ("0.7", 1),
            ("", 1),
            ("?", 1),
        ];
        for (version, level) in levels {
            assert_eq!(known_by(version), Level(level), "{version:?}");
        }
    }

    #[test]
    fn this_version_knows_the_newest_level() {
        assert_eq!(known_by(env!("CARGO_PKG_VERSION")), Level::NEWEST);
    }

    /// The next level is 8.
    fn decide(marked: u32, window: Duration, others: &[(u64, Option<&str>)]) -> Decision {
        let others = others.iter().map(|(id, version)| (*id, version.map(str::to_owned))).collect();
        Facts { next: Level(8), marked: Level(marked), window, others }.decide()
    }

    fn held_back(members: &[(u64, Option<&str>)]) -> Decision {
        let holds_back = |(member, version): &(u64, Option<&str>)| HoldsBack {
            member: *member,
            version: version.map(str::to_owned),
        };
        Decision::HeldBack(members.iter().map(holds_back).collect())
    }

    #[test]
    fn level_rises_when_every_other_member_knows_the_next_one() {
        let (new, old, away) = (Some("0.8.0"), Some("0.7.0"), None);
        let table: [(&[_], Decision); 6] = [
            (&[(2, new), (3, new)], Decision::Raise),
            (&[(2, Some("0.9.1")), (3, new)], Decision::Raise),
            (&[(2, new), (3, old)], held_back(&[(3, old)])),
            (&[(2, new), (3, away)], held_back(&[(3, away)])),
            (&[(2, old), (3, away)], held_back(&[(2, old), (3, away)])),
            (&[(2, new)], Decision::Raise),
        ];
        for (others, decision) in table {
            for (marked, window) in [(7, Duration::ZERO), (8, HOUR)] {
                assert_eq!(decide(marked, window, others), decision, "{others:?}");
            }
        }
    }

    #[test]
    fn level_waits_for_the_downgrade_window_unless_the_directory_is_marked() {
        for others in [&[][..], &[(2, Some("0.8.0"))]] {
            assert_eq!(decide(7, HOUR, others), Decision::Wait(HOUR));
            assert_eq!(decide(7, Duration::ZERO, others), Decision::Raise);
            assert_eq!(decide(8, HOUR, others), Decision::Raise);
        }
    }

    #[test]
    fn the_error_for_an_old_version_says_what_to_do() {
        let check = |version| TooOld::check(|| "member 3".to_owned(), version, Level(7));
        assert_eq!(check("0.7.0"), Ok(()));
        assert_eq!(
            check("0.6.0").expect_err("it is too old").to_string(),
            "member 3 runs beanpole 0.6.0, which does not support the cluster's level 7: upgrade \
             it to the version of the other members"
        );
    }
}
