//! The arguments of `beanpole tube`.

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use super::cluster::{CommandError, local_member};
use crate::commands::tube::Command;
use crate::commands::tube::change::{Change, ToTube};
use crate::commands::tube::jobs::{Job, Jobs, Search};
use crate::commands::tube::put::Put;
use crate::commands::tube::rules::{RULES_HELP, Set, Show, read_rule};
use crate::commands::tube::selection::{self, Choice, word};
use crate::commands::tube::tubes::{List, Pause, Resume};
use crate::commands::values::read_tube;
use beanpole_config::path_parser;
use beanpole_protocol::admin::{JobSort, JobState, TubeSort};
use beanpole_protocol::{TubeName, TubePattern, parse_seconds};

/// `beanpole tube ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole tube",
    bin_name = "beanpole tube",
    about = "Inspect and edit tubes and jobs, and set rules",
    long_about = None,
    disable_help_subcommand = true,
    after_help = "A PATTERN is the name of a tube, in which * stands for any characters: quote it. A TIME is like 90s, \
                  10m, 1h30m or 7d.\n\
                  Exit status: 0 done; 1 refused or stopped; 5 bad usage; 69 no member answers."
)]
pub struct TubeArguments {
    /// The member's configuration file
    #[arg(long, value_name = "FILE", global = true, conflicts_with = "data_dir",
          value_parser = path_parser())]
    pub config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", global = true, value_parser = path_parser())]
    pub data_dir: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long, global = true)]
    pub json: bool,

    /// The command.
    #[command(subcommand)]
    pub command: TubeCommand,
}

/// A command about tubes or jobs.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum TubeCommand {
    /// List tubes with their jobs by state, and how long the next job has waited
    List {
        /// Only tubes that match
        #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: Option<TubePattern>,
        /// Sort order; descending except for `name`
        #[arg(long, default_value = "name", ignore_case = true,
              value_parser = word::<TubeSort>(&["name", "wait", "ready", "buried"]))]
        sort: TubeSort,
        /// Maximum number of tubes to list
        #[arg(long, value_name = "N", default_value = "1000")]
        limit: usize,
    },
    /// List the jobs of tubes
    Jobs {
        /// The tubes
        #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: TubePattern,
        /// Which of their jobs.
        #[command(flatten)]
        filter: Filter,
        /// How they are listed.
        #[command(flatten)]
        list: JobList,
    },
    /// Show a job's details and body
    Job {
        /// Its id
        #[arg(value_name = "ID")]
        id: u64,
        /// Write only the raw body
        #[arg(long, conflicts_with = "json")]
        raw: bool,
    },
    /// List the jobs whose bodies contain a text
    Search {
        /// The text to search for (case-sensitive)
        #[arg(value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        text: String,
        /// Only jobs of these tubes
        #[arg(long = "tube", value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: Option<TubePattern>,
        /// Which of their jobs.
        #[command(flatten)]
        filter: Filter,
        /// How they are listed.
        #[command(flatten)]
        list: JobList,
    },
    /// List the connections that reserve jobs, and the jobs that they hold
    Workers,
    /// Delete jobs
    Clear(ChosenJobs),
    /// Make buried and delayed jobs ready
    Kick(ChosenJobs),
    /// Bury ready and delayed jobs
    Bury(ChosenJobs),
    /// Move jobs to another tube
    Move {
        /// The destination tube
        #[arg(long, value_name = "TUBE", value_parser = read_tube)]
        to: TubeName,
        /// The jobs.
        #[command(flatten)]
        jobs: ChosenJobs,
    },
    /// Put copies of jobs into another tube
    Copy {
        /// The destination tube
        #[arg(long, value_name = "TUBE", value_parser = read_tube)]
        to: TubeName,
        /// The jobs.
        #[command(flatten)]
        jobs: ChosenJobs,
    },
    /// Put a job
    Put {
        /// The tube
        #[arg(value_name = "TUBE", value_parser = read_tube)]
        tube: TubeName,
        /// The body; - reads it from standard input
        #[arg(value_name = "BODY", default_value = "-")]
        body: OsString,
        /// Priority; 0 is the most urgent
        #[arg(long, value_name = "N", default_value = "1024")]
        priority: u32,
        /// Delay before the job becomes ready
        #[arg(long, value_name = "TIME", default_value = "0", value_parser = parse_seconds)]
        delay: u32,
        /// Time to run: how long a worker may hold the job
        #[arg(long, value_name = "TIME", default_value = "60", value_parser = parse_seconds)]
        ttr: u32,
    },
    /// Pause tubes, so that workers get no jobs from them
    Pause {
        /// The tubes; a pattern with `*` pauses only existing ones
        #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: TubePattern,
        /// For how long (default: until `resume`)
        #[arg(long = "for", value_name = "TIME", value_parser = parse_seconds)]
        seconds: Option<u32>,
    },
    /// Resume paused tubes
    Resume {
        /// The tubes
        #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: TubePattern,
    },
    /// Set rules of the tubes that match a pattern
    #[command(after_help = RULES_HELP)]
    Set {
        /// The tubes, including those created later
        #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
        tubes: TubePattern,
        /// A rule, as in max_failures=3; an empty value removes it
        #[arg(value_name = "KEY=VALUE", required = true, value_parser = read_rule)]
        rules: Vec<(&'static str, String)>,
    },
    /// Show rules: all, those of a pattern, or those that apply to a tube
    Show {
        /// The pattern or the tube
        #[arg(value_name = "PATTERN|TUBE", value_parser = TubePattern::new)]
        tubes: Option<TubePattern>,
    },
}

/// Which jobs of the tubes are meant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Filter {
    /// Only jobs in these states: ready, reserved, delayed, buried
    #[arg(long = "state", value_name = "STATE,..", value_delimiter = ',', hide_possible_values = true,
          ignore_case = true, value_parser = word::<JobState>(&["ready", "reserved", "delayed", "buried"]))]
    pub states: Vec<JobState>,

    /// Only jobs at least this old
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub older_than: Option<u32>,
}

/// How jobs are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub struct JobList {
    /// `queue` is the order in which workers get them
    #[arg(long, default_value = "queue", ignore_case = true,
          value_parser = word::<JobSort>(&["queue", "id", "age", "priority"]))]
    pub sort: JobSort,

    /// Maximum number of jobs to list
    #[arg(long, value_name = "N", default_value = "100")]
    pub limit: usize,
}

/// The jobs that a command changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct ChosenJobs {
    /// Jobs of these tubes
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new, required_unless_present = "ids")]
    pub tubes: Option<TubePattern>,

    /// Only jobs with these ids
    #[arg(long = "id", value_name = "ID,..", value_delimiter = ',')]
    pub ids: Vec<u64>,

    /// Which of them.
    #[command(flatten)]
    pub filter: Filter,

    /// Only jobs whose bodies contain this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub contains: Option<String>,

    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

/// Runs a command, and writes the answer to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`. Returns whether
/// the command was carried out to its end.
///
/// # Errors
///
/// [`CommandError`]. The command may have been carried out in part.
pub fn run(
    arguments: &TubeArguments,
    data_dir: Option<OsString>,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let member = local_member(arguments.data_dir.clone(), data_dir, arguments.config.clone())?;
    arguments.command.clone().converted().send(member, arguments.json, out)
}

impl TubeCommand {
    fn converted(self) -> Command {
        match self {
            Self::List { tubes, sort, limit } => {
                Command::List(List { tubes, sort, limit, ..Default::default() })
            }
            Self::Jobs { tubes, filter, list } => {
                let (filter, list) = (filter.converted(), list.converted());
                Command::Jobs(Jobs { tubes: Some(tubes), filter, list, ..Default::default() })
            }
            Self::Job { id, raw } => Command::Job(Job { id, raw, ..Default::default() }),
            Self::Search { text, tubes, filter, list } => {
                let (filter, list) = (filter.converted(), list.converted());
                Command::Search(Search { text, tubes, filter, list, ..Default::default() })
            }
            Self::Workers => Command::Workers,
            Self::Clear(jobs) => Command::Clear(jobs.converted()),
            Self::Kick(jobs) => Command::Kick(jobs.converted()),
            Self::Bury(jobs) => Command::Bury(jobs.converted()),
            Self::Move { to, jobs } => Command::Move(ToTube::new(to, jobs.converted())),
            Self::Copy { to, jobs } => Command::Copy(ToTube::new(to, jobs.converted())),
            Self::Put { tube, body, priority, delay, ttr } => {
                Command::Put(Put::new(tube, body, priority, delay, ttr))
            }
            Self::Pause { tubes, seconds } => Command::Pause(Pause::new(tubes, seconds)),
            Self::Resume { tubes } => Command::Resume(Resume::new(tubes)),
            Self::Set { tubes, rules } => Command::Set(Set::new(tubes, rules)),
            Self::Show { tubes } => Command::Show(Show { tubes, ..Default::default() }),
        }
    }
}

impl Filter {
    fn converted(self) -> selection::Filter {
        selection::Filter { states: self.states, older_than: self.older_than, ..Default::default() }
    }
}

impl JobList {
    fn converted(self) -> selection::JobList {
        selection::JobList { sort: self.sort, limit: self.limit, ..Default::default() }
    }
}

impl ChosenJobs {
    fn converted(self) -> Change {
        let Self { tubes, ids, filter, contains, yes } = self;
        let choice =
            Choice { ids, filter: filter.converted(), contains, yes, ..Default::default() };
        Change { tubes, choice, ..Default::default() }
    }
}
