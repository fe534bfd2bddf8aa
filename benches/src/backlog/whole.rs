//! Fills one tube, kills the server, starts it, and takes out all jobs: each must come once and in order.
//! Jobs can have random priorities or delays, and the server can be killed several times while it starts.

use std::{thread, time::Duration};

use beanpole_testbed::Random;

use super::{
    base,
    options::Options,
    report::{self, Aims},
};
use crate::{
    bulk::{
        fill::{Filled, fill},
        jobs::{Jobs, Variety},
        judge::Judge,
        progress::Progress,
        take::Taker,
    },
    common::{Fallible, member::Member, section::Section},
};

/// The longest time after which a starting server is killed.
const UPTIME_MAX_MILLISECONDS: u64 = 3000;

/// Runs this part with jobs of this variety.
///
/// # Errors
///
/// A promise is broken, or the server has ended.
pub(crate) fn run(
    options: &Options,
    variety: Variety,
    member: &mut Member,
    section: &mut Section,
) -> Fallible<()> {
    let aims = if matches!(variety, Variety::Plain) { Aims::Judged } else { Aims::Told };
    let base = base::measure(options, member, section)?;
    let jobs = Jobs::new(options.jobs, options.size, variety);
    put_all(options, &jobs, (base.puts, aims), member, section)?;
    member.kill()?;
    report::restart(section, &member.start_again()?);
    take_all(options, jobs, (base.takes, aims), member, section)
}

/// Runs this part, and kills the server several times while it starts, before the jobs are taken out.
///
/// # Errors
///
/// A promise is broken, or the server has ended.
pub(crate) fn run_recovery(
    options: &Options,
    member: &mut Member,
    section: &mut Section,
) -> Fallible<()> {
    let seed = options.seed.unwrap_or_else(Random::fresh_seed);
    section.figure("seed", seed);
    let mut random = Random::new(seed);
    let base = base::measure(options, member, section)?;
    let jobs = Jobs::new(options.jobs, options.size, Variety::Plain);
    put_all(options, &jobs, (base.puts, Aims::Told), member, section)?;
    member.kill()?;
    let mut was_ready = 0;
    for number in 1..=options.kills {
        member.launch();
        let uptime = Duration::from_millis(random.within(0..UPTIME_MAX_MILLISECONDS + 1));
        thread::sleep(uptime);
        let is_ready = member.has_said_ready();
        was_ready += u32::from(is_ready);
        eprintln!("recovery: kill {number} after {uptime:?}, ready: {is_ready}");
        member.kill()?;
    }
    section.figure("kills while it started", options.kills - was_ready);
    section.figure("kills when it was ready", was_ready);
    report::restart(section, &member.start_again()?);
    take_all(options, jobs, (base.takes, Aims::Told), member, section)
}

/// Fills the server, and reports its rates.
///
/// # Errors
///
/// A reply is wrong, or the server has ended.
pub(crate) fn put_all(
    options: &Options,
    jobs: &Jobs,
    (base, aims): (f64, Aims),
    member: &Member,
    section: &mut Section,
) -> Fallible<Filled> {
    let progress = Progress::begin("put", jobs.count, member.watch());
    let filled = fill(base::load(options, member), jobs, &progress);
    section.figure("jobs put", progress.count());
    let filled = filled?;
    section.figure("puts a second, mean", format!("{:.0}", progress.mean_rate()));
    report::puts(section, &progress, base, aims);
    section.figure("puts refused and sent again", filled.refused);
    report::disk(section, member.watch().peaks(), jobs.data_bytes(), aims);
    Ok(filled)
}

fn take_all(
    options: &Options,
    jobs: Jobs,
    (base, aims): (f64, Aims),
    member: &Member,
    section: &mut Section,
) -> Fallible<()> {
    let mut taker = Taker::connect(member.address(), Judge::new(jobs), jobs, options.depth)?;
    let progress = Progress::begin("take", jobs.count, member.watch());
    let taken = taker.take(jobs.count, &progress).and_then(|()| taker.settle());
    section.figure("jobs taken", progress.count());
    taken?;
    section.figure("jobs taken a second, mean", format!("{:.0}", progress.mean_rate()));
    report::takes(section, &progress, base, aims);
    if matches!(jobs.variety(), Variety::Delays(_)) {
        let (lateness, disorder) = taker.judge().delays();
        let at = |quantile| Duration::from_nanos(lateness.value_at_quantile(quantile));
        section.figure("lateness p50, consumer included", format!("{:.1?}", at(0.5)));
        section.figure("lateness p99, consumer included", format!("{:.1?}", at(0.99)));
        section.figure("furthest out of the order of due times", format!("{disorder:.1?}"));
    }
    taker.check_all_came()?;
    section.figure("each job once, as it was put, in order", "yes");
    Ok(())
}
