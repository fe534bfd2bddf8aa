//! Reads the command line, and runs what it asks for.

use std::io::{Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::check::{self, Verdict};
use crate::faults::Kind;
use crate::lifecycle::{self, Lifecycle, Step};
use crate::namespaces::leave_host_network;
use crate::program::{Build, Profile, program, released};
use crate::runs::{self, Live, Mix, Scenario, Setup, Stock, Via};
use beanpole_testbed::{Random, can_have_production, owner};

/// The default length of each kind of run, seconds.
const LIVE_SECONDS: u64 = 120;
const STANDARD_SECONDS: u64 = 900;
const SOAK_SECONDS: u64 = 4 * 3600;
const BEANSTALKD_SECONDS: u64 = 60;
const UPGRADE_SECONDS: u64 = 10;
const SPEED_SECONDS: u64 = 5;
/// How many members there are after growth.
const GROWN: u8 = 3;

/// Drives real members through faults and proves that nothing was lost.
///
/// Exit status 0: nothing was broken. 1: a promise was broken. 77: something that was asked for could
/// not be done on this machine, which is no pass. 2: the run itself failed.
#[derive(Debug, Parser)]
#[command(name = "beanpole-chaos", version)]
pub struct CommandLine {
    #[command(subcommand)]
    ask: Ask,
}

#[derive(Debug, Subcommand)]
enum Ask {
    /// Faults for a while, as many as fit, but each at least once.
    Live {
        /// How many members. With the fault `grow` it is three, of which one is there at the beginning.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=3))]
        members: u8,
        #[command(flatten)]
        course: Course,
    },
    /// The recommended setup (`cluster create`, DNS names, agents, tube rules) with bulk commands and backups.
    /// The leader is stopped during each fault of DNS, certificates, permissions or member identity.
    Production {
        /// Use a manual setup, with its own CA and token files, and a smaller backlog.
        #[arg(long)]
        manual: bool,
        /// Fail if no write succeeds for this long after the leader is stopped. A frozen leader gets the
        /// election timeout of 400 ms in addition.
        #[arg(long, value_name = "MS", default_value_t = 500)]
        failover_limit: u32,
        #[command(flatten)]
        course: Course,
    },
    /// The whole life of a created cluster, including its loss, with Laravel, Prometheus and an operator.
    Lifecycle(LifecycleOptions),
    /// Faults of memory and disks that stay, while a supervisor restarts the members.
    Unhealed {
        /// Which; all if none is named.
        #[arg(value_enum)]
        scenarios: Vec<Scenario>,
        /// Fail if no put succeeds for this long.
        #[arg(long, value_name = "SECONDS", default_value_t = 30)]
        resume_limit: u32,
        /// The server [default: built from this checkout].
        #[arg(long)]
        server: Option<PathBuf>,
        /// Where the logs go.
        #[arg(long, default_value = "target/chaos/unhealed")]
        out: PathBuf,
    },
    /// Each fault alone, then pairs of the seed's choice: 15 minutes.
    Standard {
        #[command(flatten)]
        course: Course,
    },
    /// All 64 ways to cut the six directions between three members.
    Patterns {
        #[command(flatten)]
        course: Course,
    },
    /// As `standard`, for hours.
    Soak {
        #[command(flatten)]
        course: Course,
    },
    /// The released build creates a cluster, whose three members are replaced one by one by today's. One goes back
    /// once more, and one fault of the seed's choice comes in each state between. Clients use agents of both versions.
    Upgrade {
        #[command(flatten)]
        upgrade: UpgradeOptions,
        #[command(flatten)]
        course: Course,
    },
    /// `cluster add`, `remove` and `replace` are cut short at each step: whoever comes, goes or leads is
    /// killed, frozen or loses its disk. Other faults do not come.
    Membership {
        #[command(flatten)]
        course: Course,
    },
    /// How many commands a second one client and 50 have answered, at the leader and at another member.
    /// Nothing is broken; it fails if the leader changes all the same.
    Speed {
        #[command(flatten)]
        course: Course,
    },
    /// The same clients and checks against beanstalkd, which is killed: shows what they find there.
    Beanstalkd {
        #[command(flatten)]
        course: Course,
    },
    /// Bugs on purpose, one after the other: each must be caught.
    Planted {
        /// Which; all if none is named.
        bugs: Vec<String>,
        /// The same runs with a server that has no bug: then nothing may be caught.
        #[arg(long)]
        sound: bool,
        #[command(flatten)]
        course: Course,
    },
    /// Which faults can be had on this machine.
    Faults,
    /// Builds the server of the last release unless that was done before, and prints its path.
    Released,
    /// Judges a history that was kept.
    Check {
        /// The file.
        history: PathBuf,
        /// Where a report and its picture go.
        #[arg(long)]
        report: Option<PathBuf>,
    },
}

impl CommandLine {
    /// Whether the command starts members. Others only print something.
    pub fn is_a_run(&self) -> bool {
        !matches!(self.ask, Ask::Faults | Ask::Released | Ask::Check { .. })
    }
}

/// The options of `upgrade`.
#[derive(Args, Debug)]
struct UpgradeOptions {
    /// The released server [default: built once from this clone].
    #[arg(long)]
    released: Option<PathBuf>,
    /// Begin with a manual setup instead of `cluster create` and `join`.
    #[arg(long)]
    manual: bool,
    /// Use the DNS names and the slow fsync of `production`. With --manual, also its own CA and token files.
    #[arg(long)]
    production: bool,
    /// Fail if no write succeeds for this long after the leader is stopped. A frozen leader gets the
    /// election timeout of 400 ms in addition.
    #[arg(long, value_name = "MS", default_value_t = 5_000)]
    failover_limit: u32,
}

/// The options of `lifecycle`.
#[derive(Args, Debug)]
struct LifecycleOptions {
    /// Which steps, with commas. The seed chooses their order [default: each once].
    #[arg(long, value_enum, value_delimiter = ',')]
    steps: Vec<Step>,
    /// Leave out Prometheus and `beanpole monitor`.
    #[arg(long)]
    no_monitor: bool,
    /// Where all that is random comes from [default: another one each time].
    #[arg(long)]
    seed: Option<u64>,
    /// The server [default: built from this checkout].
    #[arg(long)]
    server: Option<PathBuf>,
    /// Where the commands, the verdict and the logs go [default: target/chaos/SEED].
    #[arg(long)]
    out: Option<PathBuf>,
}

/// What is common to all runs with faults.
#[derive(Args, Clone, Debug)]
struct Course {
    /// For how long faults come and go [default: 120, standard 900, soak 14400, beanstalkd 60,
    /// production: each fault once], or how
    /// long members stay as they are between the changes of an upgrade, in all [default: 10], or for how
    /// long each figure is taken [default: 5].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seconds: Option<u64>,
    /// Which faults, with commas: names as `faults` shows them, `all`, `none`, or `production` for those that
    /// only that run has [default: all; for that run, production].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Which faults not, though `all` were asked for.
    #[arg(long, value_delimiter = ',')]
    without: Vec<String>,
    /// How far members are from each other: so many milliseconds pass between a packet and its answer.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=2_000))]
    distance: u64,
    /// A line of the table `[cluster]` in each member's configuration; can be given more than once.
    #[arg(long = "setting", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// What clients speak to [default: members; for production and upgrade, agent].
    #[arg(long, value_enum)]
    via: Option<Via>,
    /// Members, and the agent, speak TLS only.
    #[arg(long)]
    tls: bool,
    /// Where all that is random comes from [default: another one each time].
    #[arg(long)]
    seed: Option<u64>,
    /// The server [default: built from this checkout].
    #[arg(long)]
    server: Option<PathBuf>,
    /// A bug that the server is to have on purpose; builds a server that can have it.
    #[arg(long)]
    planted: Option<String>,
    /// Where history, report and logs go [default: target/chaos/SEED].
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Runs the command.
///
/// # Errors
///
/// The run itself failed. A broken promise is no error, but [`Verdict::Failed`].
pub fn run(asked: &CommandLine) -> Result<Verdict> {
    match &asked.ask {
        Ask::Live { members, course } => course.live(*members, LIVE_SECONDS, Mix::Alone),
        Ask::Standard { course } => course.live(3, STANDARD_SECONDS, Mix::AloneThenPairs),
        Ask::Soak { course } => course.live(3, SOAK_SECONDS, Mix::AloneThenPairs),
        Ask::Patterns { course } => runs::patterns(&course.options(3, 0, Mix::Alone)?),
        Ask::Membership { course } => {
            let live = course.options(GROWN, LIVE_SECONDS, Mix::Alone)?;
            runs::membership(&Live { kinds: Vec::new(), stock: Stock::LARGE, ..live })
        }
        Ask::Production { manual, failover_limit, course } => {
            course.production(*manual, Duration::from_millis((*failover_limit).into()))
        }
        Ask::Lifecycle(options) => options.run(),
        Ask::Unhealed { scenarios, resume_limit, server, out } => {
            let scenarios =
                if scenarios.is_empty() { Scenario::value_variants() } else { scenarios };
            let program = program(server.as_deref(), Build::default())?;
            let resume_limit = Duration::from_secs((*resume_limit).into());
            runs::unhealed(scenarios, &program, resume_limit, out, &mut stdout().lock())
        }
        Ask::Upgrade { upgrade, course } => course.upgrade(upgrade),
        Ask::Speed { course } => {
            let live = course.options(GROWN, SPEED_SECONDS, Mix::Alone)?;
            runs::speed(&live, &mut stdout().lock())
        }
        Ask::Beanstalkd { course } => {
            ensure!(course.via != Some(Via::Agent), "an agent speaks to members of a cluster only");
            let program = PathBuf::from("beanstalkd");
            runs::beanstalkd(&course.options_for(program, 1, BEANSTALKD_SECONDS, Mix::Alone)?)
        }
        Ask::Planted { bugs, sound, course } => {
            let course = Course { planted: Some(String::new()), ..course.clone() };
            runs::planted(&course.options(3, LIVE_SECONDS, Mix::Alone)?, bugs, *sound)
        }
        Ask::Faults => Ok(runs::list_faults(&mut stdout().lock())?),
        Ask::Released => match released(None, Profile::Debug)? {
            Ok(program) => {
                writeln!(stdout(), "{}", program.display())?;
                Ok(Verdict::Passed)
            }
            Err(why) => Ok(skipped(&why)),
        },
        Ask::Check { history, report } => {
            check::check(history, report.as_deref(), &mut stdout().lock())
        }
    }
}

/// Moves the run into a network of its own, or returns why this machine or user cannot have the production setup.
fn isolate() -> Option<String> {
    match owner::is_elsewhere() {
        true => leave_host_network().and_then(|()| can_have_production()).err(),
        false => Some("a private resolv.conf needs a mount namespace: run as root".to_owned()),
    }
}

fn default_out(seed: u64) -> PathBuf {
    PathBuf::from(format!("target/chaos/{seed}"))
}

impl LifecycleOptions {
    fn run(&self) -> Result<Verdict> {
        // A build may need the network of the host.
        let program = program(self.server.as_deref(), Build::default())?;
        let has_monitor = !self.no_monitor;
        if let Some(why) = isolate().or_else(|| lifecycle::missing_program(has_monitor)) {
            return Ok(skipped(&why));
        }
        let seed = self.seed.unwrap_or_else(Random::fresh_seed);
        let steps = if self.steps.is_empty() { Step::value_variants() } else { &self.steps };
        let options = Lifecycle {
            steps: steps.to_vec(),
            has_monitor,
            seed,
            program,
            out: self.out.clone().unwrap_or_else(|| default_out(seed)),
            command: command_again(seed),
        };
        lifecycle::run(&options, &mut stdout().lock())
    }
}

impl Course {
    fn live(&self, members: u8, seconds: u64, mix: Mix) -> Result<Verdict> {
        runs::live(&self.options(members, seconds, mix)?)
    }

    fn production(&self, is_manual: bool, failover_limit: Duration) -> Result<Verdict> {
        ensure!(
            self.via != Some(Via::Members),
            "clients of `production` always use agents: remove --via"
        );
        let mut kinds = self.kinds(GROWN, true)?;
        // The cluster has three members from the start.
        kinds.retain(|kind| *kind != Kind::Grow);
        let plain = Self { faults: Vec::new(), ..self.clone() }.options(GROWN, 0, Mix::Alone)?;
        if let Some(why) = isolate() {
            return Ok(skipped(&why));
        }
        let live = Live {
            setup: Setup::Production { is_created: !is_manual },
            via: Via::Agent,
            has_tls: is_manual,
            stock: if is_manual { Stock::LARGE } else { Stock::BEYOND_BUDGET },
            kinds,
            ..plain
        };
        runs::production(&live, failover_limit)
    }

    fn upgrade(&self, asked: &UpgradeOptions) -> Result<Verdict> {
        let (is_created, is_production) = (!asked.manual, asked.production);
        ensure!(
            !is_created || self.via != Some(Via::Members),
            "clients of a created cluster always use agents: remove --via, or add --manual"
        );
        let old = match released(asked.released.as_deref(), Profile::Debug)? {
            Ok(old) => old,
            Err(why) => return Ok(skipped(&why)),
        };
        let mut live = self.options_for(old, GROWN, UPGRADE_SECONDS, Mix::Alone)?;
        // The cluster has three members from the start.
        live.kinds.retain(|kind| *kind != Kind::Grow);
        live.stock = if self.distance == 0 { Stock::LARGE } else { Stock::SMALL };
        live.via = self.via.unwrap_or(Via::Agent);
        live.setup = Setup::Upgrade { current: self.program()?, is_created, is_production };
        if is_production {
            if let Some(why) = isolate() {
                return Ok(skipped(&why));
            }
            live.via = Via::Agent;
        }
        live.has_tls = asked.manual && (self.tls || is_production);
        runs::upgrade(&live, Duration::from_millis(asked.failover_limit.into()))
    }

    fn options(&self, members: u8, seconds: u64, mix: Mix) -> Result<Live> {
        self.options_for(self.program()?, members, seconds, mix)
    }

    /// The server of this checkout, or the one that was named.
    fn program(&self) -> Result<PathBuf> {
        program(self.server.as_deref(), Build { is_planted: self.planted.is_some() })
    }

    fn options_for(&self, program: PathBuf, members: u8, seconds: u64, mix: Mix) -> Result<Live> {
        let seed = self.seed.unwrap_or_else(Random::fresh_seed);
        let out = self.out.clone().unwrap_or_else(|| default_out(seed));
        let kinds = self.kinds(members, false)?;
        Ok(Live {
            members: if kinds.contains(&Kind::Grow) { GROWN } else { members },
            setup: Setup::Plain,
            via: self.via.unwrap_or(Via::Members),
            has_tls: self.tls,
            time: Duration::from_secs(self.seconds.unwrap_or(seconds)),
            kinds,
            mix,
            has_bursts: false,
            // Taking out a job at the end needs two round trips.
            stock: if self.distance == 0 { Stock::MANY } else { Stock::SMALL },
            distance: Duration::from_millis(self.distance),
            settings: self.settings.clone(),
            seed,
            program,
            planted: self.planted.clone(),
            out,
            command: command_again(seed),
        })
    }

    /// The faults that were asked for. `all` are those that a cluster of `members` can have.
    fn kinds(&self, members: u8, is_production: bool) -> Result<Vec<Kind>> {
        let is_possible = |kind: &Kind| is_production || !kind.needs_production();
        let named = |names: &[String]| -> Result<Vec<Kind>> {
            let mut kinds = Vec::new();
            for name in names {
                let all = Kind::ALL.into_iter();
                match name.as_str() {
                    "all" => {
                        kinds.extend(all.filter(|kind| suits(*kind, members) && is_possible(kind)))
                    }
                    "production" => kinds.extend(all.filter(|kind| kind.needs_production())),
                    "none" => {}
                    name => kinds.push(kind_of(name)?),
                }
            }
            Ok(kinds)
        };
        let default = [if is_production { "production" } else { "all" }.to_owned()];
        let asked = named(if self.faults.is_empty() { &default } else { &self.faults })?;
        if let Some(kind) = asked.iter().find(|kind| !is_possible(kind)) {
            bail!("this run cannot have the fault {kind}: use `beanpole-chaos production`");
        }
        let without = named(&self.without)?;
        Ok(asked.into_iter().filter(|kind| !without.contains(kind)).collect())
    }
}

fn skipped(why: &str) -> Verdict {
    eprintln!("beanpole-chaos: skipped, which is no pass: {why}");
    Verdict::Skipped
}

/// Whether a cluster of `members` can have such a fault.
fn suits(kind: Kind, members: u8) -> bool {
    match kind {
        Kind::CutOneWay | Kind::CutTwoWays | Kind::Refuse | Kind::Isolate => members > 1,
        Kind::Delay | Kind::SlowLine | Kind::Loss | Kind::FlipRun => members > 1,
        Kind::Transfer | Kind::Replace => members > 1,
        Kind::CutPattern | Kind::Grow => members == 3,
        _ => true,
    }
}

fn kind_of(name: &str) -> Result<Kind> {
    match Kind::ALL.iter().find(|kind| kind.name() == name) {
        Some(kind) => Ok(*kind),
        None => {
            let names: Vec<&str> = Kind::ALL.iter().map(|kind| kind.name()).collect();
            bail!("no fault is called {name}; there are {}", names.join(", "))
        }
    }
}

/// The command that was typed, with its seed.
fn command_again(seed: u64) -> String {
    let typed: Vec<String> = std::env::args().skip(1).collect();
    let has_seed = typed.iter().any(|word| word == "--seed" || word.starts_with("--seed="));
    let seed = if has_seed { String::new() } else { format!(" --seed {seed}") };
    format!("cargo run --release -p beanpole-chaos -- {}{seed}", typed.join(" "))
}
