//! All kinds of faults, by name.

use super::Target;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "`what` describes each")]
pub enum Kind {
    Kill,
    Restart,
    Terminate,
    Freeze,
    CutOneWay,
    CutTwoWays,
    Refuse,
    Isolate,
    CutPattern,
    Delay,
    SlowLine,
    Loss,
    Reset,
    PowerLoss,
    TornWrite,
    FailedSync,
    HungDisk,
    SlowDisk,
    FullDisk,
    FlipLog,
    FlipRun,
    FlipCheckpoint,
    OomKill,
    ClockJump,
    Transfer,
    Replace,
    Grow,
    DnsSlow,
    DnsDown,
    DnsError,
    DnsStale,
    Renewal,
    BadRenewal,
    Revocation,
    Rollback,
    Clone,
}

/// The targets of a fault that hurts one member.
const ONE: &[Target] = &[Target::Leader, Target::Follower];
const ONE_OR_ALL: &[Target] = &[Target::Leader, Target::Follower, Target::All];
const ANY: &[Target] = &[Target::Leader, Target::Follower, Target::Two, Target::All];

impl Kind {
    /// All of them.
    pub const ALL: [Self; 36] = [
        Self::Kill,
        Self::Restart,
        Self::Terminate,
        Self::Freeze,
        Self::CutOneWay,
        Self::CutTwoWays,
        Self::Refuse,
        Self::Isolate,
        Self::CutPattern,
        Self::Delay,
        Self::SlowLine,
        Self::Loss,
        Self::Reset,
        Self::PowerLoss,
        Self::TornWrite,
        Self::FailedSync,
        Self::HungDisk,
        Self::SlowDisk,
        Self::FullDisk,
        Self::FlipLog,
        Self::FlipRun,
        Self::FlipCheckpoint,
        Self::OomKill,
        Self::ClockJump,
        Self::Transfer,
        Self::Replace,
        Self::Grow,
        Self::DnsSlow,
        Self::DnsDown,
        Self::DnsError,
        Self::DnsStale,
        Self::Renewal,
        Self::BadRenewal,
        Self::Revocation,
        Self::Rollback,
        Self::Clone,
    ];

    /// Its name on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Restart => "restart",
            Self::Terminate => "terminate",
            Self::Freeze => "freeze",
            Self::CutOneWay => "cut-one-way",
            Self::CutTwoWays => "cut-two-ways",
            Self::Refuse => "refuse",
            Self::Isolate => "isolate",
            Self::CutPattern => "cut-pattern",
            Self::Delay => "delay",
            Self::SlowLine => "slow-line",
            Self::Loss => "loss",
            Self::Reset => "reset",
            Self::PowerLoss => "power-loss",
            Self::TornWrite => "torn-write",
            Self::FailedSync => "failed-sync",
            Self::HungDisk => "hung-disk",
            Self::SlowDisk => "slow-disk",
            Self::FullDisk => "full-disk",
            Self::FlipLog => "flip-log",
            Self::FlipRun => "flip-run",
            Self::FlipCheckpoint => "flip-checkpoint",
            Self::OomKill => "oom-kill",
            Self::ClockJump => "clock-jump",
            Self::Transfer => "transfer",
            Self::Replace => "replace",
            Self::Grow => "grow",
            Self::DnsSlow => "dns-slow",
            Self::DnsDown => "dns-down",
            Self::DnsError => "dns-error",
            Self::DnsStale => "dns-stale",
            Self::Renewal => "renewal",
            Self::BadRenewal => "bad-renewal",
            Self::Revocation => "revocation",
            Self::Rollback => "rollback",
            Self::Clone => "clone",
        }
    }

    /// A description, in one line.
    pub fn what(self) -> &'static str {
        match self {
            Self::Kill => "SIGKILL, and later a start",
            Self::Restart => "SIGKILL, and a start at once",
            Self::Terminate => "SIGTERM and a start, one member after the other",
            Self::Freeze => "SIGSTOP, and later SIGCONT",
            Self::CutOneWay => {
                "nothing that others send reaches a member, or nothing that it sends"
            }
            Self::CutTwoWays => "two members do not hear each other",
            Self::Refuse => "the connections of two members to each other are reset and refused",
            Self::Isolate => "a member and the others do not hear each other",
            Self::CutPattern => "any of the six ways between three members are cut",
            Self::Delay => "what members send to each other comes late and out of order",
            Self::SlowLine => "what members send to each other goes over a long and narrow line",
            Self::Loss => "a part of what members send to each other is lost",
            Self::Reset => "all TCP connections of a member are reset, three times",
            Self::PowerLoss => "the file system goes down with all that was not synced, SIGKILL",
            Self::TornWrite => "the power fails after later writes of the log have overtaken one",
            Self::FailedSync => "syncs of the log fail with EIO, which ends the member",
            Self::HungDisk => "syncs of the log do not end",
            Self::SlowDisk => "syncs of the log take longer",
            Self::FullDisk => "the disk has no room left",
            Self::FlipLog => "one or two bits of a segment of the log change",
            Self::FlipRun => "one or two bits of a file of cold jobs change",
            Self::FlipCheckpoint => "one or two bits of a checkpoint change",
            Self::OomKill => "the kernel kills a member for the limit of its memory group",
            Self::ClockJump => "the wall clock jumps by up to an hour, either way",
            Self::Transfer => "another member is asked to lead",
            Self::Replace => "a member loses all it has and is replaced under a new id",
            Self::Grow => "two members are added to one",
            Self::DnsSlow => "DNS answers take 2 to 4 s",
            Self::DnsDown => "DNS queries are not answered",
            Self::DnsError => "DNS answers SERVFAIL or NXDOMAIN",
            Self::DnsStale => "DNS answers with an address that refuses connections",
            Self::Renewal => "members and agents get new, valid certificates",
            Self::BadRenewal => "members get certificates that their peers would reject",
            Self::Revocation => "workers lose the permission for the tube that they wait on",
            Self::Rollback => "a follower restarts from an old copy of its data directory",
            Self::Clone => "a copy of a running follower starts at another IP address",
        }
    }

    /// Its possible targets.
    pub fn targets(self) -> &'static [Target] {
        match self {
            Self::Kill | Self::Restart | Self::Freeze | Self::PowerLoss => ANY,
            Self::Delay | Self::SlowLine | Self::Loss | Self::Reset => ONE_OR_ALL,
            Self::FullDisk | Self::ClockJump => ONE_OR_ALL,
            Self::Terminate => &[Target::All],
            Self::CutPattern => &[Target::SomeWays],
            Self::Transfer => &[Target::Leader],
            Self::Grow => &[Target::One(0)],
            // If two members lost their data, acknowledged jobs would be lost.
            Self::FlipLog | Self::FlipRun | Self::FlipCheckpoint | Self::Replace => ONE,
            Self::CutOneWay | Self::CutTwoWays | Self::Refuse | Self::Isolate => ONE,
            Self::FailedSync | Self::HungDisk | Self::SlowDisk | Self::OomKill => ONE,
            Self::TornWrite => ONE,
            Self::DnsSlow => &[Target::Leader, Target::All],
            Self::DnsDown | Self::DnsError | Self::DnsStale => &[Target::All],
            Self::Renewal | Self::BadRenewal | Self::Revocation => &[Target::All],
            Self::Rollback | Self::Clone => &[Target::Follower],
        }
    }

    /// Whether only the run `production` can have it.
    pub fn needs_production(self) -> bool {
        matches!(self, Self::DnsSlow | Self::DnsDown | Self::DnsError | Self::DnsStale)
            || matches!(self, Self::Renewal | Self::BadRenewal | Self::Revocation)
            || matches!(self, Self::Rollback | Self::Clone)
    }

    /// Both kinds, in the order in which they can be installed together. `None` if they cannot be combined.
    pub fn beside(self, other: Self) -> Option<[Self; 2]> {
        let both = |is_such: fn(Self) -> bool| is_such(self) && is_such(other);
        // If two members lost their data, acknowledged jobs would be lost. And a cluster can have only one
        // kind of bad network at a time.
        if self == other || both(Self::loses_what_was_kept) || both(Self::is_of_slow_ways) {
            return None;
        }
        let is_in_order = self.needs_working_members() || !other.needs_working_members();
        // A rolling restart would wait in vain for a member that refuses to start until it is replaced.
        let is_in_order = is_in_order && !(self.loses_what_was_kept() && other == Self::Terminate);
        Some(if is_in_order { [self, other] } else { [other, self] })
    }

    /// Whether a member may lose data that it has acknowledged.
    fn loses_what_was_kept(self) -> bool {
        matches!(
            self,
            Self::FlipLog | Self::FlipRun | Self::FlipCheckpoint | Self::Replace | Self::Rollback
        )
    }

    fn is_of_slow_ways(self) -> bool {
        matches!(self, Self::Delay | Self::SlowLine | Self::Loss)
    }

    /// Whether it needs members that answer, so that it must be installed before faults that prevent that.
    fn needs_working_members(self) -> bool {
        let takes_part =
            matches!(self, Self::Terminate | Self::Transfer | Self::Grow | Self::FailedSync);
        takes_part || self == Self::TornWrite || self.loses_what_was_kept()
    }

    /// The kind of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

impl std::fmt::Display for Kind {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_kind_has_a_name_and_targets() {
        for kind in Kind::ALL {
            assert_eq!(Kind::named(kind.name()), Some(kind));
            assert!(!kind.targets().is_empty() && !kind.what().is_empty());
            let is_kebab = |c: char| c.is_ascii_lowercase() || c == '-';
            assert!(kind.name().chars().all(is_kebab), "{kind}");
        }
        let all: BTreeSet<Kind> = Kind::ALL.into_iter().collect();
        assert_eq!(all.len(), Kind::ALL.len());
        assert_eq!(Kind::named("no such fault"), None);
    }

    #[test]
    fn two_that_lose_data_are_never_combined_and_those_that_need_members_come_first() {
        assert_eq!(Kind::FlipLog.beside(Kind::Replace), None);
        assert_eq!(Kind::Loss.beside(Kind::Delay), None);
        assert_eq!(Kind::Kill.beside(Kind::Kill), None);
        let in_order = Some([Kind::Transfer, Kind::Kill]);
        assert_eq!(Kind::Transfer.beside(Kind::Kill), in_order);
        assert_eq!(Kind::Kill.beside(Kind::Transfer), in_order);
        let restart_first = Some([Kind::Terminate, Kind::FlipLog]);
        assert_eq!(Kind::FlipLog.beside(Kind::Terminate), restart_first);
        assert_eq!(Kind::Terminate.beside(Kind::FlipLog), restart_first);
        for kind in Kind::ALL {
            assert!(Kind::ALL.into_iter().any(|other| kind.beside(other).is_some()), "{kind}");
        }
    }
}
