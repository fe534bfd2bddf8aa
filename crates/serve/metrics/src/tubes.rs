//! The page `/metrics/tubes`: tubes that the request chooses, one by one or added up in groups.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use regex::bytes::{Captures, Regex, RegexBuilder};
use tokio::task::yield_now;

use super::family::{Family, Value};
use super::tube_copy::{Times, TubeCopy, TubeFigures};
use beanpole_system::text::unhex;

/// The most tubes or groups in an answer.
const SHOWN_MAX: usize = 1000;

/// The most pools and tubes with histograms in an answer. Each has 24 series.
const TIMED_MAX: usize = 100;

/// The most groups that are added up.
const GROUPS_MAX: usize = 10_000;

/// The most memory for a compiled expression, bytes.
const REGEX_BYTES_MAX: usize = 64 << 10;

/// What takes the place of a match of `group` in a name. No tube has it in its name.
const LEFT_OUT: &str = "*";

/// Which tubes are wanted.
#[derive(Debug, Default)]
pub struct Selection {
    /// Matches the names of wanted tubes.
    tube: Option<Regex>,
    /// Matches what tubes of a group differ in.
    group: Option<Regex>,
}

type Tube<'a> = (Cow<'a, str>, TubeFigures);

/// What is shown of a copy.
#[derive(Debug)]
pub struct Shown<'a> {
    /// The tubes or groups whose next job has waited longest, and then those with most jobs.
    tubes: Vec<Tube<'a>>,
    are_groups: bool,
    /// The dead-letter tubes, or the groups that have no other tubes.
    dead_letter: HashSet<Cow<'a, str>>,
    /// The rule that holds back each tube, or the tube with the longest wait of each group.
    held: HashMap<Cow<'a, str>, &'a str>,
    pool_times: Vec<&'a Times>,
    tube_times: Vec<&'a Times>,
    missed_runs: Vec<&'a (String, [u64; 2])>,
    left_out: u64,
}

impl Selection {
    /// Reads the query of a URL.
    ///
    /// # Errors
    ///
    /// What is wrong with it, for its author.
    pub fn of(query: &str) -> Result<Self, String> {
        let mut selection = Self::default();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let place = match name {
                "tube" => &mut selection.tube,
                "group" => &mut selection.group,
                _ => {
                    return Err(format!(
                        "unknown parameter {name}: expected tube=REGEX or group=REGEX"
                    ));
                }
            };
            let text = percent_decoded(value)
                .ok_or_else(|| format!("{name}: invalid percent-encoding"))?;
            // Names of tubes are ASCII.
            let regex = RegexBuilder::new(&text).unicode(false).size_limit(REGEX_BYTES_MAX).build();
            let regex = regex.map_err(|error| format!("{name}: {error}"))?;
            if place.replace(regex).is_some() {
                return Err(format!("{name} is given twice"));
            }
        }
        Ok(selection)
    }

    /// Chooses from a copy. Lets other requests be answered meanwhile.
    pub async fn choose<'a>(&self, copy: &'a TubeCopy) -> Shown<'a> {
        let are_groups = self.group.is_some();
        let dead_tubes = &copy.dead_letter_tubes;
        let dead_letter = dead_tubes.iter().map(|name| self.shown_name(name)).collect();
        let pool_times = self.busiest(&copy.pool_times, TIMED_MAX);
        let tube_times = self.busiest(&copy.tube_times, TIMED_MAX - pool_times.len());
        let mut shown = Shown {
            tubes: Vec::new(),
            are_groups,
            dead_letter,
            held: HashMap::new(),
            pool_times,
            tube_times,
            missed_runs: copy.missed_runs.iter().filter(|(name, _)| self.wants(name)).collect(),
            left_out: copy.left_out,
        };
        let mut groups = HashMap::new();
        for slice in copy.slices() {
            for (name, figures, rule) in slice.filter(|(name, ..)| self.wants(name)) {
                let shown_name = self.shown_name(name);
                if !dead_tubes.contains(name) {
                    shown.dead_letter.remove(&shown_name);
                }
                match are_groups {
                    false => shown.add_tube(shown_name, figures, rule),
                    true => shown.add_to_group(&mut groups, shown_name, &figures, rule),
                }
            }
            shown.keep_first();
            yield_now().await;
        }
        shown.tubes.extend(groups);
        shown.keep_first();
        shown
    }

    /// The wanted pools or tubes with the most reservations. Totals change slowly, so series rarely come and go.
    fn busiest<'a>(&self, all: &'a [Times], most: usize) -> Vec<&'a Times> {
        let mut wanted: Vec<_> = all.iter().filter(|(name, _)| self.wants(name)).collect();
        wanted.sort_by_cached_key(|(_, [waits, _])| Reverse(waits.count()));
        wanted.truncate(most);
        wanted
    }

    fn shown_name<'a>(&self, tube: &'a str) -> Cow<'a, str> {
        self.group.as_ref().map_or(tube.into(), |regex| group_of(regex, tube))
    }

    fn wants(&self, name: &str) -> bool {
        self.tube.as_ref().is_none_or(|regex| regex.is_match(name.as_bytes()))
    }
}

impl<'a> Shown<'a> {
    fn add_tube(&mut self, name: Cow<'a, str>, figures: TubeFigures, rule: Option<&'a str>) {
        self.held.extend(rule.map(|rule| (name.clone(), rule)));
        self.tubes.push((name, figures));
    }

    fn add_to_group(
        &mut self,
        groups: &mut HashMap<Cow<'a, str>, TubeFigures>,
        group: Cow<'a, str>,
        figures: &TubeFigures,
        rule: Option<&'a str>,
    ) {
        if groups.len() == GROUPS_MAX && !groups.contains_key(&group) {
            self.left_out += 1;
            return;
        }
        let sum = groups.entry(group.clone()).or_default();
        if figures.head_wait > sum.head_wait {
            self.held.remove(&group);
            self.held.extend(rule.map(|rule| (group, rule)));
        }
        sum.add(figures);
    }

    /// Leaves out what is beyond [`SHOWN_MAX`].
    fn keep_first(&mut self) {
        let beyond = self.tubes.len().saturating_sub(SHOWN_MAX);
        if beyond > 0 {
            self.tubes.select_nth_unstable_by(SHOWN_MAX, |one, other| rank(one).cmp(&rank(other)));
            for (name, _) in self.tubes.drain(SHOWN_MAX..) {
                self.held.remove(&name);
            }
            self.left_out += beyond as u64;
        }
    }

    /// The metrics.
    pub fn families(&self) -> Vec<Family> {
        let mut families = vec![
            Family::gauge(
                "tubes_left_out",
                "Matching tubes or groups that were omitted because of the limit.",
                self.left_out,
            ),
            self.jobs(),
            Family::gauges(
                "tube_bytes",
                "Total size of the bodies of the tube's jobs.",
                "tube",
                self.tubes.iter().filter_map(|(name, it)| Some((name.clone(), it.bytes?))),
            ),
            self.holds(),
            self.missed_runs(),
            self.gauges("tube_using", "Connections that use the tube.", |it| it.using),
            self.gauges("tube_watching", "Connections that watch the tube.", |it| it.watching),
            self.gauges("tube_waiting", "Connections that wait for a job.", |it| it.waiting),
            Family::gauges(
                "tube_dead_letter",
                "1 if a dead_letter rule names the tube.",
                "tube",
                self.tubes.iter().map(|(name, _)| (name.clone(), self.dead_letter.contains(name))),
            ),
            self.gauges("tube_pause_seconds", "Remaining pause time of the tube.", |it| it.pause),
            self.gauges(
                "tube_head_wait_seconds",
                "How long the next ready job has waited.",
                |it| it.head_wait,
            ),
        ];
        // Those of a group would fall when one of its tubes ends, and look like a new start.
        if !self.are_groups {
            families.extend([
                self.gauges("tube_jobs_created", "Jobs that were put.", |it| it.created).rising(),
                self.gauges("tube_deletes", "Jobs that were deleted.", |it| it.deletes).rising(),
            ]);
            families.extend(histograms(
                "tube",
                ["tube_wait_seconds", "tube_run_seconds"],
                &self.tube_times,
            ));
        }
        families.extend(histograms(
            "pool",
            ["pool_wait_seconds", "pool_run_seconds"],
            &self.pool_times,
        ));
        families
    }

    fn holds(&self) -> Family {
        let values = self.tubes.iter().filter_map(|(name, _)| {
            let rule = *self.held.get(name)?;
            Some((vec![("tube", name.to_string()), ("rule", rule.to_owned())], true))
        });
        Family::labelled("tube_held", "1 while a rule or a pause holds back ready jobs.", values)
    }

    fn missed_runs(&self) -> Family {
        let values = self.missed_runs.iter().flat_map(|(name, [skipped, merged])| {
            let labels = |reason: &str| vec![("tube", name.clone()), ("reason", reason.to_owned())];
            [(labels("skipped"), *skipped), (labels("merged"), *merged)]
        });
        Family::labelled("tube_runs_missed", "Scheduled runs that put no job.", values).rising()
    }

    fn jobs(&self) -> Family {
        let states = |it: &TubeFigures| {
            [
                ("ready", it.ready),
                ("reserved", it.reserved),
                ("delayed", it.delayed),
                ("buried", it.buried),
            ]
        };
        let values = self.tubes.iter().flat_map(|(name, it)| {
            let labels =
                |state: &str| vec![("tube", name.to_string()), ("state", state.to_owned())];
            states(it).map(|(state, count)| (labels(state), count))
        });
        Family::labelled("tube_jobs", "Jobs, by tube and state.", values)
    }

    fn gauges<V: Into<Value>>(
        &self,
        name: &'static str,
        help: &'static str,
        of: fn(&TubeFigures) -> V,
    ) -> Family {
        let values = self.tubes.iter().map(|(tube, figures)| (tube.clone(), of(figures)));
        Family::gauges(name, help, "tube", values)
    }
}

fn histograms(
    label: &'static str,
    [wait, run]: [&'static str; 2],
    times: &[&Times],
) -> [Family; 2] {
    let of = |at: usize| times.iter().map(move |(name, both)| (name.clone(), both[at].clone()));
    [
        Family::histograms(wait, "Time from ready to reserved.", label, of(0)),
        Family::histograms(run, "Time from reserved to deleted.", label, of(1)),
    ]
}

/// Orders tubes by what is shown first.
fn rank<'a>((name, figures): &'a Tube<'_>) -> impl Ord + use<'a> {
    (Reverse((figures.head_wait, figures.jobs())), name.as_ref())
}

/// The name of a tube without what the expression matches.
fn group_of<'a>(regex: &Regex, name: &'a str) -> Cow<'a, str> {
    let mark = |found: &Captures<'_>| if found[0].is_empty() { "" } else { LEFT_OUT };
    match regex.replace_all(name.as_bytes(), |found: &Captures<'_>| mark(found).as_bytes()) {
        Cow::Borrowed(_) => name.into(),
        Cow::Owned(bytes) => String::from_utf8_lossy(&bytes).into_owned().into(),
    }
}

/// A value from a URL. A `+` stays one: no tube has a space in its name, but many expressions have a `+`.
fn percent_decoded(value: &str) -> Option<String> {
    let mut bytes = Vec::new();
    let mut rest = value.as_bytes();
    while let Some((first, behind)) = rest.split_first() {
        rest = behind;
        if *first != b'%' {
            bytes.push(*first);
            continue;
        }
        let (digits, behind) = rest.split_at_checked(2)?;
        bytes.extend(unhex(digits)?);
        rest = behind;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use beanpole_system::memory::{BUDGET_FLOOR_BYTES, Memory};

    use super::*;

    fn copy() -> TubeCopy {
        TubeCopy::new(Duration::ZERO, Arc::new(Memory::new(BUDGET_FLOOR_BYTES, true)))
    }

    fn tube(jobs: u64, wait: u64) -> TubeFigures {
        let head_wait = Duration::from_secs(wait);
        TubeFigures { ready: jobs, head_wait, ..TubeFigures::default() }
    }

    async fn shown(query: &str, tubes: &[(&str, TubeFigures)]) -> Vec<(String, TubeFigures)> {
        let mut copy = copy();
        copy.add(tubes.iter().map(|&(name, it)| (name, it, None)));
        let selection = Selection::of(query).expect("the query is sound");
        let shown = selection.choose(&copy).await;
        let mut tubes: Vec<_> =
            shown.tubes.into_iter().map(|(name, it)| (name.into_owned(), it)).collect();
        tubes.sort_by(|one, other| one.0.cmp(&other.0));
        tubes
    }

    #[tokio::test]
    async fn tubes_are_chosen_and_added_up_by_expressions() {
        let tubes = [("mail-1", tube(1, 5)), ("mail-22", tube(2, 9)), ("video-1-x", tube(4, 0))];
        let names = async |query| {
            let shown = shown(query, &tubes).await;
            shown.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(names("").await, ["mail-1", "mail-22", "video-1-x"]);
        assert_eq!(names("tube=^mail").await, ["mail-1", "mail-22"]);
        assert_eq!(names("tube=%5Email-[0-9]+$&").await, ["mail-1", "mail-22"]);
        assert_eq!(names("group=[0-9]*").await, ["mail-*", "video-*-x"]);
        assert_eq!(names("group=.*").await, ["*"]);
        let mails = shown("tube=mail&group=\\d%2b", &tubes).await;
        assert_eq!(mails, [("mail-*".to_owned(), tube(3, 9))]);
    }

    #[tokio::test]
    async fn tubes_with_the_longest_waits_are_shown_and_the_others_counted() {
        let mut copy = copy();
        let names: Vec<_> = (0..3000_u64).map(|tube| (tube, format!("t{tube}"))).collect();
        for slice in names.chunks(700) {
            copy.add(slice.iter().map(|(number, name)| (name.as_str(), tube(1, *number), None)));
        }
        let shown = Selection::default().choose(&copy).await;
        assert_eq!((shown.tubes.len(), shown.left_out), (SHOWN_MAX, 2000));
        let least = shown.tubes.iter().map(|(_, it)| it.head_wait).min();
        assert_eq!(least, Some(Duration::from_secs(2000)));
    }

    #[tokio::test]
    async fn a_group_counts_as_dead_letters_only_if_all_its_tubes_do() {
        let mut copy = copy();
        copy.dead_letter_tubes = ["failed-1", "failed-2", "mail-0"].map(str::to_owned).into();
        copy.add(
            ["failed-1", "failed-2", "mail-0", "mail-1"]
                .map(|it| (it, tube(1, 0), None))
                .into_iter(),
        );
        let selection = Selection::of("group=[0-9]").expect("the query is sound");
        assert_eq!(selection.choose(&copy).await.dead_letter, HashSet::from(["failed-*".into()]));
    }

    #[tokio::test]
    async fn a_group_is_held_only_if_its_longest_wait_is() {
        let (mut copy, rate) = (copy(), Some("rate"));
        let tubes = [("a1", 5, rate), ("a2", 9, None), ("b1", 9, rate), ("b2", 5, None)];
        copy.add(tubes.map(|(name, wait, rule)| (name, tube(1, wait), rule)).into_iter());
        let selection = Selection::of("group=[0-9]").expect("the query is sound");
        assert_eq!(selection.choose(&copy).await.held, HashMap::from([("b*".into(), "rate")]));
    }

    #[test]
    fn a_bad_query_is_explained() {
        for (query, part) in [
            ("tube=(", "unclosed group"),
            ("group=a{9999}{999}", "size limit"),
            ("tube=%2", "percent-encoding"),
            ("tube=%+1", "percent-encoding"),
            ("tube=%ff", "percent-encoding"),
            ("tubes=a", "unknown parameter tubes"),
            ("tube=a&tube=b", "twice"),
        ] {
            let error = Selection::of(query).expect_err(query);
            assert!(error.contains(part), "{query}: {error}");
        }
    }
}
