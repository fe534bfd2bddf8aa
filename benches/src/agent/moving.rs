//! Kills or freezes the leader three times, behind an agent with many client libraries. Measures how long the
//! libraries wait, and whether a client of another member is affected when their sessions move there.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use beanpole_testbed::{Agent, Cluster};
use hdrhistogram::Histogram;
use rustix::process::Signal;

use super::crowd::{self, Account, Crowd};
use crate::common::{
    Fallible, clock,
    launch::beanpole,
    section::{Section, mebibytes},
    server::{cluster_options, cpu_of},
    watch::Memory,
};

/// The longest time until all libraries are connected.
const CONNECT_MAX: Duration = Duration::from_secs(120);
/// How long they work before the leader fails, and how long it is down.
const CALM: Duration = Duration::from_secs(8);
const AWAY: Duration = Duration::from_secs(5);
/// The pause between two commands of the client at another member.
const NEIGHBOUR_PAUSE: Duration = Duration::from_millis(2);
const ROUNDS: usize = 3;
/// The most errors that are shown.
const ERRORS_SHOWN: usize = 5;

/// The measurements of one period.
struct Span {
    from: Instant,
    to: Instant,
    /// The processor time of the agent.
    cpu: Duration,
    /// The latencies of the client at another member, nanoseconds.
    neighbour: Histogram<u64>,
}

/// Runs this part.
///
/// # Errors
///
/// A process does not start, or a library got an error.
pub(crate) fn run(connections: u32, freezes: bool) -> Fallible<Section> {
    crowd::make_room_for(connections)?;
    let mut cluster = Cluster::try_start(cluster_options(beanpole())?)?;
    let members: Vec<_> = (0..cluster.member_count()).map(|at| cluster.address(at)).collect();
    let agent = Agent::before(beanpole(), &members)?;
    let crowd = Crowd::start(agent.address(), connections);
    let began = clock::now();
    while crowd.ready() < connections {
        if clock::now() - began > CONNECT_MAX {
            return Err(format!("{} are connected", crowd.ready()).into());
        }
        thread::sleep(Duration::from_millis(20));
    }
    let connecting = clock::now() - began;
    thread::sleep(CALM);
    let calm = watch_span(&cluster, &agent, 1, CALM)?;
    let (mut spans, mut own_sockets) = (Vec::new(), 0);
    for _ in 0..ROUNDS {
        let member = cluster.leader();
        cluster.signal(member, if freezes { Signal::STOP } else { Signal::KILL });
        spans.push(watch_span(&cluster, &agent, (member + 1) % cluster.member_count(), AWAY)?);
        own_sockets = own_sockets.max(sockets(&agent)?.saturating_sub(connections as usize));
        cluster.kill(member);
        cluster.restart(member);
        cluster.wait_in_step();
        thread::sleep(CALM);
    }
    let memory = Memory::of(agent.pid()).ok_or("the agent has gone")?;
    let account = crowd.finish();
    let fault = if freezes { "frozen" } else { "killed" };
    let mut section =
        Section::new(format!("{connections} connections through one agent, the leader {fault}"));
    section.figure(
        "connected, per second",
        format!("{:.0}", f64::from(connections) / connecting.as_secs_f64()),
    );
    section.figure("sockets of the agent that are no library's, at most", own_sockets);
    section.figure("resident, at most", mebibytes(memory.high_water));
    report(&mut section, &account, &calm, &spans)?;
    if account.errors.is_empty() {
        return Ok(section);
    }
    let shown = account.errors.len().min(ERRORS_SHOWN);
    let errors = account.errors[..shown].join("; ");
    Err(format!("{section}\n{} libraries saw an error: {errors}", account.errors.len()).into())
}

/// Measures for `time`, with a client at the member `alive` that puts and deletes jobs.
fn watch_span(cluster: &Cluster, agent: &Agent, alive: usize, time: Duration) -> Fallible<Span> {
    let mut client = cluster.try_client(alive)?;
    let mut neighbour = Histogram::new(3)?;
    let (from, cpu) = (clock::now(), cpu_of(agent.pid())?);
    while clock::now() - from < time {
        let at = clock::now();
        let said = client.put("0 0 60", b"body").map_err(|error| format!("{error:?}"))?;
        neighbour.record(u64::try_from((clock::now() - at).as_nanos())?)?;
        let id = said.strip_prefix("INSERTED ").ok_or_else(|| said.clone())?;
        client.ask(&format!("delete {id}")).map_err(|error| format!("{error:?}"))?;
        thread::sleep(NEIGHBOUR_PAUSE);
    }
    Ok(Span { from, to: clock::now(), cpu: cpu_of(agent.pid())? - cpu, neighbour })
}

fn report(section: &mut Section, account: &Account, calm: &Span, spans: &[Span]) -> Fallible<()> {
    section.judged(
        "libraries that saw an error",
        account.errors.len(),
        "none",
        account.errors.is_empty(),
    );
    let all: Vec<(String, &Span)> = std::iter::once(("nothing happens".to_owned(), calm))
        .chain(spans.iter().zip(1..).map(|(span, id)| (format!("failover {id}"), span)))
        .collect();
    for (name, span) in all {
        let mut times = Histogram::<u64>::new(3)?;
        let of_span =
            account.asked.iter().filter(|it| it.at <= span.to && it.at + it.took >= span.from);
        for asked in of_span {
            times.record(u64::try_from(asked.took.as_micros())?)?;
        }
        let longest = Duration::from_micros(times.max());
        section.figure(
            &format!("{name}: commands of libraries, p50 / p99"),
            format!(
                "{} / {} us of {}",
                times.value_at_quantile(0.5),
                times.value_at_quantile(0.99),
                times.len()
            ),
        );
        section.figure(&format!("{name}: the longest"), format!("{} ms", longest.as_millis()));
        let micros = |quantile| span.neighbour.value_at_quantile(quantile) / 1000;
        section.figure(
            &format!("{name}: a client of a member that lives, p50 / p99 / longest"),
            format!("{} / {} / {} us", micros(0.5), micros(0.99), span.neighbour.max() / 1000),
        );
        let share = span.cpu.div_duration_f64(span.to - span.from);
        section.figure(
            &format!("{name}: processor share of the agent"),
            format!("{:.0}%", share * 100.0),
        );
    }
    Ok(())
}

/// How many sockets the agent has open.
fn sockets(agent: &Agent) -> Fallible<usize> {
    let files = fs::read_dir(format!("/proc/{}/fd", agent.pid()))?;
    let targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    Ok(targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count())
}
