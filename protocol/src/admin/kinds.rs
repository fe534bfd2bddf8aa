//! Everything that needs a person is of one of these kinds. `tests/monitoring/problems` finds each in every view, in the alerts
//! and in the runbook, and says what was left out and why.

use super::problems::Problem;

macro_rules! kinds {
    ($(#[$doc:meta])* $kind:ident { $($(#[$variant_doc:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $kind {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $kind {
            /// The names of all kinds.
            pub const NAMES: &[&str] = &[$($name),*];

            /// Its name in JSON, metrics and the runbook.
            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }

            /// An entry of this kind, which says what is wrong and what to do.
            pub fn found(self, text: String, fix: &str) -> Problem {
                Problem::new(self.name(), text, fix)
            }
        }
    };
}

kinds! {
    /// Something has failed. Scripts require that there is none, so a well-run cluster must never have one.
    ProblemKind {
        /// A member cannot connect to another.
        Unreachable = "unreachable",
        /// A member cannot resolve the name of another.
        Dns = "dns",
        /// A member has no quorum.
        NoQuorum = "no-quorum",
        /// A client is refused for its release, or older members keep the cluster at a level at which another does not serve.
        TooOld = "too-old",
        /// A member's data directory lacks entries that it had acknowledged.
        RolledBack = "rolled-back",
        /// Agents cannot connect to a member that serves.
        AgentCutOff = "agent-cut-off",
        /// A member's certificate is invalid or about to expire, or that of a connected agent has expired.
        Certificate = "certificate",
        /// A member has rejected its changed certificates or tokens.
        Reload = "reload",
        /// A key rotation is not finished.
        Rotation = "rotation",
        /// A restore or recovery has replaced this cluster.
        Superseded = "superseded",
        /// A setting differs between members.
        Settings = "settings",
        /// A member cannot follow its declaration.
        Declaration = "declaration",
        /// A member's fsyncs are slow or stalled.
        DiskSlow = "disk-slow",
        /// A member's disk is full.
        DiskFull = "disk-full",
        /// A member has a damaged file.
        Damaged = "damaged",
        /// A member cannot read the body of a job, or has set a job aside for that.
        UnreadableJob = "unreadable-job",
        /// A member's disk keeps damaging files.
        DiskFailing = "disk-failing",
        /// A member cannot write a checkpoint or a run file.
        Checkpoint = "checkpoint",
        /// A member refuses puts for lack of memory.
        MemoryFull = "memory-full",
        /// Delayed jobs, expiries or scheduled runs are more than a minute late.
        LateTimers = "late-timers",
        /// A member has no file descriptor for another client.
        OpenFiles = "open-files",
        /// A member's Unix socket for clients has been deleted.
        Socket = "socket",
        /// A member does not know the time zone of a schedule.
        Schedule = "schedule",
        /// A member keeps crashing soon after its start.
        CrashLoop = "crash-loop",
        /// A backup has found that a member's key files are missing.
        KeyFiles = "key-files",
        /// A member has refused puts for a minute.
        PutsRefused = "puts-refused",
        /// The daily backups have stopped.
        BackupStopped = "backup-stopped",
        /// A `move` or an `import` was interrupted, and has left staged jobs.
        Transfer = "transfer",
        /// A job keeps losing its worker, and no rule will end that.
        PoisonJob = "poison-job",
        /// Jobs that hang use up a `max_reserved`, so that others cannot run.
        HungJob = "hung-job",
        /// Jobs wait, and there has been no worker for ten minutes.
        Stalled = "stalled",
        /// Empty peers have formed this cluster in the place of another one.
        QueueReplaced = "queue-replaced",
        /// A recovery or a restore has left too few members to tolerate a failure.
        RedundancyLost = "redundancy-lost",
    }
}

kinds! {
    /// A risk, or something that may be intended. It can be dismissed.
    AdviceKind {
        /// There are fewer than three voters.
        NoRedundancy = "no-redundancy",
        /// The declaration still lets the peers form a new cluster.
        Formation = "formation",
        /// There is no recent backup with the present keys.
        Backup = "backup",
        /// The keys were not rotated after a member was removed.
        RemovedMember = "removed-member",
        /// A fleet's invitation expires soon, or has ended.
        FleetInvitation = "fleet-invitation",
        /// Clients need no token.
        Anonymous = "anonymous",
        /// An upgrade is not finished.
        Upgrade = "upgrade",
        /// A limit is nearly reached.
        Limits = "limits",
        /// Jobs are buried, or in dead-letter tubes.
        FailedJobs = "failed-jobs",
        /// Jobs wait in a tube from which no worker takes any.
        NoWorkers = "no-workers",
        /// Jobs keep running after their TTR.
        Overdue = "overdue",
        /// A member has less memory for jobs than its budget allows.
        LowMemory = "low-memory",
        /// A member's disk is nearly full.
        LowDisk = "low-disk",
        /// A member refuses all puts.
        Draining = "draining",
        /// A member has not caught up for a minute.
        Lagging = "lagging",
        /// A limit or a permission has recently refused commands.
        Refusals = "refusals",
    }
}
