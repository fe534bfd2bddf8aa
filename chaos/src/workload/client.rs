//! One client. When its connection ends, it connects to the next member, and returns to its own after a while.
//! A client that connects for each job uses all members in turn.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::connection::{Connection, Ended, Place};
use super::hand::Hand;
use super::kinds::Kind;
use super::shared::{KeyedPut, Shared};
use beanpole_testbed::Random;

/// The pause before the second attempt to connect. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// The longest such pause.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long a client stays with another member than its own, in milliseconds.
const AWAY_MILLISECONDS: std::ops::Range<u32> = 3_000..8_000;

/// A client between two connections.
pub(super) struct Client {
    shared: Arc<Shared>,
    number: u32,
    random: Random,
    kind: Kind,
    connections: u32,
    puts: u32,
    /// A put with a key that got no reply.
    unanswered: Option<KeyedPut>,
    /// The index of the address to try next.
    member: usize,
}

impl Client {
    /// The client with this number. Its own member follows from the number.
    pub(super) fn new(shared: Arc<Shared>, number: u32, kind: Kind) -> Self {
        let seed = shared.options.seed ^ u64::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let random = Random::new(seed);
        let member = usize::try_from(number).expect("a number fits");
        Self { shared, number, random, kind, connections: 0, puts: 0, unanswered: None, member }
    }

    /// Works until the run is over, then finishes its jobs and closes its connection.
    pub(super) async fn run(mut self) {
        let mut failures = 0;
        while !self.shared.is_stopping() {
            let (address, members) = self.shared.choose_address(self.number, self.member);
            self.member %= members;
            match self.connect(address).await {
                Ok(connection) => {
                    let is_of_use = self.work(connection, address).await;
                    failures = if is_of_use { 0 } else { failures + 1 };
                }
                Err(Ended) => failures += 1,
            }
            if failures > 0 {
                self.member += 1;
                self.back_off(failures).await;
            }
        }
    }

    async fn connect(&mut self, address: SocketAddr) -> Result<Connection, Ended> {
        self.connections += 1;
        let member = u32::try_from(self.member).expect("few members");
        let place = Place {
            client: self.number,
            connection: self.connections,
            member: self.shared.options.members_behind.map_or(member, u32::from),
        };
        Connection::open(place, address, self.shared.options.reply_limit, &self.shared.recorder)
            .await
    }

    /// Works on one connection until it ends. Returns false if the client did not close it.
    async fn work(&mut self, mut connection: Connection, address: SocketAddr) -> bool {
        let (_, members) = self.shared.address(0);
        let home = usize::try_from(self.number).expect("a number fits") % members;
        let stays = Duration::from_millis(self.random.within_u32(AWAY_MILLISECONDS).into());
        let began = self.shared.recorder.now();
        let mut hand = Hand {
            shared: &self.shared,
            random: &mut self.random,
            connection: &mut connection,
            client: self.number,
            puts: &mut self.puts,
            unanswered: &mut self.unanswered,
        };
        let must_leave = || {
            let is_long_away =
                self.member != home && self.shared.recorder.now().since(began) > stays;
            is_long_away || self.shared.address(self.member).0 != address
        };
        match self.kind.work(&mut hand, &must_leave).await {
            Ok(()) => {
                connection.close();
                self.member = if self.kind.is_visitor() { self.member + 1 } else { home };
                true
            }
            Err(Ended) => false,
        }
    }

    /// Sleeps before the next attempt, for a random time, so that clients do not connect all at once.
    async fn back_off(&mut self, failures: u32) {
        let doubled = BACKOFF_MIN * (1 << failures.min(8));
        let limit = u32::try_from(doubled.min(BACKOFF_MAX).as_micros()).expect("under a minute");
        let pause = self.random.within_u32(limit / 2..limit + 1);
        self.shared.sleep(Duration::from_micros(pause.into())).await;
    }
}
