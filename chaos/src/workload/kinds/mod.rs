//! The kinds of clients. Each does random steps on its connection.

mod kicker;
mod pauser;
mod picker;
mod producer;
mod reader;
mod visitor;
mod worker;

use super::connection::Ended;
use super::hand::{Hand, Next, Work};
use beanpole_testbed::Random;

/// After one step in this many, a client closes its connection without a reason.
const LEAVES_ONCE_IN: u64 = 2_000;

/// The kind of a client, which does not change during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Puts jobs.
    Producer,
    /// Reserves jobs, and finishes them.
    Worker,
    /// Kicks jobs.
    Kicker,
    /// Only reads.
    Reader,
    /// Pauses tubes.
    Pauser,
    /// Reserves and deletes jobs by their ids.
    Picker,
    /// Connects for each job that it puts.
    Request,
    /// Connects for each job that it finishes.
    Errand,
}

impl Kind {
    /// The kinds of this many clients: a producer and a worker at each member, one of most other kinds, and
    /// random ones.
    pub(super) fn of_all(clients: u32, members: usize, random: &mut Random) -> Vec<Self> {
        let of_each = |kind: Self| std::iter::repeat_n(kind, members);
        let first = of_each(Self::Producer).chain(of_each(Self::Worker)).chain([
            Self::Kicker,
            Self::Reader,
            Self::Picker,
            Self::Request,
            Self::Errand,
        ]);
        let mut kinds: Vec<Self> =
            first.take(usize::try_from(clients).expect("a number fits")).collect();
        for _ in kinds.len()..usize::try_from(clients).expect("a number fits") {
            let kind = Self::any(random);
            // One is enough, because most checks leave out tubes that may be paused.
            let is_one_too_many = kind == Self::Pauser && kinds.contains(&kind);
            kinds.push(if is_one_too_many { Self::Worker } else { kind });
        }
        kinds
    }

    fn any(random: &mut Random) -> Self {
        match random.within_u32(0..100) {
            0..10 => Self::Producer,
            10..18 => Self::Request,
            18..65 => Self::Worker,
            65..75 => Self::Errand,
            75..83 => Self::Reader,
            83..90 => Self::Picker,
            90..96 => Self::Kicker,
            _ => Self::Pauser,
        }
    }

    /// Does the work of such a client on a new connection.
    pub(super) async fn work(
        self,
        hand: &mut Hand<'_>,
        must_leave: &dyn Fn() -> bool,
    ) -> Result<(), Ended> {
        match self {
            Self::Producer => spend(producer::Producer::default(), hand, must_leave).await,
            Self::Worker => spend(worker::Worker::new(hand.random), hand, must_leave).await,
            Self::Kicker => spend(kicker::Kicker, hand, must_leave).await,
            Self::Reader => spend(reader::Reader, hand, must_leave).await,
            Self::Pauser => spend(pauser::Pauser, hand, must_leave).await,
            Self::Picker => spend(picker::Picker, hand, must_leave).await,
            Self::Request => spend(visitor::Request::default(), hand, must_leave).await,
            Self::Errand => spend(visitor::Errand, hand, must_leave).await,
        }
    }

    /// Whether such a client connects for each job, each time to another member.
    pub(super) fn is_visitor(self) -> bool {
        matches!(self, Self::Request | Self::Errand)
    }
}

/// Does steps of a kind of work until the run is over or the client leaves.
async fn spend(
    mut work: impl Work,
    hand: &mut Hand<'_>,
    must_leave: &dyn Fn() -> bool,
) -> Result<(), Ended> {
    work.prepare(hand).await?;
    while !hand.shared.is_stopping() {
        if work.step(hand).await? == Next::Leave || must_leave() {
            return Ok(());
        }
        if hand.random.once_in(LEAVES_ONCE_IN) {
            break;
        }
    }
    work.finish(hand).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_has_a_producer_and_a_worker() {
        for seed in 0..50 {
            let kinds = Kind::of_all(24, 3, &mut Random::new(seed));
            assert_eq!(kinds.len(), 24);
            for member in 0..3 {
                let at_home: Vec<_> = kinds.iter().skip(member).step_by(3).collect();
                assert!(at_home.contains(&&Kind::Producer) && at_home.contains(&&Kind::Worker));
            }
            let pausers = kinds.iter().filter(|&&kind| kind == Kind::Pauser).count();
            assert!(pausers <= 1, "seed {seed}: {pausers} pausers");
        }
    }

    #[test]
    fn few_clients_are_as_many_as_were_asked_for() {
        let kinds = Kind::of_all(2, 1, &mut Random::new(0));
        assert_eq!(kinds, [Kind::Producer, Kind::Worker]);
    }
}
