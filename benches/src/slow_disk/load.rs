//! Clients that each have one `put` outstanding, and the times that they wait.

use std::{
    fmt,
    net::SocketAddr,
    ops::Range,
    thread,
    time::{Duration, Instant},
};

use beanpole_testbed::{Random, SlowVolume};
use clap::ValueEnum;

use crate::common::{Fallible, client::Client, clock::now, wire::Reply};

/// Puts that begin within this time are not measured: a new server is still filling its reserves.
const WARM_UP: Duration = Duration::from_secs(2);
const BODY_BYTES: usize = 200;
/// The mean of a random pause, in writes.
const PAUSE_WRITES: f64 = 4.0;

/// When a client sends its next put.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Arrivals {
    /// As soon as it has the reply.
    ClosedLoop,
    /// After an exponentially distributed pause.
    Random,
}

/// One measurement.
pub(super) struct Load {
    pub(super) clients: u8,
    pub(super) arrivals: Arrivals,
    pub(super) write_time: Duration,
    pub(super) duration: Duration,
}

/// Its result. Waits are in writes.
pub(super) struct Waits {
    pub(super) mean: f64,
    pub(super) percentile_99: f64,
    pub(super) percentile_99_9: f64,
    pub(super) puts_per_second: f64,
    writes_per_second: f64,
}

impl Load {
    pub(super) fn measure(&self, addresses: &[SocketAddr], disk: &SlowVolume) -> Fallible<Waits> {
        let begins = now() + WARM_UP;
        let measured = &(begins..begins + self.duration);
        let (mut waits, writes) = thread::scope(|scope| -> Fallible<_> {
            let spawn = |(seed, &address)| scope.spawn(move || self.put(address, seed, measured));
            let clients = (0..self.clients.into()).zip(addresses.iter().cycle());
            let clients: Vec<_> = clients.map(spawn).collect();
            thread::sleep(WARM_UP);
            let (before, mut waits) = (disk.writes()?, Vec::new());
            for client in clients {
                waits.extend(client.join().expect("a client does not panic")?);
            }
            Ok((waits, disk.writes()?.saturating_sub(before)))
        })?;
        waits.sort_by(f64::total_cmp);
        let (puts, seconds) = (waits.len() as f64, self.duration.as_secs_f64());
        let per_mille = |part| waits.get(waits.len() * part / 1000).ok_or("no put was measured");
        Ok(Waits {
            mean: waits.iter().sum::<f64>() / puts,
            percentile_99: *per_mille(990)?,
            percentile_99_9: *per_mille(999)?,
            puts_per_second: puts / seconds,
            writes_per_second: writes as f64 / seconds,
        })
    }

    /// Runs one client. Returns the waits of the puts that began in `measured`.
    fn put(&self, address: SocketAddr, seed: u64, measured: &Range<Instant>) -> Fallible<Vec<f64>> {
        let command = format!("put 0 0 60 {BODY_BYTES}\r\n{}\r\n", "x".repeat(BODY_BYTES));
        let (mut client, mut random) = (Client::connect(address)?, Random::new(seed));
        let mut waits = Vec::new();
        while now() < measured.end {
            if self.arrivals == Arrivals::Random {
                let uniform = f64::from(random.within_u32(1..u32::MAX)) / f64::from(u32::MAX);
                thread::sleep(self.write_time.mul_f64(-uniform.ln() * PAUSE_WRITES));
            }
            let began = now();
            client.send(command.as_bytes())?;
            match client.receive()? {
                Reply::Inserted(_) if !measured.contains(&began) => {}
                Reply::Inserted(_) => waits.push((now() - began).div_duration_f64(self.write_time)),
                other => return Err(format!("a put was answered with {other:?}").into()),
            }
        }
        Ok(waits)
    }
}

impl fmt::Display for Arrivals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::ClosedLoop => "closed loop",
            Self::Random => "random",
        })
    }
}

impl fmt::Display for Waits {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { mean, percentile_99, percentile_99_9, puts_per_second, writes_per_second } =
            self;
        write!(out, "{mean:.2} | {percentile_99:.2} | {percentile_99_9:.2} | ")?;
        write!(out, "{puts_per_second:.0} | {writes_per_second:.0}")
    }
}
