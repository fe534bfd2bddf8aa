//! Runs every command from every state that commands, interruptions, servers and accidents can reach.
//!
//! The world has the cluster `a`, also after a rotation and after a recovery, and an unrelated cluster `x`. To keep it
//! finite, `folded` merges states that differ only in what no later decision reads.

use std::collections::{HashSet, VecDeque};
use std::io::Write;

use super::intent::{Backup, Choices, Decision, Intent, Join, Neighbor, Step};
use super::model::{Command, Model};
use super::plan::plan;
use super::refusal::Refusal;
use super::state::{CREATE, Config, Mark, Queue, Server};
use crate::configuration::MemberAddress;
use crate::trust::Lineage;
use beanpole_declared::Fate;

/// Changes a decision, or the command that it was made for.
type Bug = fn(&Model, &Command) -> Result<Decision, Refusal>;

const A: u128 = 1;

fn address(port: u16) -> MemberAddress {
    MemberAddress::new("host", port).expect("it is valid")
}

fn lineage(ca: &str, generation: u64) -> Lineage {
    let former = Vec::from_iter((ca == "rotated").then(|| "a".to_owned()));
    Lineage { ca: ca.to_owned(), former, generation, is_declared: false }
}

fn commands() -> Vec<Command> {
    let mut all = Vec::from([1, 2].map(|port| Command::create(&address(port))));
    for (cluster, offered) in [
        (A, lineage("a", 0)),
        (A, lineage("rotated", 0)),
        (2, lineage("a", 1)),
        (3, lineage("x", 0)),
    ] {
        let invitation = format!("{}-{}", offered.ca, offered.generation);
        let join = |(replaced, is_fresh)| {
            Intent::Join(Join {
                address: address(1),
                invitation: invitation.clone(),
                replaced,
                is_fresh,
            })
        };
        for intent in [(None, false), (Some(2), false), (None, true)]
            .map(join)
            .into_iter()
            .chain([Intent::DeclaredKeys])
        {
            let mut command = Command { cluster, ..Command::new(intent) };
            command.offered.cluster = Some(offered.clone());
            all.push(command);
        }
    }
    let plain = Choices { is_port_given: true, ..Choices::default() };
    let flags = [
        (1, plain.clone()),
        (2, plain.clone()),
        (1, Choices { is_again: true, ..plain.clone() }),
        (1, Choices { is_trial: true, ..plain }),
        (1, Choices { is_declared: true, ..Choices::default() }),
    ];
    let mut disasters = vec![Command::recover(0)];
    for ((port, choices), is_unsealed) in flags.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut command = Command::new(Intent::Restore(address(*port), choices.clone()));
        command.offered.backup = Some(Backup {
            cluster: format!("{A:032x}"),
            lineage: Some(lineage("a", 0)),
            is_unsealed,
            ..Backup::default()
        });
        disasters.push(command);
    }
    for mut command in disasters.clone().into_iter().chain([Command::create(&address(1))]) {
        let neighbors = command.offered.neighbors.get_or_insert_default();
        neighbors.answers.push(Neighbor {
            address: "other".into(),
            cluster: format!("{A:032x}"),
            lineage: lineage("a", 0),
            has_quorum: true,
        });
        neighbors.caller = Some("other".into());
        all.push(command);
    }
    let declared = [(1, true), (1, false), (2, true)].map(|(port, may_recover)| Intent::Declared {
        address: address(port),
        is_alone: false,
        may_recover,
    });
    all.extend(
        declared
            .into_iter()
            .chain([Intent::DeclaredKeys, Intent::RestoreData])
            .map(Command::new)
            .chain(disasters),
    );
    // No invariant may depend on a clock that is right.
    all.iter_mut().for_each(|it| it.offered.now_ms = 0);
    all
}

/// What happens to a host without a command.
fn events(state: &Model) -> Vec<Model> {
    let (host, mut all) = (&state.host, Vec::new());
    let mut add = |is_possible: bool, change: &dyn Fn(&mut Model)| {
        all.extend(is_possible.then(|| state.clone()).map(|mut it| {
            change(&mut it);
            it
        }));
    };
    add(true, &|it| it.host.server = Server::Stopped);
    let is_intact = host.server == Server::Stopped
        && host.cluster().is_some()
        && !host.is_rolled_back
        && host.fate.is_none();
    let is_member = is_intact && host.has_keys() && host.has_started();
    for config in [Config::Missing, Config::Plain, Config::Manual("tokens".into())] {
        for server in [
            Server::Running { is_member: false, is_unit: false },
            Server::Running { is_member: false, is_unit: true },
            Server::InPlaceOfUnit,
        ] {
            add(*state == Model::default(), &|it| {
                *it = it.started(0);
                (it.host.config, it.host.server) = (config.clone(), server);
            });
        }
    }
    for queue in [Queue::None, Queue::Orphaned, Queue::Corrupt] {
        add(is_member, &|it| it.host.queue = queue);
    }
    add(is_member, &|it| it.host.is_rolled_back = true);
    for fate in [Fate::Removed, Fate::Superseded, Fate::Recover] {
        add(is_member && host.is_declared, &|it| it.host.fate = Some(fate));
    }
    add(is_member && state.signing.as_deref() == Some("a"), &|it| match it
        .host
        .credentials
        .is_rotating
    {
        false => it.host.credentials.is_rotating = true,
        true => {
            let (files, ca) = (&mut it.host.credentials, Some("rotated".to_owned()));
            (files.is_rotating, files.ca_key) = (false, Some(vec!["a".into()]));
            (files.ca, it.signing, it.secret) = (ca.clone(), ca.clone(), ca);
        }
    });
    all
}

/// The states in which the server of a completed command waits or runs.
fn starts(end: &Model, command: &Command) -> Vec<Model> {
    let mut end = end.clone();
    match &command.intent {
        _ if !end.host.has_keys() => return Vec::new(),
        Intent::Declared { .. } if end.host.queue == Queue::None => return Vec::new(),
        Intent::Declared { .. } | Intent::DeclaredKeys => {
            end.host.is_declared = true;
            end.host.credentials.has_certificate = true;
            end.host.credentials.marks.entry(Mark::Address).or_insert(address(1).member());
            return vec![end.started(command.cluster)];
        }
        _ => {}
    }
    let running = |state: &Model, is_unit| {
        let mut state = state.clone();
        state.host.server = Server::Running { is_member: true, is_unit };
        state
    };
    let waiting = [false, true]
        .into_iter()
        .filter(|_| end.host.queue == Queue::None)
        .map(|it| running(&end, it));
    let started = end.started(command.cluster);
    waiting.chain(started.host.cluster().map(|_| running(&started, false))).collect()
}

/// The operator deletes the previous data. All generations above the offered ones are alike, as are all new names.
/// Of the claims, only that on the last invitation is kept.
fn folded(mut state: Model) -> Model {
    state.host.previous.clear();
    let generation = state.host.generation().unwrap_or(0).min(2);
    let files = &mut state.host.credentials;
    files.marks.entry(Mark::Generation).and_modify(|it| *it = format!("{generation}\n"));
    files.claims.retain(|it| files.marks.get(&Mark::Invitation).is_none_or(|last| last == it));
    if let Queue::Of { cluster, .. } = &mut state.host.queue {
        *cluster = (*cluster).min(100);
    }
    for name in [&mut files.ca, &mut state.signing, &mut state.secret]
        .into_iter()
        .flatten()
        .filter(|it| *it == "newer")
    {
        name.truncate("new".len());
    }
    state
}

fn require(is_so: bool, invariant: &'static str) -> Result<(), &'static str> {
    is_so.then_some(()).ok_or(invariant)
}

/// What must hold wherever a command stops.
fn check_stop(before: &Model, command: &Command, after: &Model) -> Result<(), &'static str> {
    let (old, new) = (&before.host, &after.host);
    let is_kept = |id| new.cluster() == Some(id) || new.previous.iter().any(|it| it.0 == id);
    require(
        old.cluster().is_none_or(is_kept) || old.fate == Some(Fate::Removed),
        "no data is lost",
    )?;
    require(
        !new.has_keys() || new.credentials.ca == after.signing && after.signing == after.secret,
        "keys match",
    )?;
    let is_same_queue = old.queue != Queue::None && new.queue == old.queue;
    let is_in_use = old.has_keys() && (is_same_queue || new.server != Server::Stopped);
    require(!is_in_use || new.has_keys() && before.signing == after.signing, "keys in use stay")?;
    let is_fresh = matches!(&command.intent, Intent::Join(it) if it.is_fresh);
    if old.queue != Queue::None && new.has_keys() && !is_fresh {
        let is_successor = !is_same_queue && new.has_identity();
        require(
            new.generation() >= old.generation().map(|it| it + u64::from(is_successor)),
            "the generation never falls",
        )?;
    }
    let is_healthy = command.offered.neighbors.iter().any(|it| !it.answers.is_empty());
    let attracts_agents = new.has_identity()
        && !is_same_queue
        && after.signing.as_deref() == Some("a")
        && old.generation() == Some(0);
    let founds = old.queue == Queue::None
        && old.server == Server::Stopped
        && matches!(command.intent, Intent::Create(_));
    require(!is_healthy || !attracts_agents && !founds, "a healthy cluster is not harmed")
}

/// Returns the states that the command can lead to.
fn check_command(
    before: &Model,
    command: &Command,
    planner: Bug,
) -> Result<Vec<Model>, &'static str> {
    let Ok(decision) = planner(before, command) else { return Ok(Vec::new()) };
    // The cluster can refuse one step, and a running server another.
    let is_late = |step: &Step| {
        matches!(step, Step::Redeem { .. })
            || *step == Step::Commit && before.host.server != Server::Stopped
    };
    require(!decision.steps.iter().skip(1).any(is_late), "a refusal changes nothing")?;
    let stops = before.take(&decision, command);
    stops.iter().try_for_each(|it| check_stop(before, command, it))?;
    let end = stops.last().expect("there is the first");
    let started = starts(end, command);
    let is_repeatable = match &command.intent {
        Intent::Restore(_, it) => !it.is_again && !it.is_trial,
        Intent::Recover { .. } => before.cluster().is_some(),
        Intent::RestoreData | Intent::DeclaredKeys => false,
        _ => true,
    };
    let repeated =
        |state: &Model| planner(state, command).ok().and_then(|it| state.take(&it, command).pop());
    for stop in stops.iter().skip(1).filter(|_| is_repeatable) {
        // An interruption can leave the data of a removed member behind.
        let is_end = |again: Model| {
            again == *end
                || before.host.fate == Some(Fate::Removed) && folded(again) == folded(end.clone())
        };
        require(repeated(stop).is_some_and(is_end), "a repetition converges")?;
    }
    // A replacement gets another id than the member that it replaces.
    let is_replacing = matches!(&command.intent, Intent::Join(it) if it.replaced.is_some());
    if let Some(mut last) = started.last().cloned().filter(|_| {
        is_repeatable && !is_replacing && !matches!(command.intent, Intent::Declared { .. })
    }) {
        last.host.server = Server::Stopped;
        require(repeated(&last) == Some(last), "a supervisor's repetition changes nothing")?;
    }
    Ok([stops, started].concat())
}

/// Searches breadth first, up to `depth` commands and events. Returns the numbers of states and transitions.
fn search(planner: Bug, depth: usize) -> Result<(usize, usize), String> {
    let (mut commands, mut transitions) = (commands(), 0);
    let (mut seen, mut open) =
        (HashSet::from([Model::default()]), VecDeque::from([(Model::default(), 0)]));
    while let Some((state, distance)) = open.pop_front().filter(|it| it.1 < depth) {
        let mut next = events(&state);
        for command in &mut commands {
            match &mut command.intent {
                // The queue cannot be read, so the command fails before its first step.
                Intent::Recover { .. } if state.host.queue == Queue::None => continue,
                Intent::Recover { confirmed } => *confirmed = state.cluster(),
                // The start of a declared member comes first.
                Intent::DeclaredKeys if state.host.server != Server::Stopped => continue,
                _ => {}
            }
            let found = check_command(&state, command, planner);
            next.extend(found.map_err(|rule| {
                format!("{rule}\n{state:?}\n{command:?}\n{:?}", planner(&state, command))
            })?);
        }
        transitions += next.len();
        for found in next.into_iter().map(folded) {
            if !seen.contains(&found) {
                seen.insert(found.clone());
                open.push_back((found, distance + 1));
            }
        }
    }
    Ok((seen.len(), transitions))
}

fn correct(state: &Model, command: &Command) -> Result<Decision, Refusal> {
    plan(&command.intent, &state.host, &command.offered)
}

fn changed(
    state: &Model,
    command: &Command,
    change: fn(&mut Vec<Step>),
) -> Result<Decision, Refusal> {
    let mut decision = correct(state, command)?;
    change(&mut decision.steps);
    Ok(decision)
}

/// `BEANPOLE_HOSTS=all` lifts the limit of the depth.
#[test]
fn every_command_keeps_the_invariants_in_every_state() {
    let depth = if std::env::var_os("BEANPOLE_HOSTS").is_some() { usize::MAX } else { 3 };
    let (states, transitions) =
        search(correct, depth).unwrap_or_else(|why| panic!("violated: {why}"));
    writeln!(std::io::stderr(), "searched {states} states and {transitions} transitions").unwrap();
    assert!(states > 1000);
}

#[test]
fn the_search_finds_each_planted_bug() {
    let bugs: [(&str, Bug); 7] = [
        ("no data is lost", |s, c| changed(s, c, |it| it.push(Step::DeletePrevious))),
        ("keys match", |s, c| changed(s, c, |it| it.retain(|it| *it != Step::InvalidateKeys))),
        ("the generation never falls", |s, c| {
            changed(s, c, |it| {
                it.retain(|it| !matches!(it, Step::Write(Mark::Generation, text) if text == "2\n"))
            })
        }),
        ("a repetition converges", |s, c| {
            changed(s, c, |it| it.retain(|it| !matches!(it, Step::Write(Mark::RestoredFrom, _))))
        }),
        ("a refusal changes nothing", |s, c| {
            changed(s, c, |it| it.insert(0, Step::Write(Mark::Origin, CREATE.into())))
        }),
        ("a healthy cluster is not harmed", |s, c| {
            let mut forced = c.clone();
            forced.offered.is_forced = true;
            correct(s, &forced)
        }),
        ("keys in use stay", |s, c| {
            let mut blind = s.clone();
            if matches!(c.intent, Intent::Join(_)) && s.host.queue == Queue::None {
                blind.host.server = Server::Stopped;
            }
            correct(&blind, c)
        }),
    ];
    for (invariant, bug) in bugs {
        let found = search(bug, 3).expect_err(invariant);
        assert!(found.starts_with(invariant), "{invariant}: {found}");
    }
}
