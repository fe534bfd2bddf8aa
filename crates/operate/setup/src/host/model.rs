//! For tests: what each step does to the state of a host. The search in `tests.rs` explores this model, and the walk in
//! `tests/clusters/created/walk_tests.rs` compares it with real processes.

use std::collections::BTreeSet;
use std::path::Path;

use super::commands::{backup, offer};
use super::intent::{Choices, Decision, Intent, Join, Key, Neighbor, Neighbors, Offered, Step};
use super::lock::HostLock;
use super::plan::plan;
use super::state::{CREATE, Config, Credentials, HostState, Mark, Queue, Server};
use crate::configuration::MemberAddress;
use crate::layout::Layout;
use crate::token::JoinToken;
use beanpole_tls::{KeyFiles, fingerprint};

/// The state of a host, and what the planner cannot see of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Model {
    pub(super) host: HostState,
    /// The CAs to which the CA key and the secret belong.
    pub(super) signing: Option<String>,
    pub(super) secret: Option<String>,
}

/// A command with all that is offered to it.
#[derive(Clone, Debug)]
pub struct Command {
    pub(super) intent: Intent,
    pub(super) offered: Offered,
    /// The id of the offered cluster.
    pub(super) cluster: u128,
}

impl Model {
    /// Completes an interrupted exchange, as the next command would, and reads the files.
    pub fn read(dir: &Path) -> Self {
        let lock = HostLock::of_new_directory(dir).expect("no command is running");
        Self::of(lock.layout())
    }

    fn of(layout: &Layout) -> Self {
        let host = HostState::read_files(layout).expect("the files can be read");
        Self { signing: host.credentials.ca.clone(), secret: host.credentials.ca.clone(), host }
    }

    /// The states in which the command can leave this host, ending with that after the start of its server. `None`
    /// if it is refused.
    pub fn run(&self, command: &Command) -> Option<Vec<Self>> {
        let mut states =
            self.take(&plan(&command.intent, &self.host, &command.offered).ok()?, command);
        let mut started = states.last()?.started(command.cluster);
        started.host.server = Server::Stopped;
        states.push(started);
        Some(states)
    }

    /// The state before the first step, and after each.
    pub(super) fn take(&self, decision: &Decision, command: &Command) -> Vec<Self> {
        let (mut live, mut draft, mut states) = (self.clone(), None, vec![self.clone()]);
        for step in &decision.steps {
            match step {
                Step::Draft { has_queue } => {
                    let queue = if *has_queue { self.new_queue() } else { Queue::None };
                    draft = Some(Self {
                        host: HostState { queue, ..HostState::default() },
                        ..Self::default()
                    });
                }
                Step::Commit => live.commit(draft.take().unwrap_or_default()),
                _ => draft.as_mut().unwrap_or(&mut live).write(step, self, (decision, command)),
            }
            if states.last() != Some(&live) {
                states.push(live.clone());
            }
        }
        states
    }

    fn commit(&mut self, Self { mut host, signing, secret }: Self) {
        if let Queue::Of { is_unstarted, .. } = &mut host.queue {
            *is_unstarted = host.credentials.marks.contains_key(&Mark::RestoredFrom);
        }
        let ca = self.host.credentials.ca.clone().filter(|_| self.host.has_keys());
        self.host.previous.extend(self.host.cluster().map(|it| (it, ca)));
        (self.host.queue, self.host.credentials) = (host.queue, host.credentials);
        (self.host.is_rolled_back, self.host.fate, self.signing, self.secret) =
            (false, None, signing, secret);
    }

    fn write(&mut self, step: &Step, before: &Self, (decision, command): (&Decision, &Command)) {
        let (files, address) =
            (&mut self.host.credentials, decision.address.as_ref().map(MemberAddress::member));
        let Offered { cluster, backup, .. } = &command.offered;
        let offered =
            || cluster.clone().or_else(|| backup.as_ref()?.lineage.clone()).unwrap_or_default();
        match step {
            Step::Draft { .. } | Step::Commit | Step::Redeem { has_other_data: true } => {}
            Step::Redeem { .. } | Step::Claim => {
                if let Intent::Join(join) = &command.intent {
                    files.claims.insert(join.invitation.clone());
                }
            }
            Step::StopUnit => self.host.server = Server::Stopped,
            Step::DeletePrevious => drop(self.host.previous.pop()),
            Step::CopyCredentials => {
                let mut copy = before.host.credentials.clone();
                copy.marks.retain(|mark, _| !matches!(mark, Mark::Origin | Mark::Generation));
                copy.marks.append(&mut files.marks);
                (*files, self.signing, self.secret) =
                    (copy, before.signing.clone(), before.secret.clone());
            }
            Step::InvalidateKeys => {
                (files.has_secret, files.is_rotating, self.secret) = (false, false, None)
            }
            Step::RemoveCredentials => {
                (*files, self.signing, self.secret) = (Credentials::default(), None, None)
            }
            Step::NewKey(Key::Signing) => {
                (files.ca_key, self.signing) = (Some(Vec::new()), Some(before.new_ca()))
            }
            Step::NewKey(Key::Ca) => {
                files.ca = Some(self.signing.get_or_insert_with(|| before.new_ca()).clone())
            }
            Step::NewKey(Key::Secret) => (files.has_secret, self.secret) = (true, files.ca.clone()),
            Step::OfferedKey(Key::Signing) => {
                (files.ca_key, self.signing) = (Some(offered().former), Some(offered().ca))
            }
            Step::OfferedKey(Key::Ca) => files.ca = Some(offered().ca),
            Step::OfferedKey(Key::Secret) => {
                (files.has_secret, self.secret) = (true, Some(offered().ca))
            }
            Step::Write(mark, text) => drop(files.marks.insert(*mark, text.clone())),
            Step::Remove(mark) => drop(files.marks.remove(mark)),
            Step::Certify => {
                files.has_certificate = true;
                files.marks.extend(address.map(|it| (Mark::Address, it)));
            }
            Step::Configure => self.host.config = Config::Created { address, is_moved: false },
            Step::ForgetFate => self.host.fate = None,
        }
    }

    /// The state once its server has created a queue, or has joined `cluster`.
    pub(super) fn started(&self, cluster: u128) -> Self {
        let mut next = self.clone();
        next.host.queue = match self.host.queue {
            Queue::None if self.host.mark(Mark::Origin).is_none_or(|it| it == CREATE) => {
                self.new_queue()
            }
            Queue::None => Queue::Of { cluster, member: 2, is_unstarted: false },
            Queue::Of { cluster, member, .. } => Queue::Of { cluster, member, is_unstarted: false },
            damaged => damaged,
        };
        next.host.credentials.marks.remove(&Mark::NewCa);
        next
    }

    /// Names are reused, so that the number of states is finite.
    fn new_queue(&self) -> Queue {
        let is_free = |id: &u128| {
            self.host.cluster() != Some(*id) && self.host.previous.iter().all(|it| it.0 != *id)
        };
        Queue::Of {
            cluster: (100..).find(is_free).expect("few are taken"),
            member: 1,
            is_unstarted: false,
        }
    }

    fn new_ca(&self) -> String {
        if self.signing.as_deref() == Some("new") { "newer" } else { "new" }.to_owned()
    }

    /// The state without the values that a command chooses at random or by the time. `before` and the `commands` have
    /// all others. It also leaves out what one step writes in several files.
    pub fn outline(&self, before: &Self, commands: &[&Command]) -> String {
        let Credentials { ca, ca_key, has_secret, claims, .. } = &self.host.credentials;
        let offered = commands.iter().flat_map(|it| {
            it.offered.cluster.iter().chain(it.offered.backup.iter().flat_map(|it| &it.lineage))
        });
        let cas: BTreeSet<_> =
            offered.map(|it| &it.ca).chain(&before.host.credentials.ca).collect();
        let ca = ca.as_ref().map(|it| cas.get(it));
        let is_known = |id: &u128| {
            before.host.cluster() == Some(*id) || commands.iter().any(|it| it.cluster == *id)
        };
        let queue = self.host.cluster().map(|it| Some(it).filter(is_known));
        let generation = self.host.generation().cmp(&before.host.generation());
        let marks =
            [Mark::Origin, Mark::Invitation, Mark::RestoredFrom].map(|it| self.host.mark(it));
        let (keys, config, previous) =
            ((ca, ca_key.is_some(), has_secret), &self.host.config, self.host.previous.len());
        format!(
            "queue {queue:x?}, keys {keys:?}, generation {generation:?}, {marks:?}, {claims:?}, {config:?}, {previous} previous"
        )
    }

    /// The id of its cluster.
    pub fn cluster(&self) -> Option<u128> {
        self.host.cluster()
    }
}

impl Command {
    pub(super) fn new(intent: Intent) -> Self {
        Self {
            intent,
            offered: Offered { neighbors: Some(Neighbors::default()), ..offer(false) },
            cluster: 0,
        }
    }

    /// `cluster create`.
    pub fn create(address: &MemberAddress) -> Self {
        Self::new(Intent::Create(address.clone()))
    }

    /// `join`, with a token of the member in the data directory `member`.
    pub fn join(address: &MemberAddress, token: &JoinToken, is_fresh: bool, member: &Path) -> Self {
        let mut command = Self::new(Intent::Join(Join {
            address: address.clone(),
            invitation: token.name(),
            replaced: None,
            is_fresh,
        }));
        let host = state_of(member);
        (command.offered.cluster, command.cluster) = (host.lineage(), host.cluster().unwrap_or(0));
        command
    }

    /// `restore --address`, with a backup of the member in the data directory `member`.
    pub fn restore(
        (address, choices): (&MemberAddress, &Choices),
        (member, entry): (&Path, u64),
        has_key: bool,
    ) -> Self {
        let keys = KeyFiles::read(member).ok().flatten().expect("it was created");
        let mut command = Self::new(Intent::Restore(address.clone(), choices.clone()));
        let cluster = state_of(member).cluster().unwrap_or(0);
        command.offered.backup = Some(backup(
            (&format!("{cluster:032x}"), entry),
            Some(&fingerprint(keys.ca())),
            has_key.then_some(&keys),
        ));
        command
    }

    /// `cluster recover`, with the word for this cluster.
    pub fn recover(confirmed: u128) -> Self {
        Self::new(Intent::Recover { confirmed: Some(confirmed) })
    }

    /// Lets the member in the data directory `member` answer with a quorum.
    #[must_use]
    pub fn beside(mut self, member: &Path) -> Self {
        let host = state_of(member);
        let (cluster, lineage) =
            (format!("{:032x}", host.cluster().unwrap_or(0)), host.lineage().unwrap_or_default());
        self.offered.neighbors.get_or_insert_default().answers.push(Neighbor {
            address: String::new(),
            cluster,
            lineage,
            has_quorum: true,
        });
        self
    }
}

fn state_of(dir: &Path) -> HostState {
    Model::of(&Layout {
        config: dir.join("config.toml"),
        data_dir: dir.to_owned(),
        is_service: false,
    })
    .host
}
