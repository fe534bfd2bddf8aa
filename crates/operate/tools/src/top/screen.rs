//! The screen: what is shown of the figures, as lines of text.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use super::figures::{Figures, HEAD_WAIT};
use beanpole_admin::attention::{STALE, Workforce};
use beanpole_admin::table::span;
use beanpole_protocol::admin::TRASH_PREFIX;

/// The key of the column that is computed from two looks.
const THROUGHPUT: &str = "throughput";

/// The columns of the tubes: heading, key and width.
const COLUMNS: [(&str, &str, usize); 7] = [
    ("READY", "current-jobs-ready", 8),
    ("RESERVED", "current-jobs-reserved", 10),
    ("DELAYED", "current-jobs-delayed", 9),
    ("BURIED", "current-jobs-buried", 8),
    ("WORKERS", "current-watching", 9),
    ("DONE/S", THROUGHPUT, 8),
    ("WAIT", HEAD_WAIT, 8),
];

/// The keys that sort, by column.
const SORT_KEYS: [char; 7] = ['r', 's', 'd', 'b', 'w', 't', 'l'];

/// The width of all these columns.
const NUMBERS_WIDTH: usize = 60;

/// The most tubes that are named as held back.
const HELD_MAX: usize = 8;

/// The least room for names, if the screen has it.
const NAME_WIDTH: usize = 30;

const MORE: &str = ".. see `beanpole cluster status` for the rest";

/// How a line looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Plain,
    Trouble,
    Heading,
}

/// What the user has chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Choice {
    /// The column by which tubes are sorted, largest first; `None`: by name.
    column: Option<usize>,
    /// Only tubes with this text in their name are shown.
    filter: String,
    /// The tubes of each pool are shown below it.
    are_pools_open: bool,
    /// The filter is being typed.
    pub(super) is_typing: bool,
}

/// What is known at this moment.
#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) address: String,
    pub(super) now: Duration,
    pub(super) last: Option<Figures>,
    /// The look before, for rates.
    pub(super) before: Option<Figures>,
    /// Why the last look failed.
    pub(super) failure: Option<String>,
    /// The members, as text.
    pub(super) members: String,
    /// These two are the lines of `cluster status`.
    pub(super) problems: String,
    pub(super) advice: String,
    /// The output can scroll, so problems and advice are shown in full, in addition to a whole screen.
    pub(super) is_printed: bool,
}

impl Choice {
    /// By the longest wait.
    pub(super) fn new() -> Self {
        let column = COLUMNS.iter().position(|(_, key, _)| *key == HEAD_WAIT);
        Self { column, ..Self::default() }
    }

    /// Handles a key that is a character.
    pub(super) fn key(&mut self, key: char) {
        if self.is_typing {
            self.filter.push(key);
        } else if key == '/' {
            self.filter.clear();
            self.is_typing = true;
        } else if key == 'p' {
            self.are_pools_open = !self.are_pools_open;
        } else if key == 'n' {
            self.column = None;
        } else if let Some(column) = SORT_KEYS.iter().position(|sorting| *sorting == key) {
            self.column = Some(column);
        }
    }

    /// A filter also finds the tubes of pools.
    fn is_folded(&self) -> bool {
        !self.are_pools_open && self.filter.is_empty()
    }

    /// Removes the last character of the filter.
    pub(super) fn back(&mut self) {
        self.filter.pop();
    }
}

impl View {
    /// The lines of a screen of `width` by `height`.
    pub(super) fn lines(
        &self,
        choice: &Choice,
        (width, height): (usize, usize),
    ) -> Vec<(Style, String)> {
        let list = self.problems_and_advice(width, height / 3);
        let height = if self.is_printed { height } else { height.saturating_sub(list.len()) };
        let mut lines = vec![(Style::Heading, self.title())];
        lines.extend(self.troubles().into_iter().map(|trouble| (Style::Trouble, trouble)));
        let list_at = lines.len().min(height.saturating_sub(1));
        if let Some(last) = &self.last {
            lines.extend(self.totals(last).map(|line| (Style::Plain, line)));
            lines.extend(held_back(last).map(|line| (Style::Plain, line)));
            let deferred =
                unwatched(last, false).map(|it| format!("not watched at the moment: {it}"));
            lines.extend(deferred.map(|line| (Style::Plain, line)));
            lines.extend(self.members.lines().map(|line| (Style::Plain, line.to_owned())));
            // On a wide screen, numbers would be far from short names.
            let longest = last
                .tubes
                .keys()
                .map(|name| label(last, name, choice).chars().count())
                .max()
                .unwrap_or(0);
            let table = width.min(longest.max(NAME_WIDTH) + NUMBERS_WIDTH);
            lines.push((Style::Heading, headings(choice, table)));
            let room = height.saturating_sub(lines.len() + 1);
            lines.extend(
                self.tubes(last, choice, table, room).into_iter().map(|line| (Style::Plain, line)),
            );
        }
        lines.truncate(height.saturating_sub(1));
        lines.push((Style::Heading, footer(choice)));
        // Names come from clients, and a terminal obeys control characters.
        let fitting =
            |text: String| text.chars().filter(|it| !it.is_control()).take(width).collect();
        let mut lines: Vec<(Style, String)> =
            lines.into_iter().map(|(style, text)| (style, fitting(text))).collect();
        lines.splice(list_at..list_at, list);
        lines
    }

    /// On a screen, long lines are wrapped, because a fix is of no use without its end.
    fn problems_and_advice(&self, width: usize, rows_max: usize) -> Vec<(Style, String)> {
        let width = if self.is_printed { usize::MAX } else { width.max(1) };
        let mut rows = Vec::new();
        for (style, text) in [(Style::Trouble, &self.problems), (Style::Plain, &self.advice)] {
            for line in text.lines() {
                let chars: Vec<char> = line.chars().collect();
                rows.extend(chars.chunks(width).map(|row| (style, String::from_iter(row))));
            }
        }
        if !self.is_printed && rows.len() > rows_max {
            rows.truncate(rows_max.saturating_sub(1));
            rows.push((Style::Plain, MORE.chars().take(width).collect()));
        }
        rows
    }

    fn tubes(&self, last: &Figures, choice: &Choice, width: usize, room: usize) -> Vec<String> {
        let is_folded = choice.is_folded();
        let mut chosen: Vec<&String> =
            last.tubes.keys().filter(|name| name.contains(&choice.filter)).collect();
        chosen.retain(|name| !is_folded || !last.pools.contains_key(*name));
        // With equal values, those with most ready jobs come first.
        let rank = |name: &str| {
            Reverse(
                choice
                    .column
                    .map(|at| [at, 0].map(|at| self.number(name, COLUMNS[at].1).unwrap_or(0))),
            )
        };
        chosen.sort_by_cached_key(|name| {
            let pool = last.pools.get(*name);
            let head = pool.unwrap_or(name);
            (rank(head), head.clone(), pool.is_some(), rank(name))
        });
        let pooled: u64 = last.statuses.values().filter_map(|it| it.pool_tubes).sum();
        let in_sums =
            if is_folded { (pooled as usize).saturating_sub(last.pools.len()) } else { 0 };
        let count = chosen.len() + last.left_out.saturating_sub(in_sums);
        if count > chosen.len().min(room) {
            chosen.truncate(room.saturating_sub(1));
        }
        let more = (count > chosen.len() && room > 0)
            .then(|| format!("and {} more", count - chosen.len()));
        let rows = chosen.into_iter().map(|name| {
            row(
                &label(last, name, choice),
                COLUMNS.iter().map(|(_, key, _)| self.cell(name, key)),
                width,
            )
        });
        rows.chain(more).collect()
    }

    fn number(&self, tube: &str, key: &str) -> Option<u64> {
        match key {
            THROUGHPUT => self.last.as_ref()?.throughput(tube, self.before.as_ref()?),
            _ => self.last.as_ref()?.tubes.get(tube)?.text(key).parse().ok(),
        }
    }

    fn cell(&self, tube: &str, key: &str) -> String {
        match self.number(tube, key) {
            None => "-".to_owned(),
            Some(seconds) if key == HEAD_WAIT => span(seconds),
            Some(number) => number.to_string(),
        }
    }

    fn title(&self) -> String {
        let Some(last) = &self.last else { return format!("{}: no answer yet", self.address) };
        let server = &last.server;
        let up = server.number("uptime");
        let (days, hours, minutes) = (up / 86_400, up / 3600 % 24, up / 60 % 60);
        format!(
            "{}, version {}, up {days} d {hours:02}:{minutes:02}",
            self.address,
            server.text("version")
        )
    }

    /// What a person should look at first.
    fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        if let Some(failure) = &self.failure {
            let silent = |last: &Figures| self.now.saturating_sub(last.at).as_secs();
            troubles.push(match &self.last {
                Some(last) => format!("no answer for {} s: {failure}", silent(last)),
                None => failure.clone(),
            });
        }
        let Some(last) = &self.last else { return troubles };
        let server = &last.server;
        troubles.extend(last.is_stale.then(|| STALE.to_owned()));
        if server.text("draining") == "true" {
            troubles.push("puts are refused: the server is draining".to_owned());
        }
        troubles.extend(last.refused.iter().cloned());
        troubles.extend(job_troubles(last));
        if let Some(overdue @ 1..) = last.overdue {
            troubles.push(format!("overdue jobs: {overdue}, see `beanpole tube workers`"));
        }
        troubles
    }

    fn totals(&self, last: &Figures) -> [String; 3] {
        let server = &last.server;
        let of = |key: &str| server.number(key);
        let rate = |key: &str| match &self.before {
            Some(before) if last.at > before.at => {
                let more = of(key).saturating_sub(before.server.number(key));
                format!("{:.0}", more as f64 / (last.at - before.at).as_secs_f64())
            }
            _ => "-".to_owned(),
        };
        let reserves = rate("cmd-reserve");
        [
            format!(
                "jobs: {} ready, {} reserved, {} delayed, {} buried",
                of("current-jobs-ready"),
                of("current-jobs-reserved"),
                of("current-jobs-delayed"),
                of("current-jobs-buried")
            ),
            format!(
                "per second: {} put, {reserves} reserve, {} reserve-with-timeout, {} delete, {} \
                 timeouts",
                rate("cmd-put"),
                rate("cmd-reserve-with-timeout"),
                rate("cmd-delete"),
                rate("job-timeouts")
            ),
            format!(
                "connections: {}, of these {} producers, {} workers, {} waiting",
                of("current-connections"),
                of("current-producers"),
                of("current-workers"),
                of("current-waiting")
            ),
        ]
    }
}

/// Jobs that nobody works on.
fn job_troubles(figures: &Figures) -> Vec<String> {
    let is_trash = |name: &str| name.starts_with(TRASH_PREFIX);
    let parked: Vec<_> =
        figures.tubes.iter().filter(|(name, _)| is_parked(figures, name)).collect();
    let backlog = |key: &str| {
        figures
            .server
            .number(key)
            .saturating_sub(parked.iter().map(|(_, tube)| tube.number(key)).sum())
    };
    let mut troubles = Vec::new();
    let ready = backlog("current-jobs-ready");
    if ready > 0 && figures.server.number("current-workers") == 0 {
        troubles.push(format!("no worker is connected, and jobs are ready: {ready}"));
    }
    troubles.extend(
        unwatched(figures, true).map(|it| format!("nobody watches {it}, where jobs are ready")),
    );
    if let buried @ 1.. = backlog("current-jobs-buried") {
        troubles.push(format!("buried jobs: {buried}"));
    }
    let dead = parked.iter().filter(|(name, _)| !is_trash(name));
    let states = ["current-jobs-ready", "current-jobs-delayed", "current-jobs-buried"];
    if let failed @ 1.. = dead.flat_map(|(_, tube)| states.map(|key| tube.number(key))).sum::<u64>()
    {
        troubles.push(format!("failed jobs in dead-letter tubes: {failed}"));
    }
    troubles
}

/// Dead letters and the trash are not meant for workers.
fn is_parked(figures: &Figures, tube: &str) -> bool {
    tube.starts_with(TRASH_PREFIX) || figures.dead_letter.contains(tube)
}

/// The tubes with ready jobs that nobody watches now: either those that the workers neglect, or the others.
fn unwatched(figures: &Figures, are_neglected: bool) -> Option<String> {
    let server = &figures.server;
    let workforce =
        Workforce::new(server.number("current-workers"), server.number("current-jobs-reserved"));
    // Workers may watch a pool's tubes directly, so these are judged and not its sums.
    let pools: BTreeSet<_> = figures.pools.values().collect();
    let mut tubes = figures.tubes.iter().filter(|(name, tube)| {
        !pools.contains(name)
            && !is_parked(figures, name)
            && tube.number("current-jobs-ready") > 0
            && tube.number("current-watching") == 0
            && workforce.neglects(tube.text(HEAD_WAIT).parse().ok()) == are_neglected
    });
    let (first, _) = tubes.next()?;
    Some(match tubes.count() {
        0 => first.clone(),
        count if figures.left_out > 0 => format!("{first} and at least {count} other tubes"),
        count => format!("{first} and {count} other tubes"),
    })
}

fn headings(choice: &Choice, width: usize) -> String {
    let mark = |column: usize| if choice.column == Some(column) { "*" } else { "" };
    let columns = COLUMNS.iter().enumerate();
    row("TUBE", columns.map(|(at, (heading, ..))| format!("{}{heading}", mark(at))), width)
}

/// The tubes that a rule or a pause holds back, the fullest first. A pool stands for the tubes that it holds back.
fn held_back(figures: &Figures) -> Option<String> {
    let held = figures.statuses.values().filter_map(|tube| Some((tube, tube.held.as_ref()?)));
    let mut held: Vec<_> =
        held.filter(|(tube, hold)| !hold.is_of_pool || tube.pool.is_none()).collect();
    held.sort_by_key(|(tube, _)| Reverse(tube.ready));
    let named: Vec<_> =
        held.iter().take(HELD_MAX).map(|(tube, hold)| format!("{} ({hold})", tube.name)).collect();
    let more = if held.len() > HELD_MAX { ", .." } else { "" };
    (!named.is_empty()).then(|| format!("held back: {}{more}", named.join(", ")))
}

/// The name of a tube, indented below its pool. A pool has the number of its tubes.
fn label(figures: &Figures, name: &str, choice: &Choice) -> String {
    match figures.statuses.get(name).and_then(|it| it.pool_tubes) {
        Some(tubes) => format!("{name} [{}{tubes}]", if choice.is_folded() { "+" } else { "" }),
        None if figures.pools.contains_key(name) => format!("  {name}"),
        None => name.to_owned(),
    }
}

/// A name and numbers, in columns.
fn row(name: &str, numbers: impl Iterator<Item = String>, width: usize) -> String {
    let cell = |(number, (.., width)): (String, (_, _, usize))| format!(" {number:>0$}", width - 1);
    let numbers: String = numbers.zip(COLUMNS).map(cell).collect();
    let name_width = width.saturating_sub(numbers.len()).max(8);
    let name: String = match name.chars().count() > name_width {
        true => name.chars().take(name_width - 2).chain("..".chars()).collect(),
        false => name.to_owned(),
    };
    format!("{name:name_width$}{numbers}")
}

fn footer(choice: &Choice) -> String {
    match choice.is_typing {
        true => format!("filter: {}_   (Enter)", choice.filter),
        false => {
            "sort by column: n r s d b w t l   p open or close pools   / filter   q quit".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::admin::TubeStatus;

    use super::*;
    use beanpole_admin::plain::Fields;

    fn figures(at: u64, puts: u64) -> Figures {
        let server = format!(
            "current-jobs-ready: 7\ncurrent-jobs-buried: 1\ncurrent-workers: 2\ncmd-put: {puts}\n\
             uptime: 90061\nversion: \"0.2.0\"\n"
        );
        let tube = |ready: u64, watching: u64| {
            Fields::read(&format!("current-jobs-ready: {ready}\ncurrent-watching: {watching}\n"))
        };
        let tubes = (0..30).map(|number| (format!("tube-{number:02}"), tube(number % 7, 1)));
        let unwatched = (format!("mail{}", "x".repeat(190)), tube(99, 0));
        let tubes = tubes.chain([unwatched]).collect();
        let (at, server) = (Duration::from_secs(at), Fields::read(&server));
        Figures { at, server, tubes, left_out: 5, ..Figures::default() }
    }

    fn text(lines: &[(Style, String)]) -> Vec<&str> {
        lines.iter().map(|(_, line)| line.trim_end()).collect()
    }

    #[test]
    fn the_screen_fits_and_shows_troubles_first_and_full_tubes_next() {
        let (last, before) = (figures(12, 250), figures(10, 50));
        let view = View {
            address: "host:11300".to_owned(),
            now: last.at,
            last: Some(last),
            before: Some(before),
            ..View::default()
        };
        let lines = view.lines(&Choice::new(), (80, 24));
        assert_eq!(lines.len(), 24);
        assert!(lines.iter().all(|(_, line)| line.chars().count() <= 80));
        let text = text(&lines);
        assert_eq!(text[0], "host:11300, version 0.2.0, up 1 d 01:01");
        assert!(text[1].starts_with("nobody watches mailxxx"), "{text:?}");
        assert_eq!(text[2], "buried jobs: 1");
        assert_eq!(text[3], "jobs: 7 ready, 0 reserved, 0 delayed, 1 buried");
        assert!(text[4].starts_with("per second: 100 put, 0 reserve,"), "{text:?}");
        assert!(text[6].starts_with("TUBE ") && text[6].contains("*WAIT"), "{text:?}");
        assert!(text[7].starts_with("mailxxx") && text[7].contains(".."), "{text:?}");
        assert!(text[8].starts_with("tube-06 "), "{text:?}");
        assert_eq!(text[22], "and 21 more");
    }

    #[test]
    fn a_long_list_of_problems_is_wrapped_and_leaves_space_for_tubes() {
        let (last, problems) = (figures(12, 250), format!("\n{}end", "x".repeat(80)).repeat(9));
        let view = View { last: Some(last), problems, ..View::default() };
        let lines = view.lines(&Choice::new(), (80, 24));
        let text = text(&lines);
        assert_eq!((text.len(), text[4], text[10]), (24, "end", MORE));
        assert!(text[16].starts_with("tube-06 "), "{text:?}");
    }

    #[test]
    fn tubes_with_the_longest_wait_come_first() {
        let mut last = figures(12, 250);
        for (tube, wait) in [("tube-03", 119), ("tube-04", 7199), ("tube-05", 200_000)] {
            let fields = Fields::read(&format!("current-jobs-ready: 1\nhead-wait: {wait}\n"));
            last.tubes.insert(tube.to_owned(), fields);
        }
        let view = View { address: "host:11300".to_owned(), last: Some(last), ..View::default() };
        let lines = view.lines(&Choice::new(), (80, 24));
        let rows: Vec<_> =
            text(&lines).into_iter().skip_while(|line| !line.starts_with("TUBE")).collect();
        let waits = rows[1..5].iter().map(|row| row[72..].trim()).collect::<Vec<_>>();
        assert_eq!(waits, ["2 d", "119 min", "119 s", "-"]);
        assert!(rows[1].starts_with("tube-05 "), "{rows:?}");
    }

    #[test]
    fn tubes_are_sorted_and_filtered_by_keys() {
        let last = figures(12, 250);
        let view = View { address: "host:11300".to_owned(), last: Some(last), ..View::default() };
        let mut choice = Choice::new();
        "n/-2".chars().for_each(|key| choice.key(key));
        choice.is_typing = false;
        let lines = view.lines(&choice, (100, 30));
        let names = text(&lines).into_iter().filter(|line| line.starts_with("tube-"));
        let names: Vec<&str> = names.map(|line| &line[..7]).collect();
        assert_eq!((names.len(), names[0], names[9]), (10, "tube-20", "tube-29"));
    }

    #[test]
    fn a_pool_is_one_row_with_its_throughput_until_it_is_opened() {
        let look = |second: u64| {
            let tube = |(name, rate): (&str, u64)| {
                (name.to_owned(), Fields::read(&format!("cmd-delete: {}", rate * second)))
            };
            let pool = TubeStatus { pool_tubes: Some(2), ..TubeStatus::default() };
            Figures {
                at: Duration::from_secs(second),
                tubes: [("a", 2), ("b", 7), ("mail", 8), ("pool", 9)].map(tube).into(),
                pools: ["a", "b"].map(|it| (it.to_owned(), "pool".to_owned())).into(),
                statuses: [("pool".to_owned(), pool)].into(),
                ..Figures::default()
            }
        };
        let (last, before, mut choice) = (look(3), look(1), Choice::new());
        let view = View { last: Some(last.clone()), before: Some(before), ..View::default() };
        let mut rows_after = |key| {
            choice.key(key);
            let short = |row: String| format!("{} {}", row[..20].trim_end(), row[64..72].trim());
            view.tubes(&last, &choice, 80, 9).into_iter().map(short).collect::<Vec<_>>()
        };
        assert_eq!(rows_after('t'), ["pool [+2] 9", "mail 8"]);
        assert_eq!(rows_after('p'), ["pool [2] 9", "  b 7", "  a 2", "mail 8"]);
    }

    #[test]
    fn on_a_wide_screen_numbers_stay_near_the_names() {
        let mut last = figures(12, 250);
        last.tubes.retain(|name, _| name.starts_with("tube-"));
        let view = View { address: "host:11300".to_owned(), last: Some(last), ..View::default() };
        let lines = view.lines(&Choice::new(), (200, 24));
        let row = lines.iter().find(|(_, line)| line.starts_with("tube-06"));
        assert_eq!(row.map(|(_, line)| line.len()), Some(90));
    }

    #[test]
    fn a_server_that_is_silent_is_the_first_trouble() {
        let last = figures(12, 250);
        let failure = Some("timed out".to_owned());
        let (address, now) = ("host:11300".to_owned(), Duration::from_secs(30));
        let view = View { address, now, last: Some(last), failure, ..View::default() };
        assert_eq!(view.lines(&Choice::new(), (80, 24))[1].1, "no answer for 18 s: timed out");
        let view = View { last: None, ..view };
        assert_eq!(text(&view.lines(&Choice::new(), (80, 24)))[1], "timed out");
    }
}
