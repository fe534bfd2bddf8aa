//! Measures whether the number of tubes slows down a client that uses one of them, or all.
//!
//! Two servers, one with few tubes and one with many, are measured in turns, so that a ratio compares
//! measurements of the same time.

use std::{io::Write, time::Duration};

use crate::common::{
    Fallible,
    client::Client,
    clock,
    section::{Section, mebibytes},
    server::{Server, ServerKind},
    wire::Reply,
};

/// The number of tubes in the server with few: one batch.
const FEW: u32 = 64;
/// The number of commands that the client sends at once.
const BATCH: u32 = 64;
/// The distance between two tubes that the client uses one after the other, so that they are not neighbours.
/// It is a prime, so that the client comes to all tubes.
const STRIDE: u64 = 7919;
const ROUNDS: usize = 5;
const WINDOW: Duration = Duration::from_millis(1500);
/// The least ratio. Measurements on the same server differ that much.
const RATIO_MIN: f64 = 0.95;

/// Compares the speed of one client on a server with few tubes and one with `tubes`.
///
/// # Errors
///
/// A server fails, or a reply is wrong.
pub(crate) fn run(kind: ServerKind, tubes: u32) -> Fallible<Section> {
    let (few, many) = (Server::start(kind)?, Server::start(kind)?);
    make(&few, FEW)?;
    let resident_before = many.resident_bytes()?;
    let (started, cpu_before) = (clock::now(), many.cpu()?);
    make(&many, tubes)?;
    let (making, making_cpu) = (clock::now() - started, many.cpu()? - cpu_before);

    let mut section = Section::new(format!("{tubes} tubes, {}", kind.label()));
    let per_second = f64::from(tubes) / making.as_secs_f64();
    section.figure("tubes made, with one job each, per second", format!("{per_second:.0}"));
    let each = making_cpu.as_secs_f64() * 1e6 / f64::from(tubes);
    section.figure("server's processor time for each", format!("{each:.1} us"));
    let resident = many.resident_bytes()?;
    section.figure("resident with them", mebibytes(resident));
    let each = resident.saturating_sub(resident_before) as f64 / f64::from(tubes);
    section.figure("resident per tube and its job", format!("{each:.0} B"));
    let mut compare = |name: &str, with_few: Walk, with_many: Walk| -> Fallible<()> {
        let mut ratios = Vec::new();
        let mut last = (0.0, 0.0);
        for _ in 0..ROUNDS {
            last = (with_few.rate(&few)?, with_many.rate(&many)?);
            ratios.push(last.1 / last.0);
        }
        ratios.sort_by(f64::total_cmp);
        let ratio = ratios[ROUNDS / 2];
        section.figure(
            &format!("{name}: jobs/s, few / many tubes, last round"),
            format!("{:.0} / {:.0}", last.0, last.1),
        );
        let spread = format!("{ratio:.2} [{:.2}-{:.2}]", ratios[0], ratios[ROUNDS - 1]);
        let aim = format!("at least {RATIO_MIN}");
        section.judged(&format!("{name}: many / few"), spread, &aim, ratio >= RATIO_MIN);
        Ok(())
    };
    compare("put, reserve, delete in one tube", Walk::Stay, Walk::Stay)?;
    compare("the same, each job in another tube", Walk::Roam(FEW), Walk::Roam(tubes))?;
    Ok(section)
}

/// Creates tubes. Each has a job that no client takes, so that it stays.
pub(crate) fn make(server: &Server, tubes: u32) -> Fallible<()> {
    let mut client = Client::connect(server.address())?;
    let mut commands = Vec::new();
    for first in (0..tubes).step_by(BATCH as usize) {
        let batch = first..tubes.min(first + BATCH);
        commands.clear();
        for tube in batch.clone() {
            write!(commands, "use tube-{tube}\r\nput 4000000000 0 600 5\r\nhello\r\n")?;
        }
        client.send(&commands)?;
        for _ in batch {
            expect_line(&mut client, b"USING")?;
            expect_id(&mut client)?;
        }
    }
    Ok(())
}

/// The tubes that a client uses.
#[derive(Clone, Copy)]
enum Walk {
    /// Only the default tube.
    Stay,
    /// This many tubes, another one for each job.
    Roam(u32),
}

impl Walk {
    /// The rate at which one client puts, reserves and deletes jobs in batches, jobs per second.
    fn rate(self, server: &Server) -> Fallible<f64> {
        let mut client = Client::connect(server.address())?;
        let (mut jobs, mut step) = (0_u32, 0_u64);
        let started = clock::now();
        loop {
            let elapsed = clock::now() - started;
            if elapsed >= WINDOW {
                break Ok(f64::from(jobs) / elapsed.as_secs_f64());
            }
            match self {
                Self::Stay => stay(&mut client)?,
                Self::Roam(tubes) => roam(&mut client, u64::from(tubes), &mut step)?,
            }
            jobs += BATCH;
        }
    }
}

fn stay(client: &mut Client) -> Fallible<()> {
    client.send(&b"put 0 0 600 5\r\nhello\r\n".repeat(BATCH as usize))?;
    for _ in 0..BATCH {
        expect_id(client)?;
    }
    client.send(&b"reserve\r\n".repeat(BATCH as usize))?;
    let ids = (0..BATCH).map(|_| expect_id(client)).collect::<Result<Vec<_>, _>>()?;
    delete(client, &ids)
}

fn roam(client: &mut Client, tubes: u64, step: &mut u64) -> Fallible<()> {
    let chosen: Vec<u64> =
        (0..u64::from(BATCH)).map(|offset| (*step + offset) * STRIDE % tubes).collect();
    *step += u64::from(BATCH);
    let mut commands = Vec::new();
    for tube in &chosen {
        write!(commands, "use tube-{tube}\r\nput 0 0 600 5\r\nhello\r\n")?;
    }
    client.send(&commands)?;
    for _ in &chosen {
        expect_line(client, b"USING")?;
        expect_id(client)?;
    }
    commands.clear();
    for tube in &chosen {
        write!(commands, "watch tube-{tube}\r\nreserve\r\nignore tube-{tube}\r\n")?;
    }
    client.send(&commands)?;
    let mut ids = Vec::new();
    for _ in &chosen {
        expect_line(client, b"WATCHING")?;
        ids.push(expect_id(client)?);
        expect_line(client, b"WATCHING")?;
    }
    delete(client, &ids)
}

fn delete(client: &mut Client, ids: &[u64]) -> Fallible<()> {
    let mut commands = Vec::new();
    for id in ids {
        write!(commands, "delete {id}\r\n")?;
    }
    client.send(&commands)?;
    for _ in ids {
        let reply = client.receive()?;
        if reply != Reply::Deleted {
            return Err(format!("delete was answered with {reply:?}").into());
        }
    }
    Ok(())
}

fn expect_id(client: &mut Client) -> Fallible<u64> {
    match client.receive()? {
        Reply::Inserted(id) | Reply::Reserved { id, .. } => Ok(id),
        other => Err(format!("a job was wanted, not {other:?}").into()),
    }
}

fn expect_line(client: &mut Client, word: &[u8]) -> Fallible<()> {
    match client.receive()? {
        Reply::Line(line) if line.starts_with(word) => Ok(()),
        other => Err(format!("{} was wanted, not {other:?}", String::from_utf8_lossy(word)).into()),
    }
}
