//! Decides what a command does with a host. It is pure: all refusals come before the first step.

use super::intent::{
    Backup, Choices, Decision, Intent, Join, Key, KeySource, Neighbor, Offered, Step,
};
use super::refusal::Refusal;
use super::state::{CREATE, Config, Credentials, HostState, JOIN, Mark, Queue, Server, WITH_KEYS};
use crate::configuration::{MemberAddress, base_port};
use crate::trust::{Lineage, Relation, compare, compare_keys};
use beanpole_admin::membership::{obstacle_to_address, obstacle_to_replacement};
use beanpole_declared::Fate;
use beanpole_protocol::admin::ClusterStatus;
use beanpole_tls::certificate_host;

type Planned<T = Decision> = Result<T, Refusal>;

pub(super) fn plan(intent: &Intent, state: &HostState, offered: &Offered) -> Planned {
    let steps = match intent {
        Intent::Create(address) => return create(address, state, offered),
        Intent::Join(intent) => return join(intent, state, offered),
        Intent::Restore(address, choices) => return restore(address, choices, state, offered),
        Intent::RestoreData => restore_data(state, offered)?,
        Intent::Recover { confirmed } => recover(*confirmed, state, offered)?,
        Intent::Copy => {
            require_stopped(state).and_then(|()| require_lost(state, offered)).map_err(
                |refusal| match refusal {
                    Refusal::Healthy { address, .. } | Refusal::Expected(address) => {
                        Refusal::CopyOfHealthy(address)
                    }
                    other => other,
                },
            )?;
            inherited_keys(state, offered)
        }
        Intent::Declared { address, is_alone, may_recover } => {
            declared((!is_alone).then_some(address), *may_recover, state, offered)?
        }
        Intent::DeclaredKeys => {
            refuse_if(state.queue != Queue::None, Refusal::Occupied)?;
            let keys = offered
                .cluster
                .as_ref()
                .map_or_else(|| missing_keys(&Credentials::default()), offered_keys);
            [vec![Step::InvalidateKeys, Step::RemoveCredentials], keys].concat()
        }
    };
    Ok(Decision { steps, must_start: true, ..Decision::default() })
}

fn create(address: &MemberAddress, state: &HostState, offered: &Offered) -> Planned {
    let must_start = must_start(state)?;
    require_not_manual(state)?;
    require_same_address(address, state)?;
    refuse_if(state.mark(Mark::Origin).is_some_and(|it| it != CREATE), Refusal::HasJoined)?;
    let Credentials { ca, ca_key, .. } = &state.credentials;
    refuse_if(ca.is_some() && ca_key.is_none(), Refusal::NoCaKey)?;
    let mut steps = Vec::new();
    if !(state.has_identity() && state.has_keys()) {
        // A running server has the port, and makes the same check before it creates a cluster.
        if state.server == Server::Stopped && !(state.has_identity() && ca.is_some()) {
            let neighbors = offered
                .neighbors
                .as_ref()
                .ok_or_else(|| Refusal::NeedsNeighbors(Some(address.clone())))?;
            neighbors.caller.clone().map_or(Ok(()), |it| Err(Refusal::Expected(it)))?;
        }
        steps.extend((state.has_identity() && ca_key.is_none()).then(|| write(Mark::NewCa, "")));
        steps.extend(missing_keys(&state.credentials));
    }
    steps.extend(completion(address, state, !state.has_keys()));
    Ok(Decision { steps, address: Some(address.clone()), must_start, ..Decision::default() })
}

fn join(intent: &Join, state: &HostState, offered: &Offered) -> Planned {
    let Join { address, invitation, .. } = intent;
    let decision = |steps, must_start| Decision {
        steps,
        address: Some(address.clone()),
        must_start,
        ..Decision::default()
    };
    if has_left(invitation, state) {
        return Ok(Decision { has_left: true, ..decision(Vec::new(), must_start(state)?) });
    }
    require_not_manual(state)?;
    if state.queue != Queue::None && !is_obsolete(intent, state, offered)? {
        require_same_address(address, state)?;
        // From now on, this token also starts the member while the others are down.
        let mut steps =
            Vec::from_iter((!state.credentials.claims.contains(invitation)).then_some(Step::Claim));
        // 0.3.0 did not record it.
        if state.mark(Mark::Origin) == Some(JOIN) && state.mark(Mark::Invitation).is_none() {
            steps.push(write(Mark::Invitation, invitation));
        }
        if !state.has_started() || state.configured_address() != Some(&address.member()) {
            steps.extend(completion(address, state, false));
        }
        return Ok(decision(steps, must_start(state)?));
    }
    let must_start = must_start(state)?;
    let cluster = offered.cluster.as_ref().ok_or(Refusal::NeedsCluster)?;
    refuse_if(
        state.queue != Queue::None && state.server != Server::Stopped,
        Refusal::ServerRunning,
    )?;
    offered
        .status
        .iter()
        .try_for_each(|status| require_place(intent, status, offered.is_forced))?;
    let joined = write(Mark::Invitation, invitation);
    let mut steps = vec![Step::Redeem {
        has_other_data: state.queue != Queue::None
            && !state.credentials.claims.contains(invitation),
    }];
    if !must_start {
        // The server that waits here has already loaded its keys.
        let is_same = state.lineage().is_some_and(|it| compare(&it, cluster) == Relation::Same);
        refuse_if(
            !is_same || state.configured_address() != Some(&address.member()),
            Refusal::ServerRunning,
        )?;
        steps.extend([write(Mark::Origin, JOIN), joined]);
    } else if state.queue == Queue::None {
        steps.extend((state.server != Server::Stopped).then_some(Step::StopUnit));
        steps.extend([write(Mark::Origin, JOIN), Step::InvalidateKeys, Step::Remove(Mark::NewCa)]);
        steps.extend(offered_keys(cluster).into_iter().skip(1));
        steps.extend([joined, Step::Certify, Step::Configure]);
    } else {
        steps.extend([Step::Draft { has_queue: false }, Step::Claim]);
        steps.extend(offered_keys(cluster).into_iter().chain(kept(Mark::RestoredFrom, state)));
        steps.extend([joined, Step::Certify, Step::Commit, Step::Configure]);
    }
    Ok(decision(steps, must_start))
}

/// Refuses an address, or a member to replace, that is probably a mistake.
fn require_place(intent: &Join, status: &ClusterStatus, is_forced: bool) -> Planned<()> {
    if let Some(why) = obstacle_to_address(status, &intent.address.member()) {
        return Err(Refusal::AddressInUse(why));
    }
    let obstacle = intent.replaced.and_then(|it| obstacle_to_replacement(status, it, is_forced));
    obstacle.map_or(Ok(()), |why| Err(Refusal::Replacement(why)))
}

fn has_left(invitation: &str, state: &HostState) -> bool {
    state.has_identity()
        && state.mark(Mark::Origin) == Some(CREATE)
        && state.mark(Mark::Invitation) == Some(invitation)
}

/// Whether the host's queue has to make way for that of the inviting cluster.
fn is_obsolete(intent: &Join, state: &HostState, offered: &Offered) -> Planned<bool> {
    if intent.is_fresh && state.mark(Mark::Invitation) != Some(&intent.invitation) {
        return Ok(true);
    }
    let known = state.generation().and(state.lineage()).ok_or(Refusal::Occupied)?;
    let is_replaced = match state.queue {
        Queue::Of { member, .. } => {
            Some(member) == intent.replaced && state.server == Server::Stopped
        }
        _ => intent.replaced.is_some(),
    };
    let is_unusable = is_replaced || state.is_rolled_back;
    // A member that has joined can repeat the command while the others are down.
    if !is_unusable && state.credentials.claims.contains(&intent.invitation) {
        return Ok(false);
    }
    match compare(&known, offered.cluster.as_ref().ok_or(Refusal::NeedsCluster)?) {
        Relation::Same => Ok(is_unusable),
        // Only a removed member can miss a whole rotation.
        Relation::Rotated => Ok(is_unusable || !state.credentials.is_rotating),
        Relation::Successor => Ok(true),
        Relation::Superseded => Err(Refusal::Superseded),
        Relation::BeforeRotation | Relation::Unrelated => Err(Refusal::Occupied),
    }
}

fn restore(
    given: &MemberAddress,
    flags: &Choices,
    state: &HostState,
    offered: &Offered,
) -> Planned {
    refuse_if(state.is_declared && !flags.is_declared, Refusal::DeclaredForRestore)?;
    require_restorable(flags.is_trial, state)?;
    require_stopped(state)?;
    let backup = offered.backup.as_ref().ok_or(Refusal::NeedsBackup)?;
    let port = old_port(&given.host, &backup.addresses, state)
        .filter(|_| !flags.is_port_given && !flags.is_trial);
    let address = port.map_or_else(|| given.clone(), |port| given.on_port(port));
    let decision =
        Decision { address: Some(address.clone()), must_start: true, ..Decision::default() };
    // A supervisor that repeats the command must not undo what has happened since.
    if !flags.is_again && is_restored(backup, state)? {
        return Ok(Decision { steps: resumed_restore(&address, state)?, ..decision });
    }
    // Its peers would then have data too, and go on as a second cluster.
    refuse_if(
        flags.is_declared && !flags.is_again && state.has_identity(),
        Refusal::DeclaredHasQueue,
    )?;
    let keys = if flags.is_trial { KeySource::Trial } else { key_source(backup, state) };
    if keys != KeySource::Trial {
        let is_called = offered.neighbors.as_ref().is_some_and(|it| it.caller.is_some());
        let has_old_keys = keys != KeySource::New;
        let is_harmed = |it: &Neighbor| {
            let is_of_backup = it.cluster == backup.cluster
                || backup.lineage.iter().any(|known| descends(known, it));
            // Invited hosts follow only the old keys, but declared ones also follow a new CA.
            let loses_its_hosts = is_of_backup && (has_old_keys || it.lineage.is_declared);
            // Declared hosts follow one of their peers, whichever backup it has restored.
            let has_this_peer = flags.is_declared && it.lineage.is_declared && is_called;
            let has_this_member = is_own(it, state, keys == KeySource::Local);
            loses_its_hosts || has_this_peer || has_this_member
        };
        require_no_quorum(Some(address), is_harmed, has_old_keys, offered)?;
    }
    let mut steps = vec![Step::Draft { has_queue: true }];
    steps.extend(restored_keys(keys, backup, state, offered));
    steps.extend([Step::Certify, Step::Commit, Step::Configure]);
    Ok(Decision { steps, keys: Some(keys), ..decision })
}

fn require_restorable(is_trial: bool, state: &HostState) -> Planned<()> {
    refuse_if(
        is_trial && (state.queue != Queue::None || state.config != Config::Missing),
        Refusal::TrialOverData,
    )?;
    require_not_manual(state).map_err(|_| Refusal::ManualForRestore)
}

/// The base port that this host has had, or else the one that `host` or another member has among the `old` addresses.
fn old_port(host: &str, old: &[String], state: &HostState) -> Option<u16> {
    let listed =
        old.iter().find(|it| certificate_host(it) == certificate_host(host)).or(old.first());
    base_port(
        state.configured_address().or(state.mark(Mark::Address)).or(listed.map(String::as_str))?,
    )
}

fn is_restored(backup: &Backup, state: &HostState) -> Planned<bool> {
    let Some(mark) = state.mark(Mark::RestoredFrom).filter(|_| state.has_identity()) else {
        return Ok(false);
    };
    match mark.strip_prefix(&format!("{} {}", backup.cluster, backup.entry)) {
        Some(WITH_KEYS) => Ok(true),
        Some("") if !backup.is_unsealed => Ok(true),
        Some("") => Err(Refusal::RestoredBefore("without the recovery key".to_owned())),
        _ => Err(Refusal::RestoredBefore("from another backup".to_owned())),
    }
}

fn resumed_restore(address: &MemberAddress, state: &HostState) -> Planned<Vec<Step>> {
    if let Some(old) = other_address(address, state) {
        return Err(Refusal::RestoredBefore(format!("as {old}")));
    }
    Ok(match state.mark(Mark::Origin) {
        Some(JOIN) => Vec::new(),
        // 0.4.0 wrote new keys only after the commit.
        _ => [missing_keys(&state.credentials), completion(address, state, !state.has_keys())]
            .concat(),
    })
}

fn key_source(backup: &Backup, state: &HostState) -> KeySource {
    let local = state.lineage().filter(|_| state.has_keys());
    let relation = |old: &Lineage| local.as_ref().map(|local| compare_keys(old, local));
    if backup.is_unsealed {
        // Undoing a rotation would lock out the hosts that have followed it, and readmit removed members.
        return match backup.lineage.as_ref().and_then(relation) {
            Some(Relation::Rotated) => KeySource::Local,
            Some(Relation::Same) if state.credentials.is_rotating => KeySource::Local,
            _ => KeySource::Backup,
        };
    }
    // A backup from 0.3.0 names no CA, so that of this host's data from the same cluster counts too.
    let queues = state
        .previous
        .iter()
        .cloned()
        .chain(state.cluster().map(|it| (it, state.credentials.ca.clone())));
    let cas = queues
        .filter(|(cluster, _)| format!("{cluster:032x}") == backup.cluster)
        .filter_map(|(_, ca)| ca);
    let mut known =
        cas.map(|ca| Lineage { ca, ..Lineage::default() }).chain(backup.lineage.clone());
    match known.any(|it| matches!(relation(&it), Some(Relation::Same | Relation::Rotated))) {
        true => KeySource::Local,
        false => KeySource::New,
    }
}

fn restored_keys(
    keys: KeySource,
    backup: &Backup,
    state: &HostState,
    offered: &Offered,
) -> Vec<Step> {
    let (mut steps, suffix) = match keys {
        KeySource::Trial => return missing_keys(&Credentials::default()),
        KeySource::New => (missing_keys(&Credentials::default()), ""),
        KeySource::Local => (vec![write(Mark::Origin, CREATE), Step::CopyCredentials], WITH_KEYS),
        KeySource::Backup => (
            [&[write(Mark::Origin, CREATE)][..], &Key::ALL.map(Step::OfferedKey)].concat(),
            WITH_KEYS,
        ),
    };
    steps.extend(kept(Mark::Invitation, state));
    steps.push(next_generation(state, offered));
    steps.push(Step::Write(
        Mark::RestoredFrom,
        format!("{} {}{suffix}", backup.cluster, backup.entry),
    ));
    steps
}

fn restore_data(state: &HostState, offered: &Offered) -> Planned<Vec<Step>> {
    refuse_if(state.is_declared, Refusal::DeclaredForRestore)?;
    refuse_if(state.config == Config::Missing, Refusal::NoConfig("--address to create it"))?;
    refuse_if(matches!(state.config, Config::Created { .. }), Refusal::Created)?;
    require_stopped(state)?;
    // The agents of a manual setup use whatever answers at a member's address.
    if matches!(state.config, Config::Manual(_)) && !offered.is_forced {
        let neighbors = offered.neighbors.as_ref().ok_or(Refusal::NeedsNeighbors(None))?;
        neighbors.caller.clone().map_or(Ok(()), |it| Err(Refusal::ExpectedByManual(it)))?;
    }
    Ok(vec![Step::Draft { has_queue: true }, Step::Commit])
}

fn recover(confirmed: Option<u128>, state: &HostState, offered: &Offered) -> Planned<Vec<Step>> {
    refuse_if(state.is_declared, Refusal::DeclaredForRecovery)?;
    let lacks_config =
        state.credentials != Credentials::default() && state.config == Config::Missing;
    refuse_if(lacks_config, Refusal::NoConfig("the member's --config FILE"))?;
    refuse_if(matches!(state.config, Config::Created { is_moved: true, .. }), Refusal::Moved)?;
    require_stopped(state)?;
    if state.former_clusters().any(|it| Some(it) == confirmed) {
        return Ok(Vec::new());
    }
    require_lost(state, offered).map(|()| recovery(state, offered))
}

fn recovery(state: &HostState, offered: &Offered) -> Vec<Step> {
    [vec![Step::Draft { has_queue: true }], inherited_keys(state, offered), vec![Step::Commit]]
        .concat()
}

/// `address` is given if other peers dial it.
fn declared(
    address: Option<&MemberAddress>,
    may_recover: bool,
    state: &HostState,
    offered: &Offered,
) -> Planned<Vec<Step>> {
    refuse_if(state.has_identity() && state.credentials.ca_key.is_none(), Refusal::NoKeys)?;
    require_stopped(state)?;
    let steps = match state.fate {
        None => Vec::new(),
        Some(Fate::Recover) if may_recover => {
            [recovery(state, offered), vec![Step::ForgetFate]].concat()
        }
        Some(Fate::Recover) => vec![Step::ForgetFate],
        // A removed member has no job that its cluster lacks, and its data would take the space for the new copy.
        Some(fate) => return Ok([emptying(fate != Fate::Removed), vec![Step::ForgetFate]].concat()),
    };
    // 0.3.0 recorded the address only in the configuration file.
    let old =
        state.mark(Mark::Address).or(state.configured_address().filter(|_| !state.is_declared));
    match old.zip(address).filter(|(old, new)| state.has_started() && *old != new.member()) {
        Some((old, _)) => Err(Refusal::DeclaredAddressChanged(old.to_owned())),
        None => Ok(steps),
    }
}

fn emptying(keeps_data: bool) -> Vec<Step> {
    let steps = [Step::Draft { has_queue: false }, Step::Commit].into_iter();
    steps.chain((!keeps_data).then_some(Step::DeletePrevious)).collect()
}

/// Refuses to supersede the host's own cluster while that has a quorum. One without a CA has no generations.
fn require_lost(state: &HostState, offered: &Offered) -> Planned<()> {
    if state.credentials.ca.is_none() {
        return Ok(());
    }
    let address = state.mark(Mark::Address).and_then(|it| MemberAddress::of_peer(it, 0).ok());
    require_no_quorum(address, |it| is_own(it, state, true), true, offered)
}

/// `attracts_hosts` says that the new member has keys which running agents may trust.
fn require_no_quorum(
    address: Option<MemberAddress>,
    is_harmed: impl Fn(&Neighbor) -> bool,
    attracts_hosts: bool,
    offered: &Offered,
) -> Planned<()> {
    if offered.is_forced {
        return Ok(());
    }
    let neighbors = offered.neighbors.as_ref().ok_or(Refusal::NeedsNeighbors(address))?;
    match (neighbors.answers.iter().find(|it| it.has_quorum && is_harmed(it)), &neighbors.caller) {
        (Some(it), _) => Err(Refusal::Healthy {
            address: it.address.clone(),
            is_declared: it.lineage.is_declared,
        }),
        // A member runs, but at none of the known addresses, so its quorum is unknown.
        (None, Some(caller)) if attracts_hosts && neighbors.answers.is_empty() => {
            Err(Refusal::Expected(caller.clone()))
        }
        (None, _) => neighbors.unknown.clone().map_or(Ok(()), |it| Err(Refusal::UnknownQuorum(it))),
    }
}

/// Whether the neighbor would lose this host's queue or, if the host `keeps_keys`, its agents.
fn is_own(neighbor: &Neighbor, state: &HostState, keeps_keys: bool) -> bool {
    state.cluster().is_some_and(|it| format!("{it:032x}") == neighbor.cluster)
        || keeps_keys && state.lineage().is_some_and(|known| descends(&known, neighbor))
}

/// Whether the neighbor belongs to the known cluster, or to a successor.
fn descends(known: &Lineage, neighbor: &Neighbor) -> bool {
    !matches!(compare(known, &neighbor.lineage), Relation::Superseded | Relation::Unrelated)
}

/// False if an earlier attempt has started the server.
fn must_start(state: &HostState) -> Planned<bool> {
    match state.server {
        Server::Stopped => Ok(true),
        Server::InPlaceOfUnit => Err(Refusal::InPlaceOfUnit),
        // A server that has not joined may have the address of a failed attempt.
        Server::Running { is_unit: true, is_member } => Ok(!is_member || !state.has_identity()),
        Server::Running { is_member: true, .. } => Ok(false),
        Server::Running { .. } => Err(Refusal::ServerRunning),
    }
}

fn require_stopped(state: &HostState) -> Planned<()> {
    refuse_if(state.server != Server::Stopped, Refusal::ServerRunning)
}

/// Its certificates and tokens would stop working.
fn require_not_manual(state: &HostState) -> Planned<()> {
    if let Config::Manual(key) = &state.config { Err(Refusal::Manual(key.clone())) } else { Ok(()) }
}

fn require_same_address(address: &MemberAddress, state: &HostState) -> Planned<()> {
    match other_address(address, state).map(str::to_owned) {
        Some(old) if state.is_declared => Err(Refusal::DeclaredAddressChanged(old)),
        Some(old) => Err(Refusal::AddressChanged(old)),
        None => Ok(()),
    }
}

/// The address that other members would keep dialing, and that a certificate for `new` would not cover.
fn other_address<'a>(new: &MemberAddress, state: &'a HostState) -> Option<&'a str> {
    // The only member moves by deleting the address from its configuration file. One that has joined has peers.
    let recorded = state
        .mark(Mark::Address)
        .filter(|_| state.is_declared || state.mark(Mark::Origin) == Some(JOIN));
    let old = if state.is_declared { recorded } else { state.configured_address().or(recorded) };
    let is_fixed =
        state.has_started() || matches!(state.server, Server::Running { is_unit: false, .. });
    old.filter(|old| is_fixed && *old != new.member())
}

/// Gives the first member of a cluster the keys that it lacks.
fn missing_keys(present: &Credentials) -> Vec<Step> {
    let are_missing = [present.ca_key.is_none(), present.ca.is_none(), !present.has_secret];
    let keys =
        Key::ALL.into_iter().zip(are_missing).filter(|it| it.1).map(|(key, _)| Step::NewKey(key));
    (!present.marks.contains_key(&Mark::Origin))
        .then(|| write(Mark::Origin, CREATE))
        .into_iter()
        .chain(keys)
        .collect()
}

fn offered_keys(cluster: &Lineage) -> Vec<Step> {
    let marks = [
        write(Mark::Origin, JOIN),
        Step::Write(Mark::Generation, format!("{}\n", cluster.generation)),
    ];
    marks.into_iter().chain(Key::ALL.map(Step::OfferedKey)).collect()
}

/// The generation comes first, so that the old keys never serve a new queue without it.
fn inherited_keys(state: &HostState, offered: &Offered) -> Vec<Step> {
    match state.credentials == Credentials::default() {
        true => Vec::new(),
        false => vec![
            next_generation(state, offered),
            write(Mark::Origin, CREATE),
            Step::CopyCredentials,
        ],
    }
}

/// The time makes it higher than that of a recovery which this host knows nothing about.
fn next_generation(state: &HostState, offered: &Offered) -> Step {
    let known = offered.backup.iter().flat_map(|it| &it.lineage).map(|it| it.generation);
    let highest = known.chain(state.generation()).max().unwrap_or(0);
    Step::Write(Mark::Generation, format!("{}\n", highest.saturating_add(1).max(offered.now_ms)))
}

/// A member renews its certificate itself, and during a rotation with another CA, so a repetition leaves that alone.
fn completion(address: &MemberAddress, state: &HostState, has_new_keys: bool) -> Vec<Step> {
    let is_certified =
        state.credentials.has_certificate && state.mark(Mark::Address) == Some(&address.member());
    (has_new_keys || !is_certified)
        .then_some(Step::Certify)
        .into_iter()
        .chain([Step::Configure])
        .collect()
}

fn kept(mark: Mark, state: &HostState) -> Option<Step> {
    state.mark(mark).map(|text| write(mark, text))
}

fn write(mark: Mark, text: &str) -> Step {
    Step::Write(mark, text.to_owned())
}

fn refuse_if(is_so: bool, refusal: Refusal) -> Planned<()> {
    if is_so { Err(refusal) } else { Ok(()) }
}
