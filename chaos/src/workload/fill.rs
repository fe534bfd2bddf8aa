//! Puts a backlog: jobs that exist before clients begin, more than members keep in memory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread;

use crate::history::{Body, Command, Line, Reply};
use beanpole_testbed::clock::Clock;

use super::REPLY_LIMIT;
use super::body::new_key;
use super::connection::{Connection, Ended, Place};
use super::drain::next_client;
use super::hand::any_priority;
use super::host::{Host, complete};
use super::tally::Recorder;
use beanpole_testbed::Random;

/// The number of connections that put jobs.
pub const FILL_PARTS: u32 = 8;
/// Times to run. Some are shorter than a slow worker needs, so that it has to touch its job. None is so long
/// that a lost job would not be ready again before the end of a run.
const TTR_SECONDS: [u32; 4] = [1, 2, 3, 20];

/// The jobs of a backlog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The tube, with its index among those of the run.
    pub tube: (usize, String),
    /// How many jobs.
    pub jobs: u32,
    /// The length of each.
    pub bytes: u32,
    /// The seed for the priorities.
    pub seed: u64,
}

/// Puts the jobs of a backlog, with random priorities, and records that. Returns how many were accepted:
/// fewer if a member has no room or a connection ends.
pub fn fill(
    backlog: &Backlog,
    addresses: &[SocketAddr],
    clock: Clock,
    lines: &SyncSender<Line>,
) -> u32 {
    thread::scope(|scope| {
        let share = |part| {
            scope.spawn(move || {
                complete(fill_part(Arc::new(clock), backlog, part, addresses, lines))
            })
        };
        let threads: Vec<_> = (0..FILL_PARTS).map(share).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_default()).sum()
    })
}

/// Puts one of the [`FILL_PARTS`] of a backlog, on any host. Returns how many jobs were accepted.
pub async fn fill_part(
    host: Arc<dyn Host>,
    backlog: &Backlog,
    part: u32,
    addresses: &[SocketAddr],
    lines: &SyncSender<Line>,
) -> u32 {
    let member = usize::try_from(part).expect("a few") % addresses.len();
    let recorder = Arc::new(Recorder::on(host, lines.clone()));
    let jobs = backlog.jobs / FILL_PARTS + u32::from(part < backlog.jobs % FILL_PARTS);
    let place = Place {
        client: next_client(),
        connection: 1,
        member: u32::try_from(member).expect("few members"),
    };
    let mut taken = 0;
    match put_all(backlog, jobs, place, addresses[member], &recorder, &mut taken).await {
        // If a connection ends, the rest of its jobs is left out.
        Ok(()) | Err(Ended) => taken,
    }
}

async fn put_all(
    backlog: &Backlog,
    jobs: u32,
    place: Place,
    address: SocketAddr,
    recorder: &Arc<Recorder>,
    taken: &mut u32,
) -> Result<(), Ended> {
    let (client, (tube, name)) = (place.client, &backlog.tube);
    let mut random = Random::new(backlog.seed ^ u64::from(client));
    let mut connection = Connection::open(place, address, REPLY_LIMIT, recorder).await?;
    connection.ask(Command::Use { tube: name.clone() }).await?;
    for count in 1..=jobs {
        let key = new_key(client, *tube, count);
        let reply = connection
            .ask(Command::Put {
                tube: name.clone(),
                priority: any_priority(&mut random),
                delay: 0,
                ttr: random.pick(&TTR_SECONDS),
                body: Body { key, bytes: backlog.bytes, is_intact: true },
                under: None,
            })
            .await?;
        *taken += u32::from(matches!(reply, Reply::Inserted { .. }));
    }
    connection.close();
    Ok(())
}
