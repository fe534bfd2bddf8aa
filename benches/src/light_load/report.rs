//! The table of results.

use super::{load::Measurement, queue::Role, usage::Usage};
use crate::common::spread::Spread;

const TABLE_HEAD: &str = "
Medians of the rounds. A cluster's figure is the sum of its processes, followed by (leader, each follower, agent). The switches per
job include those of an idle queue. The last column has the ratios of each round: median [least-most].

| jobs per second | figure | beanstalkd -b -f0 | released | this build | / released |
|--:|---|--:|--:|--:|--:|
";

/// For each server, one measurement at each rate.
pub(super) struct Round {
    pub(super) beanstalkd: Vec<Measurement>,
    pub(super) released: Vec<Measurement>,
    pub(super) current: Vec<Measurement>,
}

pub(super) fn table(rates: &[u32], rounds: &[Round]) -> String {
    let mut table = TABLE_HEAD.to_owned();
    for (index, &rate) in rates.iter().enumerate() {
        let servers: [Vec<&Measurement>; 3] = [
            rounds.iter().map(|round| &round.beanstalkd[index]).collect(),
            rounds.iter().map(|round| &round.released[index]).collect(),
            rounds.iter().map(|round| &round.current[index]).collect(),
        ];
        let mut row =
            |name: &str, cells: String| table += &format!("| {rate} | {name} | {cells} |\n");
        row("% of a core", usage_cells(&servers, 2, &|usage| usage.cpu_percent));
        row("context switches per second", usage_cells(&servers, 0, &Usage::switches_per_second));
        if rate > 0 {
            let per_job = |usage: &Usage| usage.switches_per_second() / f64::from(rate);
            row("context switches per job", usage_cells(&servers, 1, &per_job));
            row("median of connect, `use` and `put`, ms", latency_cells(&servers));
        }
    }
    table
}

fn usage_cells(
    [beanstalkd, released, current]: &[Vec<&Measurement>; 3],
    digits: usize,
    figure: &dyn Fn(&Usage) -> f64,
) -> String {
    let sum =
        |it: &Measurement| -> f64 { it.processes.iter().map(|(_, usage)| figure(usage)).sum() };
    let total = |rounds: &[&Measurement]| format!("{:.digits$}", median(rounds, &sum));
    let by_role = |rounds: &[&Measurement]| {
        let medians = [Role::Leader, Role::Follower, Role::Agent].map(|wanted| {
            let processes = rounds.iter().flat_map(|it| &it.processes);
            let figures = processes.filter(|(role, _)| *role == wanted).map(|(_, it)| figure(it));
            format!("{:.digits$}", Spread::of(figures).median)
        });
        format!("{} ({})", total(rounds), medians.join(", "))
    };
    [total(beanstalkd), by_role(released), by_role(current), ratio(current, released, &sum)]
        .join(" | ")
}

fn latency_cells([beanstalkd, released, current]: &[Vec<&Measurement>; 3]) -> String {
    let latency = |it: &Measurement| {
        Spread::of(it.latencies.iter().map(|latency| latency.as_secs_f64() * 1e3)).median
    };
    let cell = |rounds: &[&Measurement]| format!("{:.2}", median(rounds, &latency));
    [cell(beanstalkd), cell(released), cell(current), ratio(current, released, &latency)]
        .join(" | ")
}

fn median(rounds: &[&Measurement], figure: &dyn Fn(&Measurement) -> f64) -> f64 {
    Spread::of(rounds.iter().copied().map(figure)).median
}

fn ratio(
    new: &[&Measurement],
    old: &[&Measurement],
    figure: &dyn Fn(&Measurement) -> f64,
) -> String {
    format!("{:.2}", Spread::of(new.iter().zip(old).map(|(new, old)| figure(new) / figure(old))))
}
