//! Faults that do not heal, and the slowness that a quorum has to bear.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use beanpole_link::Purpose;
use tokio::task::{JoinHandle, spawn_local};

use crate::cluster::Cluster;
use crate::world::network::{self, Losses, Way};
use crate::world::{Ending, once_in, pick, sleep, within};

/// The payload of a packet on a network with a tunnel, bytes.
pub const PACKET_BYTES: usize = 1_400;

/// How long a throttled process runs between two pauses, milliseconds.
const RUNS_FOR: u64 = 20;

pub const LINKS: [Purpose; 5] =
    [Purpose::Append, Purpose::Heartbeat, Purpose::Ops, Purpose::Control, Purpose::Snapshot];

/// The ways of a member that an ailment concerns, to other members and to agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ways {
    All,
    Inward,
    Outward,
    /// Both directions between it and one other machine.
    With(usize),
}

/// What keeps one member out of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    Down(Ending),
    Frozen,
    /// The process pauses for up to so many milliseconds at a time.
    SlowCpu(u64),
    /// An fsync takes so many milliseconds.
    SlowDisk(u64),
    HungDisk,
    /// Another program takes all space that is free or becomes free.
    FullDisk,
    Cut(Ways),
    Refusing(Ways),
    LostLinks(Ways, Purpose),
    NoNewConnections(Ways),
    NoLargePackets(Ways),
    /// So many percent of the packets are lost.
    Lossy(Ways, u64),
    /// A packet takes so many milliseconds.
    Far(u64),
}

/// How slow all machines are. It stays within the limits of P19.
#[derive(Clone, Debug)]
pub struct Strain {
    pub fsync_millis: Range<u64>,
    pub latency_millis: (u64, u64),
    pub loss_percent: u64,
    /// The longest pause of a member that its host throttles.
    pub pause_millis: u64,
}

/// The present ailments and the strain of a cluster.
pub struct Sickness {
    cluster: Rc<Cluster>,
    throttles: RefCell<Vec<JoinHandle<()>>>,
}

impl Ways {
    fn concerns(self, member: usize, (from, to): (usize, usize)) -> bool {
        match self {
            Self::All => from == member || to == member,
            Self::Inward => to == member,
            Self::Outward => from == member,
            Self::With(other) => [from, to] == [member, other] || [from, to] == [other, member],
        }
    }
}

impl Ailment {
    pub fn draw(cluster: &Cluster, member: usize) -> Self {
        let with_one = Ways::With(pick(&cluster.others(member)));
        let ways = pick(&[Ways::All, Ways::All, Ways::Inward, Ways::Outward, with_one]);
        pick(&[
            Self::Down(pick(&[Ending::Kill, Ending::PowerLoss])),
            Self::Frozen,
            Self::SlowCpu(pick(&[150, 350, 900])),
            Self::SlowDisk(pick(&[400, 1_000, 4_000])),
            Self::HungDisk,
            Self::FullDisk,
            Self::FullDisk,
            Self::Cut(ways),
            Self::Refusing(ways),
            Self::LostLinks(ways, pick(&LINKS)),
            Self::LostLinks(ways, pick(&LINKS)),
            Self::NoNewConnections(ways),
            Self::NoLargePackets(ways),
            Self::NoLargePackets(ways),
            Self::Lossy(ways, pick(&[5, 30])),
            Self::Far(pick(&[50, 250])),
        ])
    }

    pub fn is_of_disk(self) -> bool {
        matches!(self, Self::SlowDisk(_) | Self::HungDisk | Self::FullDisk)
    }

    fn change_ways(self, member: usize) {
        let change = |ways: Ways, change: &dyn Fn(&mut Way)| {
            network::change(|from, to| ways.concerns(member, (from, to)), change);
        };
        match self {
            Self::Cut(ways) => change(ways, &|way| way.is_cut = true),
            Self::Refusing(ways) => change(ways, &|way| way.is_refusing = true),
            Self::LostLinks(ways, kind) => change(ways, &|way| way.losses.kind = Some(kind)),
            Self::NoNewConnections(ways) => change(ways, &|way| way.losses.openings = true),
            Self::NoLargePackets(ways) => change(ways, &|way| way.losses.bytes_max = PACKET_BYTES),
            Self::Lossy(ways, percent) => change(ways, &|way| way.losses.percent = percent),
            Self::Far(millis) => change(Ways::All, &|way| way.millis = (millis, millis)),
            _ => {}
        }
    }
}

impl Strain {
    pub fn none(cluster: &Cluster) -> Self {
        let (fsync_millis, latency_millis) =
            (cluster.setup.fsync_millis.clone(), cluster.setup.latency_millis);
        Self { fsync_millis, latency_millis, loss_percent: 0, pause_millis: 0 }
    }

    pub fn draw(cluster: &Cluster) -> Self {
        let mut strain = Self::none(cluster);
        if once_in(3) {
            let most = pick(&[200, 500, 1_000]);
            strain.fsync_millis = pick(&[most, most, most / 20])..most + 1;
        }
        if once_in(4) {
            strain.latency_millis = pick(&[(150, 150), (100, 150), (20, 60)]);
        } else if once_in(8) {
            strain.loss_percent = 1;
        } else if once_in(8) {
            strain.pause_millis = 80;
        }
        strain
    }

    /// What clients have to bear. Distance alone does not move the leadership, so a far member may keep it.
    pub fn beside(&self, ailments: &[(usize, Ailment)]) -> Self {
        let distances =
            ailments.iter().map(|(_, it)| if let Ailment::Far(millis) = it { *millis } else { 0 });
        let furthest = distances.fold(self.latency_millis.1, u64::max);
        Self { latency_millis: (self.latency_millis.0, furthest), ..self.clone() }
    }

    /// The longest time for an fsync and a round trip, each with a pause or a retransmission, milliseconds.
    pub fn step_millis(&self) -> u64 {
        let retransmission = if self.loss_percent > 0 { 200 } else { 0 };
        self.fsync_millis.end + 2 * self.latency_millis.1 + retransmission + self.pause_millis
    }
}

impl Sickness {
    pub fn of(cluster: &Rc<Cluster>) -> Self {
        Self { cluster: Rc::clone(cluster), throttles: RefCell::default() }
    }

    /// Ends everything else. Members that are not meant to be down are started.
    pub fn set(&self, strain: &Strain, ailments: &[(usize, Ailment)]) {
        tracing::info!("sickness: {ailments:?}, {strain:?}");
        self.throttles.take().iter().for_each(JoinHandle::abort);
        network::heal();
        let losses = Losses { percent: strain.loss_percent, ..Losses::NONE };
        network::change(
            |_, _| true,
            |way| (way.millis, way.losses) = (strain.latency_millis, losses),
        );
        ailments.iter().for_each(|(member, ailment)| ailment.change_ways(*member));
        for member in self.cluster.members() {
            let own = ailments.iter().filter(|(sick, _)| *sick == member);
            self.set_host(member, strain, &Vec::from_iter(own.map(|(_, ailment)| *ailment)));
        }
    }

    pub fn heal(&self) {
        self.set(&Strain::none(&self.cluster), &[]);
    }

    fn set_host(&self, member: usize, strain: &Strain, ailments: &[Ailment]) {
        let (cluster, has) = (&self.cluster, |ailment| ailments.contains(&ailment));
        let (mut fsync_millis, mut pause, mut ending) =
            (strain.fsync_millis.clone(), strain.pause_millis, None);
        for ailment in ailments {
            match *ailment {
                Ailment::SlowDisk(millis) => fsync_millis = millis..millis + 1,
                Ailment::SlowCpu(millis) => pause = millis,
                Ailment::Down(how) => ending = Some(how),
                _ => {}
            }
        }
        match ending {
            Some(ending) if cluster.is_running(member) => cluster.end(member, ending),
            Some(_) => {}
            None => cluster.spawn(member),
        }
        let machine = &cluster.hosts[member].machine;
        machine.disk().set_capacity(has(Ailment::FullDisk).then_some(0));
        let mut state = machine.state.lock();
        (state.fsync_millis, state.is_disk_hung) = (fsync_millis, has(Ailment::HungDisk));
        drop(state);
        cluster.set_frozen(member, has(Ailment::Frozen));
        if pause > 0 && !has(Ailment::Frozen) {
            let throttle = spawn_local(throttle(Rc::clone(cluster), member, pause));
            self.throttles.borrow_mut().push(throttle);
        }
    }
}

/// Pauses a process again and again, as a CPU quota does.
async fn throttle(cluster: Rc<Cluster>, member: usize, pause_millis: u64) {
    loop {
        sleep(RUNS_FOR).await;
        cluster.set_frozen(member, true);
        sleep(within(pause_millis / 2..pause_millis + 1)).await;
        cluster.set_frozen(member, false);
    }
}
