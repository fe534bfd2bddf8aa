//! Writes the measurements as Markdown tables: the figures of each server, and the ratios between servers.

use std::{collections::BTreeMap, time::Duration};

use super::{
    cell::{Cell, Workload},
    load::Measure,
};
use crate::common::{server::ServerKind, spread::Spread};

/// The servers whose rates are compared, and the goal for the ratio if there is one.
const PAIRS: [(ServerKind, ServerKind, Option<f64>); 8] = [
    (ServerKind::BeanpoleB, ServerKind::FloorOne, Some(0.85)),
    (ServerKind::BeanpoleLeader, ServerKind::FloorThree, Some(0.7)),
    (ServerKind::BeanpoleB, ServerKind::BeanstalkdF0, None),
    (ServerKind::BeanpoleB, ServerKind::Beanstalkd, None),
    (ServerKind::Beanpole, ServerKind::Beanstalkd, None),
    (ServerKind::BeanpoleTls, ServerKind::Beanpole, None),
    (ServerKind::BeanpoleThree, ServerKind::BeanstalkdF0, None),
    (ServerKind::BeanpoleThree, ServerKind::Beanstalkd, None),
];
/// If the generator used more than this part of a processor, it has limited the server.
const BUSY_GENERATOR: f64 = 0.95;

/// All measurements, by cell and server, in the order of the rounds.
#[derive(Default)]
pub(crate) struct Report {
    measures: BTreeMap<(Cell, ServerKind), Vec<Measure>>,
}

impl Report {
    /// Adds the measurement of one round.
    pub(crate) fn add(&mut self, cell: Cell, server: ServerKind, measure: Measure) {
        self.measures.entry((cell, server)).or_default().push(measure);
    }

    /// The report for these cells and servers, in this order.
    pub(crate) fn to_markdown(&self, cells: &[Cell], servers: &[ServerKind]) -> String {
        let mut text = String::from(HEAD);
        let (visits, commands): (Vec<Cell>, Vec<Cell>) =
            cells.iter().partition(|cell| cell.workload == Workload::Visits);
        self.figures(&mut text, COMMANDS_HEAD, &commands, servers);
        self.figures(&mut text, VISITS_HEAD, &visits, servers);
        self.ratios(&mut text, cells);
        text
    }

    /// A table that compares the CPU time per command with that of another build.
    pub(crate) fn cpu_against(&self, before: &Self) -> String {
        let mut text = String::from(CPU_HEAD);
        for (key @ (cell, server), old) in &before.measures {
            let new = &self.measures[key];
            let [old_us, new_us] = [old, new].map(|it| Spread::of(it.iter().map(cpu_us)).median);
            let (workload, shape, server) = (cell.workload, cell.shape, server.label());
            let (cpu, rates) = (ratio(new, old, cpu_us), ratio(new, old, rate));
            let figures = format!("{old_us:.2} | {new_us:.2} | {cpu:.3} | {rates:.2}");
            line(&mut text, format!("| {workload} | {shape} | {server} | {figures} |"));
        }
        text
    }

    /// A table with the figures of each server, unless there are no cells.
    fn figures(&self, text: &mut String, head: &str, cells: &[Cell], servers: &[ServerKind]) {
        text.push_str(if cells.is_empty() { "" } else { head });
        for &cell in cells {
            for &server in servers {
                if let Some(measures) = self.measures.get(&(cell, server)) {
                    figures_row(text, cell, server, measures);
                }
            }
        }
    }

    /// A table with a column for each pair that was measured, unless there is none.
    fn ratios(&self, text: &mut String, cells: &[Cell]) {
        let has = |kind| self.measures.keys().any(|&(_, server)| server == kind);
        let pairs: Vec<_> = PAIRS.iter().filter(|pair| has(pair.0) && has(pair.1)).collect();
        if pairs.is_empty() {
            return;
        }
        let names = pairs.iter().map(|pair| format!(" {} / {} |", pair.0.label(), pair.1.label()));
        text.push_str(RATIOS_HEAD);
        line(text, format!("| workload | connections x depth, body |{}", String::from_iter(names)));
        line(text, format!("|{}", "---|".repeat(2 + pairs.len())));
        for &cell in cells {
            let of = |server| &self.measures[&(cell, server)];
            let ratios = pairs.iter().map(|&&(ours, theirs, goal)| {
                format!(" {} |", judged(ratio(of(ours), of(theirs), rate), goal))
            });
            line(
                text,
                format!("| {} | {} |{}", cell.workload, cell.shape, String::from_iter(ratios)),
            );
        }
    }
}

const HEAD: &str = "
Rates and times are medians over the rounds [least-most]. The right-hand columns say where time goes:
the server's processor time per command or job, the processors it kept busy, its resident memory at
the end, and the share of one processor that the load generator took (`*`: it was the limit).
";

const COMMANDS_HEAD: &str = "
Latency: from sending a batch to each of its replies, all commands of the workload.

| workload | connections x depth, body | server | commands/s | p50 ms | p99 ms | server us/command | server cores | server MiB | generator |
|---|---|---|---|---|---|---|---|---|---|
";

const VISITS_HEAD: &str = "
Visits: as many producers as connections, and as many workers, connect for each job. Each job was put,
worked on and deleted. A visit is that of a producer, from connecting to closing. A hand-over lasts
from sending a put until a worker has the job.

| workload | connections x depth, body | server | jobs/s | visit p50 ms | visit p99 ms | hand-over p50 ms | hand-over p99 ms | server us/job | server cores | server MiB | generator |
|---|---|---|---|---|---|---|---|---|---|---|---|
";

const RATIOS_HEAD: &str = "
Ratios of commands (for visits, of jobs) per second: median of the ratios of each round
[least-most].

";

const CPU_HEAD: &str = "
CPU time of all server processes per command (for visits, per job), before and with this build. Ratios
are this build / before: the median of the ratios of each round [least-most].

| workload | connections x depth, body | server | before, us | this build, us | CPU ratio | rate ratio |
|---|---|---|---|---|---|---|
";

/// The ratios of a figure, round by round.
fn ratio(ours: &[Measure], theirs: &[Measure], figure: fn(&Measure) -> f64) -> Spread {
    Spread::of(ours.iter().zip(theirs).map(|(ours, theirs)| figure(ours) / figure(theirs)))
}

fn figures_row(text: &mut String, cell: Cell, server: ServerKind, measures: &[Measure]) {
    let over = |value: fn(&Measure) -> f64| Spread::of(measures.iter().map(value));
    let latencies: Vec<String> =
        latencies(measures).into_iter().map(|latency| format!("{latency:.3}")).collect();
    let generator = over(|measure| measure.generator_cpu.div_duration_f64(measure.elapsed));
    // Visits use all processors.
    let is_limit = cell.workload != Workload::Visits && generator.median >= BUSY_GENERATOR;
    let mark = if is_limit { " *" } else { "" };
    line(
        text,
        format!(
            "| {} | {} | {} | {:.0} | {} | {:.2} | {:.2} | {:.0} | {:.0}%{mark} |",
            cell.workload,
            cell.shape,
            server.label(),
            over(rate),
            latencies.join(" | "),
            over(cpu_us).median,
            over(|measure| measure.server_cpu.div_duration_f64(measure.elapsed)).median,
            over(|measure| measure.server_resident_bytes as f64 / 1048576.0).median,
            generator.median * 100.0,
        ),
    );
}

fn judged(ratio: Spread, goal: Option<f64>) -> String {
    match goal {
        None => format!("{ratio:.2}"),
        Some(goal) if ratio.median >= goal => format!("{ratio:.2}, goal {goal:.2} met"),
        Some(goal) => format!("{ratio:.2}, goal {goal:.2} **missed**"),
    }
}

/// The line that shows the progress after a measurement.
pub(crate) fn progress(cell: Cell, server: ServerKind, round: u32, measure: &Measure) -> String {
    let latencies = latencies(std::slice::from_ref(measure));
    format!(
        "round {round}  {:<18}  {:<26}  {:<24}  {:>9.0}/s  p50 {:.3} ms  p99 {:.3} ms  {:.1} s",
        cell.workload,
        cell.shape.to_string(),
        server.label(),
        rate(measure),
        latencies[0],
        latencies[1],
        measure.elapsed.as_secs_f64(),
    )
}

/// The server's CPU time per command, microseconds.
fn cpu_us(measure: &Measure) -> f64 {
    measure.server_cpu.as_secs_f64() * 1e6 / commands(measure)
}

fn rate(measure: &Measure) -> f64 {
    commands(measure) / measure.elapsed.max(Duration::from_micros(1)).as_secs_f64()
}

/// The number of commands, at least one, so that a ratio is a number.
fn commands(measure: &Measure) -> f64 {
    measure.commands.max(1) as f64
}

/// The median and the 99th percentile of each kind of latency, milliseconds: the medians of the rounds.
fn latencies(measures: &[Measure]) -> Vec<f64> {
    let kinds = 0..measures[0].latencies.len();
    let figures = kinds.flat_map(|kind| [(kind, 0.5), (kind, 0.99)]);
    let median = |(kind, quantile): (usize, f64)| {
        let values = measures.iter().map(|measure| &measure.latencies[kind]);
        Spread::of(values.map(|values| values.value_at_quantile(quantile) as f64 / 1e6)).median
    };
    figures.map(median).collect()
}

fn line(text: &mut String, row: String) {
    text.push_str(&row);
    text.push('\n');
}
