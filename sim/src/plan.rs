//! What a seed chooses before its run: the cluster, its features, and the kinds of faults.

use beanpole_raft::CheckpointLimits;

use crate::cluster::Setup;
use crate::faults::Kind;
use crate::trial::{Mishap, Trial};
use crate::world::{Ending, once_in, pick, within};

#[derive(Debug, Default)]
pub struct Plan {
    pub setup: Setup,
    /// The cluster begins with one member, and the others are added during faults.
    pub grows: bool,
    pub via_agent: bool,
    pub commands_per_second: u32,
    /// Jobs that are put before the clients begin.
    pub backlog: u32,
    pub has_keys: bool,
    pub has_bulk: bool,
    pub has_rules: bool,
    pub has_schedule: bool,
    pub has_tokens: bool,
    pub has_backup: bool,
    pub has_pipeliner: bool,
    pub has_quitters: bool,
    pub has_visitors: bool,
    pub has_pools: bool,
    pub has_transfers: bool,
    /// An agent drains and fails fast, while its workers dispatch jobs.
    pub has_deployments: bool,
    /// The main agent has the default `--fail-after`, instead of `off`.
    pub fails_fast: bool,
    /// An application host falls silent during the faults, and returns after them.
    pub early_trial: Option<Trial>,
    /// One has a mishap after the history has ended, when the holding rule has its narrowest bounds.
    pub late_trial: Option<Trial>,
    /// Few kinds at a time reach deeper than all of them. Some seeds have none, because the checks of delays and
    /// TTRs are lenient around a fault.
    pub faults: Vec<Kind>,
    pub fault_millis: u64,
    /// The liveness phase follows these faults.
    pub has_liveness: bool,
}

impl Plan {
    pub fn draw() -> Self {
        Self::draw_for(pick(&[1, 1, 1, 3, 3, 3, 3, 3, 3, 5]))
    }

    /// The liveness phase lasts for about a minute, so the load is light. Actors would wait for members that stay down.
    pub fn draw_with_liveness() -> Self {
        let Self { setup, via_agent, backlog, has_keys, faults, .. } =
            Self::draw_for(pick(&[3, 3, 3, 5]));
        Self {
            setup,
            via_agent,
            backlog,
            has_keys,
            faults,
            has_liveness: true,
            fails_fast: true,
            commands_per_second: 20,
            fault_millis: within(1_000..4_000),
            ..Self::default()
        }
    }

    fn draw_for(members: usize) -> Self {
        let setup = Setup {
            has_dns: members > 1 && once_in(3),
            latency_millis: pick(&[(0, 0), (0, 1), (0, 2), (1, 5)]),
            fsync_millis: pick(&[0, 1, 1, 2])..pick(&[3, 4, 12]),
            hot_bytes_max: pick(&[None, Some(16 << 10), Some(64 << 10)]),
            checkpoints: CheckpointLimits {
                log_bytes_min: pick(&[32 << 10, 128 << 10, 64 << 20]),
                replay_ops_max: pick(&[200, 1_000, 100_000]),
            },
            is_at_floor: once_in(6),
            ..Setup::of(members)
        };
        let faults = if once_in(12) { Vec::new() } else { faults(&setup) };
        Self {
            grows: members > 1 && once_in(8),
            via_agent: members > 1 && once_in(3),
            commands_per_second: pick(&[100, 150, 300]),
            backlog: pick(&[0, 40, 120]),
            has_keys: !once_in(3),
            has_bulk: once_in(4),
            has_rules: once_in(4),
            has_schedule: once_in(4) && !faults.contains(&Kind::ClockJump),
            has_tokens: once_in(4),
            has_backup: once_in(4),
            has_pipeliner: once_in(3),
            has_quitters: once_in(3),
            has_visitors: once_in(3),
            has_pools: once_in(4),
            has_transfers: once_in(4),
            has_deployments: members > 1 && once_in(3),
            fails_fast: once_in(2),
            early_trial: once_in(5).then(|| Trial::draw(&Mishap::PASSING)),
            late_trial: once_in(3).then(|| Trial::draw(&mishaps(members))),
            fault_millis: within(3_000..8_000),
            has_liveness: false,
            faults,
            setup,
        }
    }
}

/// The final ones count twice, because early trials have none of them.
fn mishaps(members: usize) -> Vec<Mishap> {
    let all = [&Mishap::PASSING[..], &Mishap::FINAL, &Mishap::FINAL].concat();
    all.into_iter().filter(|it| members > 1 || *it != Mishap::PowerLossWithLeader).collect()
}

fn faults(setup: &Setup) -> Vec<Kind> {
    let mut all = Kind::OF_ANY_SERVER.to_vec();
    if setup.members > 1 {
        all.extend(Kind::OF_CLUSTERS);
    }
    let mut kinds: Vec<Kind> = (0..within(1..6)).map(|_| pick(&all)).collect();
    if setup.has_dns {
        // A fault of DNS stays hidden until links are opened again.
        kinds.extend([pick(&Kind::OF_DNS), Kind::Down(Ending::Kill)]);
    }
    // Across a reboot, only the wall clock can tell how much time has passed.
    let reboots = [Kind::Down(Ending::PowerLoss), Kind::Crash(Ending::PowerLoss), Kind::FailedSync];
    if kinds.iter().any(|kind| reboots.contains(kind)) {
        kinds.retain(|kind| *kind != Kind::ClockJump);
    }
    kinds
}
