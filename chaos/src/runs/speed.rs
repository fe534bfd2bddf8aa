//! Measures how fast members answer at a given distance from each other, without faults.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use crate::check::Verdict;
use beanpole_testbed::clock::now;
use beanpole_testbed::{Client, Cluster, ClusterOptions, Way};

use super::{Live, bed};

/// The numbers of clients.
const CROWDS: [usize; 2] = [1, 50];

/// Prints how many commands members of `live.program` answer each second: to one client and to many, at the
/// leader and at another member. Each measurement takes `live.time`. Fails if the leader changes meanwhile.
///
/// # Errors
///
/// The members do not start, or give a wrong reply.
pub fn speed(live: &Live, out: &mut dyn Write) -> Result<Verdict> {
    let options = ClusterOptions {
        members: live.members,
        settings: live.settings.clone(),
        has_cables: !live.distance.is_zero(),
        distance: Way::of_round_trip(live.distance),
        segment_size: None,
        ..ClusterOptions::of(live.program.clone())
    };
    let apart = live.distance.as_millis();
    writeln!(out, "{}, members {apart} ms apart", bed::version(&live.program)?)?;
    let mut cluster = Cluster::try_start(options).map_err(|why| anyhow!(why))?;
    let leader = cluster.leader();
    let term = term(&cluster, leader)?;
    for (at, member) in [("the leader", leader), ("another", cluster.follower_beside(leader))] {
        for clients in CROWDS {
            let rate = commands_per_second(cluster.address(member), clients, live.time)?;
            // Each client waits for a reply before it sends the next command.
            let millis = clients as f64 * 1e3 / rate;
            writeln!(
                out,
                "{clients:3} clients at {at}: {rate:.0} commands/s, {millis:.1} ms each"
            )?;
        }
    }
    let now = self::term(&cluster, leader)?;
    writeln!(out, "term {term} at first, {now} at last")?;
    Ok(if now == term { Verdict::Passed } else { Verdict::Failed })
}

fn term(cluster: &Cluster, member: usize) -> Result<u64> {
    cluster.status(member).map(|status| status.term).map_err(|why| anyhow!(why))
}

fn commands_per_second(address: SocketAddr, clients: usize, time: Duration) -> Result<f64> {
    let is_over = AtomicBool::new(false);
    let began = now();
    let commands: Result<u64> = thread::scope(|scope| {
        let work = || scope.spawn(|| work(address, &is_over));
        let clients: Vec<_> = (0..clients).map(|_| work()).collect();
        thread::sleep(time);
        is_over.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().expect("a client does not panic")).sum()
    });
    Ok(commands? as f64 / began.elapsed().as_secs_f64())
}

/// Puts jobs and deletes them, one command after the other. Returns how many commands that were.
fn work(address: SocketAddr, is_over: &AtomicBool) -> Result<u64> {
    let mut client = Client::to(address)?;
    let mut commands = 0;
    while !is_over.load(Ordering::Relaxed) {
        let put = client.put("0 0 1000", b"0123456789")?;
        let id = put.strip_prefix("INSERTED ").ok_or_else(|| anyhow!("put: {put}"))?;
        let deleted = client.ask(&format!("delete {id}"))?;
        ensure!(deleted == "DELETED", "delete {id}: {deleted}");
        commands += 2;
    }
    Ok(commands)
}
