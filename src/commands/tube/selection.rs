//! The flags by which several subcommands select and list jobs.

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use serde::de::DeserializeOwned;

use beanpole_protocol::admin::{JobSelection, JobSort, JobState};
use beanpole_protocol::{TubePattern, parse_seconds};

pub(super) const AFTER_HELP: &str =
    "Continue a listing that was cut at --limit, from its `next` value";
pub(super) const CONTAINS_HELP: &str = "Only jobs whose bodies contain this text";
pub(super) const IDS_HELP: &str = "Only jobs with these ids";

/// Which jobs of the tubes are meant.
#[derive(Debug, Args)]
pub(super) struct Filter {
    /// Only jobs in these states: ready, reserved, delayed, buried
    #[arg(long = "state", value_name = "STATE,..", value_delimiter = ',', hide_possible_values = true,
          ignore_case = true, value_parser = word::<JobState>(&["ready", "reserved", "delayed", "buried"]))]
    pub(super) states: Vec<JobState>,

    /// Only jobs at least this old
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub(super) older_than: Option<u32>,
}

/// How jobs are listed.
#[derive(Debug, Args)]
pub(super) struct JobList {
    /// `queue` is the order in which workers get them
    #[arg(long, default_value = "queue", ignore_case = true,
          value_parser = word::<JobSort>(&["queue", "id", "age", "priority"]))]
    pub(super) sort: JobSort,

    /// Maximum number of jobs to list
    #[arg(long, value_name = "N", default_value = "100")]
    pub(super) limit: usize,
}

/// Which jobs of the tubes a subcommand changes, and whether it asks first.
#[derive(Debug, Args)]
pub(super) struct Choice {
    #[arg(long = "id", value_name = "ID,..", value_delimiter = ',', help = IDS_HELP)]
    pub(super) ids: Vec<u64>,

    #[command(flatten)]
    pub(super) filter: Filter,

    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new(), help = CONTAINS_HELP)]
    pub(super) contains: Option<String>,

    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
}

impl Filter {
    /// The jobs of these tubes that pass; of all tubes if none are named.
    pub(super) fn of(&self, tubes: Option<&TubePattern>) -> JobSelection {
        JobSelection {
            tubes: pattern(tubes),
            states: self.states.clone(),
            older_than: self.older_than.map(u64::from),
            ..JobSelection::default()
        }
    }
}

impl Choice {
    /// The chosen jobs of these tubes; of all tubes if none are named.
    pub(super) fn of(&self, tubes: Option<&TubePattern>) -> JobSelection {
        JobSelection {
            ids: self.ids.clone(),
            contains: self.contains.clone(),
            ..self.filter.of(tubes)
        }
    }
}

/// A pattern as requests have it: empty for all tubes.
pub(super) fn pattern(tubes: Option<&TubePattern>) -> String {
    tubes.map(TubePattern::to_string).unwrap_or_default()
}

/// Reads one of some words, which JSON has, too.
pub(super) fn word<T: DeserializeOwned + Clone + Send + Sync + 'static>(
    words: &[&'static str],
) -> impl TypedValueParser<Value = T> + use<T> {
    let read = |word: String| {
        serde_json::from_value(word.to_lowercase().into()).expect("JSON has the same words")
    };
    PossibleValuesParser::new(words.to_vec()).map(read)
}
