//! Wait times, run times and throughput by tube and pool, in bounded memory. They are not replicated.
//!
//! Records are kept by name, because frameworks drop and recreate an empty tube between two jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{RecentTimes, TubeActivity};
use beanpole_queue::{JobTime, LogicalTime};
use beanpole_system::histogram::{Histogram, HistogramFigures, JOB_TIMES};

/// The most records in a table. Each takes about 600 bytes.
const RECORDS_MAX: usize = 500;

/// A full table drops the records that have been idle for so long, and looks for them at most at this interval.
const IDLE_SECONDS: u64 = 60;
const SWEEP_SECONDS: u64 = 10;

/// The periods of the windows for throughput and for times.
const RATE_SECONDS: u64 = 30;
const TIMES_SECONDS: u64 = 300;

/// What this member has recorded since it began to serve.
#[derive(Debug, Default)]
pub struct TubeTimes {
    pools: Table,
    /// Apart from the others, which the many tubes of one pool would displace.
    pooled: Table,
    unpooled: Table,
}

#[derive(Debug, Default)]
struct Table {
    records: BTreeMap<TubeName, Box<Record>>,
    next_sweep: u64,
}

#[derive(Debug)]
struct Record {
    used_at: u64,
    waits: Histogram,
    runs: Histogram,
    recent_waits: Window<TIMES_SECONDS>,
    recent_runs: Window<TIMES_SECONDS>,
    done: Window<RATE_SECONDS>,
}

/// The durations of the current period and the previous one.
#[derive(Clone, Copy, Debug, Default)]
struct Window<const SECONDS: u64> {
    period: u64,
    current: Sum,
    previous: Sum,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    count: u64,
    total: Duration,
    max: Duration,
}

impl TubeTimes {
    /// The work on a tube's own jobs.
    pub fn of_tube(&self, tube: &TubeName, now: LogicalTime) -> Option<TubeActivity> {
        let record = self.unpooled.records.get(tube).or_else(|| self.pooled.records.get(tube))?;
        Some(record.activity(now))
    }

    /// The work on all tubes of a pool.
    pub fn of_pool(&self, pool: &TubeName, now: LogicalTime) -> Option<TubeActivity> {
        Some(self.pools.records.get(pool)?.activity(now))
    }

    /// The wait and run times of at most 1,000 tubes.
    pub fn tube_histograms(&self) -> Vec<(String, [HistogramFigures; 2])> {
        self.unpooled.histograms().chain(self.pooled.histograms()).collect()
    }

    /// The wait and run times of at most 500 pools.
    pub fn pool_histograms(&self) -> Vec<(String, [HistogramFigures; 2])> {
        self.pools.histograms().collect()
    }

    pub(crate) fn add(
        &mut self,
        tube: &TubeName,
        pool: Option<&TubeName>,
        time: JobTime,
        now: LogicalTime,
    ) {
        let second = Duration::from_nanos(now.0).as_secs();
        let (table, other) = match pool {
            Some(pool) => {
                self.pools.add(pool, time, second);
                (&mut self.pooled, &mut self.unpooled)
            }
            None => (&mut self.unpooled, &mut self.pooled),
        };
        if !table.add(tube, time, second) {
            // It may have joined or left a pool, and must not be exported twice.
            other.records.remove(tube);
        }
    }
}

impl Table {
    /// Returns whether the name already had a record. A full table ignores new names.
    fn add(&mut self, name: &TubeName, time: JobTime, second: u64) -> bool {
        if let Some(record) = self.records.get_mut(name) {
            record.add(time, second);
            return true;
        }
        if self.records.len() == RECORDS_MAX && second >= self.next_sweep {
            self.next_sweep = second + SWEEP_SECONDS;
            self.records.retain(|_, record| second < record.used_at + IDLE_SECONDS);
        }
        if self.records.len() < RECORDS_MAX {
            self.records.entry(name.clone()).or_default().add(time, second);
        }
        false
    }

    fn histograms(&self) -> impl Iterator<Item = (String, [HistogramFigures; 2])> {
        self.records
            .iter()
            .map(|(name, it)| (name.to_string(), [it.waits.figures(), it.runs.figures()]))
    }
}

impl Default for Record {
    fn default() -> Self {
        Self {
            used_at: 0,
            waits: Histogram::new(JOB_TIMES),
            runs: Histogram::new(JOB_TIMES),
            recent_waits: Window::default(),
            recent_runs: Window::default(),
            done: Window::default(),
        }
    }
}

impl Record {
    fn add(&mut self, time: JobTime, second: u64) {
        self.used_at = second;
        match time {
            JobTime::Waited(time) => {
                self.waits.add(time);
                self.recent_waits.add(time, second);
            }
            JobTime::Held(time) => {
                self.runs.add(time);
                self.recent_runs.add(time, second);
                self.done.add(time, second);
            }
        }
    }

    fn activity(&self, now: LogicalTime) -> TubeActivity {
        let now = Duration::from_nanos(now.0);
        let second = now.as_secs();
        let covered = RATE_SECONDS as f64 + now.as_secs_f64() % RATE_SECONDS as f64;
        TubeActivity {
            done: self.runs.figures().count(),
            done_per_minute: (self.done.sum(second).count as f64 * 60.0 / covered).round() as u32,
            wait: self.recent_waits.sum(second).times(),
            run: self.recent_runs.sum(second).times(),
        }
    }
}

impl<const SECONDS: u64> Window<SECONDS> {
    fn add(&mut self, time: Duration, second: u64) {
        self.advance(second);
        self.current = self.current.plus(Sum { count: 1, total: time, max: time });
    }

    fn sum(mut self, second: u64) -> Sum {
        self.advance(second);
        self.current.plus(self.previous)
    }

    fn advance(&mut self, second: u64) {
        let period = second / SECONDS;
        if period > self.period {
            let previous = if period == self.period + 1 { self.current } else { Sum::default() };
            *self = Self { period, current: Sum::default(), previous };
        }
    }
}

impl Sum {
    fn plus(self, other: Self) -> Self {
        let total = self.total.saturating_add(other.total);
        Self { count: self.count + other.count, total, max: self.max.max(other.max) }
    }

    fn times(self) -> Option<RecentTimes> {
        let mean = self.total.as_millis().checked_div(self.count.into())?;
        let [mean_ms, max_ms] =
            [mean, self.max.as_millis()].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
        Some(RecentTimes { mean_ms, max_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> TubeName {
        TubeName::new(text.as_bytes()).expect("it is a name")
    }

    fn at(second: u64) -> LogicalTime {
        LogicalTime(second * 1_000_000_000)
    }

    #[test]
    fn rates_and_times_cover_only_recent_jobs() {
        let (mut times, mail) = (TubeTimes::default(), name("mail"));
        for second in 0..100 {
            let time = JobTime::Held(Duration::from_millis(10 + second % 2 * 20));
            times.add(&mail, None, time, at(second));
        }
        let run = Some(RecentTimes { mean_ms: 20, max_ms: 30 });
        for (second, done_per_minute, run) in [(100, 60, run), (160, 0, run), (600, 0, None)] {
            let expected = TubeActivity { done: 100, done_per_minute, wait: None, run };
            assert_eq!(times.of_tube(&mail, at(second)), Some(expected), "{second}");
        }
    }

    #[test]
    fn a_large_pool_displaces_no_other_tube_and_idle_records_make_room() {
        let (mut times, pool, mail) = (TubeTimes::default(), name("orders"), name("mail"));
        let time = JobTime::Held(Duration::ZERO);
        for shop in 0..5000 {
            times.add(&name(&format!("orders.{shop}")), Some(&pool), time, at(0));
        }
        times.add(&mail, None, time, at(0));
        assert_eq!(times.tube_histograms().len(), RECORDS_MAX + 1);
        assert_eq!(times.of_pool(&pool, at(0)).map(|it| it.done), Some(5000));
        times.add(&mail, Some(&pool), time, at(IDLE_SECONDS));
        assert_eq!(times.tube_histograms().len(), 1);
    }
}
