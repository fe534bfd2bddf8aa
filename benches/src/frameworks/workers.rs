//! Runs workers against a backlog, and counts the jobs that they complete.

use std::{collections::BTreeSet, fs, thread, time::Duration};

use beanpole_testbed::PATIENCE;

use super::application::{Application, TUBE};
use crate::common::{Fallible, client::Client, clock, remote::RemoteQueue, wire::Reply};

const WARM_UP: Duration = Duration::from_millis(500);
/// The connections that fill the backlog, and the puts that each has in flight.
const PRODUCERS: usize = 16;
const DEPTH: usize = 8;
/// The time for the puts, as a share of the time for which the workers run. A put needs one commit, and the
/// producers have more commands in flight than the workers, so the backlog lasts.
const FILL_SHARE: f64 = 1.2;
/// Jobs per second that no PHP workers reach. The backlog need not be larger.
const RATE_MAX: f64 = 8_000.0;

/// The result of one measurement.
#[derive(Clone, Copy)]
pub(super) struct Speed {
    /// Jobs per second.
    pub(super) rate: f64,
    /// The CPU time of the servers and the agent for each job.
    pub(super) cpu_micros: f64,
    /// The share of the time in which the cores were not idle.
    pub(super) busy_percent: f64,
}

/// The speed of `count` workers.
///
/// # Errors
///
/// A worker has exited, a job has run twice, or the backlog was too small.
pub(super) fn rate(
    app: &Application,
    queue: &RemoteQueue,
    count: u8,
    window: Duration,
) -> Fallible<Speed> {
    let template = template(app, queue)?;
    // Each worker stays in a `hold` job until it is released, so PHP's startup is not measured.
    app.dispatch((0..count).map(|worker| format!("hold-start-{worker}")))?;
    let mut workers = (0..count).map(|_| app.start_worker()).collect::<Fallible<Vec<_>>>()?;
    let are_held = || (app.read("holding").lines().count() == usize::from(count)).then_some(());
    workers[0].wait_for(PATIENCE, are_held).map_err(|why| app.read("workers.log") + &why)?;
    let backlog = fill(queue, &template, WARM_UP + window)?;
    app.record("released", "start")?;

    thread::sleep(WARM_UP);
    let (before, started) = (app.read("done").lines().count(), clock::now());
    let (cpu, (idle, all)) = (queue.cpu()?, machine_ticks()?);
    thread::sleep(window);
    let (cpu, (idle_after, all_after)) = (queue.cpu()? - cpu, machine_ticks()?);
    let (done, elapsed) = (app.read("done"), clock::now() - started);
    if workers.iter_mut().any(|worker| worker.ended().is_some()) {
        return Err(format!("a worker has exited:\n{}", app.read("workers.log")).into());
    }
    check(&done, backlog)?;
    let jobs = (done.lines().count() - before) as f64;
    Ok(Speed {
        rate: jobs / elapsed.as_secs_f64(),
        cpu_micros: cpu.as_secs_f64() * 1e6 / jobs,
        busy_percent: 100.0 * (1.0 - (idle_after - idle) / (all_after - all)),
    })
}

/// The ticks in which the cores were idle or waited for the disk, and all their ticks.
fn machine_ticks() -> Fallible<(f64, f64)> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks = stat.split_whitespace().skip(1).take(8).map(str::parse);
    let ticks = ticks.collect::<Result<Vec<f64>, _>>()?;
    Ok((ticks[3] + ticks[4], ticks.iter().sum()))
}

/// Checks the names of the completed jobs.
fn check(done: &str, backlog: usize) -> Result<(), &'static str> {
    let distinct: BTreeSet<_> = done.lines().collect();
    match done.lines().filter(|name| name.starts_with("empty-")).count() {
        _ if distinct.len() < done.lines().count() => Err("a job has run twice"),
        0 => Err("no job was completed"),
        completed if completed >= backlog => Err("the workers have emptied the backlog"),
        _ => Ok(()),
    }
}

/// The body of job 0, as the framework serialises it. Copies fill the backlog faster than PHP could.
fn template(app: &Application, queue: &RemoteQueue) -> Fallible<String> {
    app.dispatch([name(0)])?;
    let mut client = Client::connect(queue.address())?;
    for command in [format!("watch {TUBE}\r\n"), "ignore default\r\n".to_owned()] {
        client.send(command.as_bytes())?;
        client.receive()?;
    }
    client.send(b"reserve-with-timeout 5\r\n")?;
    let (id, body) = match client.receive()? {
        Reply::Reserved { id, body } => (id, String::from_utf8(body.to_vec())?),
        other => return Err(format!("the dispatched job is missing: {other:?}").into()),
    };
    client.send(format!("delete {id}\r\n").as_bytes())?;
    client.receive()?;
    Ok(body)
}

/// Puts more jobs than workers can complete in `duration`. Returns their number.
fn fill(queue: &RemoteQueue, template: &str, duration: Duration) -> Fallible<usize> {
    let mut producers = Vec::new();
    for _ in 0..PRODUCERS {
        let mut producer = Client::connect(queue.address())?;
        producer.send(format!("use {TUBE}\r\n").as_bytes())?;
        producer.receive()?;
        producers.push(producer);
    }
    let (deadline, mut jobs) = (clock::now() + duration.mul_f64(FILL_SHARE), 0);
    while clock::now() < deadline && (jobs as f64) < RATE_MAX * duration.as_secs_f64() {
        for at in 0..PRODUCERS * DEPTH {
            jobs += 1;
            let body = template.replace(&name(0), &name(jobs));
            let put = format!("put 1024 0 90 {}\r\n{body}\r\n", body.len());
            producers[at % PRODUCERS].send(put.as_bytes())?;
        }
        for at in 0..PRODUCERS * DEPTH {
            match producers[at % PRODUCERS].receive()? {
                Reply::Inserted(_) => {}
                other => return Err(format!("a put was refused: {other:?}").into()),
            }
        }
    }
    Ok(jobs)
}

/// All names have the same length, because PHP serialises a string with its length.
fn name(number: usize) -> String {
    format!("empty-{number:07}")
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn an_invalid_measurement_is_noticed() {
        assert_eq!(check("hold-start-0\nempty-1\nempty-2\n", 3), Ok(()));
        assert_eq!(check("empty-1\nempty-1\n", 3), Err("a job has run twice"));
        assert_eq!(check("hold-start-0\n", 3), Err("no job was completed"));
        assert_eq!(check("empty-1\nempty-2\n", 2), Err("the workers have emptied the backlog"));
    }
}
