//! Troubles first, and then how much there is to do.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use super::tube::STATES;
use crate::member::Trouble;
use crate::plot::Graphs;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::trash::is_trash;
use crate::words;
use beanpole_admin::attention::{Workforce, relevant};
use beanpole_protocol::admin::{
    ClusterStatus, Contact, FailedSelection, JobState, PAUSED_NAMES_MAX, Problem, ProblemKind,
    Span, TRASH_PREFIX, TubeSort, TubeStatus, TubesPage, TubesRequest,
};
use beanpole_system::shell::with_connection;

/// How many tubes are named for each trouble, and in the table.
const NAMED_MAX: usize = 3;
const SHOWN_MAX: usize = 10;

/// The most trash tubes whose jobs are subtracted from the totals.
const TRASH_TUBES_MAX: usize = 1000;

/// Jobs that have waited for so long are noticed if nobody takes them, seconds.
const WAIT_NOTICED: u64 = 10;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    frame: Frame,
    troubles: Vec<Notice>,
    /// The tubes that wait for busy workers, which is no trouble yet.
    deferred: Option<Notice>,
    problems: Vec<Problem>,
    advice: Vec<Problem>,
    jobs: Vec<(&'static str, String, &'static str)>,
    connections: Vec<(&'static str, String)>,
    graphs: Graphs,
    tubes: Vec<TubeStatus>,
}

/// Something that an operator should look at.
struct Notice {
    is_bad: bool,
    text: String,
    /// Names of tubes or members with their pages.
    links: Vec<(String, String)>,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let console = &visit.console;
    let span = visit.fields.choice("span", &Span::ALL.map(|span| (span.name(), span)))?;
    let sorted = |sort| console.member.tubes(TubesRequest { sort, ..TubesRequest::default() });
    let trash = TubesRequest { pattern: format!("{TRASH_PREFIX}*"), ..TubesRequest::default() };
    let (status, by_wait, by_buried, causes, series) = tokio::join!(
        console.member.status_with_problems(),
        sorted(TubeSort::Wait),
        sorted(TubeSort::Buried),
        console.member.refusals(),
        console.series(span)
    );
    let (trash, failed) = match by_wait {
        Ok(_) => tokio::join!(
            console.member.first_tubes(trash, TRASH_TUBES_MAX),
            console.member.failed(FailedSelection::default())
        ),
        Err(ref trouble) => (Err(trouble.clone()), Err(trouble.clone())),
    };
    let trash = trash.unwrap_or_default().tubes;
    let trashed = |states: &[JobState]| trash.iter().map(|tube| tube.jobs(states)).sum::<u64>();
    let jobs = |state| {
        let all = console.source().number("jobs", words::state(state));
        let dead = console.source().number("jobs_dead_lettered", words::state(state)).unwrap_or(0);
        words::known(all.map(|all| all.saturating_sub(trashed(&[state]) + dead)))
    };
    let (puts, recent) = causes.unwrap_or_default();
    let puts = puts
        .iter()
        .map(|it| format!("the {} is full: {} in {} s", it.reason, it.count, it.seconds));
    let causes: Vec<_> = puts.chain(recent.iter().map(ToString::to_string)).collect();
    let number = |name: &str, label: &str| words::known(console.source().number(name, label));
    let refused = series.refused;
    let mut tubes = by_wait.as_ref().map(|page| page.tubes.clone()).unwrap_or_default();
    tubes.retain(|tube| tube.ready > 0 && is_backlog(tube));
    tubes.truncate(SHOWN_MAX);
    let unattended = unattended(visit, by_wait.as_ref().map_or(&[], |page| &page.tubes)).await;
    let workforce = workforce(visit);
    let (unattended, deferred): (Vec<_>, Vec<_>) =
        unattended.into_iter().partition(|it| workforce.neglects(Some(it.wait)));
    let found = status.iter().flat_map(|it| &it.problems);
    let problems = found.flat_map(|it| relevant(it)).cloned().collect();
    let frame = Frame::new(visit, "Overview", "/").live();
    let advice = status.iter().flat_map(|it| it.advisories.clone()).collect();
    let troubles = troubles(&frame, status, &by_wait, &by_buried, &unattended, (refused, &causes));
    let shown = Page {
        problems,
        advice,
        deferred: deferred_notice(&deferred),
        troubles: troubles.into_iter().chain(overdue(visit)).collect(),
        frame,
        jobs: vec![
            ("Ready", jobs(JobState::Ready), "/tubes?sort=ready"),
            ("Reserved", jobs(JobState::Reserved), "/workers"),
            ("Delayed", jobs(JobState::Delayed), "/search?state=delayed"),
            ("Buried", jobs(JobState::Buried), "/tubes?sort=buried"),
            ("Failed", words::known(failed.ok().map(|it| it.jobs)), "/failed"),
        ],
        connections: vec![
            ("tubes", number("tubes", "")),
            ("connections", number("connections", "")),
            ("workers", number("connections_workers", "")),
            ("waiting for a job", number("connections_waiting", "")),
            ("jobs in the trash", words::count(trashed(&STATES))),
        ],
        graphs: Graphs::new(&series, span, "/?"),
        tubes,
    };
    Ok(ok(&shown))
}

fn workforce(visit: &Visit) -> Workforce {
    let number = |name, label| visit.console.source().number(name, label).unwrap_or(0);
    Workforce::new(number("connections_workers", ""), number("jobs", "reserved"))
}

fn deferred_notice(tubes: &[&TubeStatus]) -> Option<Notice> {
    let text = format!("At the moment, no worker takes the jobs in {}.", tubes_of(tubes.len()));
    (!tubes.is_empty()).then(|| Notice { is_bad: false, text, links: named(tubes) })
}

fn overdue(visit: &Visit) -> Option<Notice> {
    let jobs = visit.console.source().number("jobs_overdue", "").filter(|jobs| *jobs > 0)?;
    let text = format!("{} still running after the TTR.", words::many(jobs, "overdue job"));
    Some(Notice { is_bad: false, text, links: vec![("Workers".to_owned(), "/workers".to_owned())] })
}

/// The tubes whose jobs wait neither for a rule nor for busy workers.
async fn unattended<'a>(visit: &Visit, tubes: &'a [TubeStatus]) -> Vec<&'a TubeStatus> {
    let is_still = |tube: &TubeStatus| {
        // A worker that polls a limited tube neither waits nor holds a job most of the time.
        let is_polled = tube.watching > 0 && tube.activity.is_some_and(|it| it.done_per_minute > 0);
        tube.pause == 0
            && tube.held.is_none()
            && tube.waiting == 0
            && tube.reserved == 0
            && !is_polled
    };
    let mut tubes: Vec<_> = tubes
        .iter()
        .filter(|it| is_backlog(it) && it.wait >= WAIT_NOTICED && is_still(it))
        .collect();
    if tubes.iter().any(|tube| tube.pool.is_some() || tube.pool_tubes.is_some()) {
        let mut busy = visit.console.busiest_tubes().await;
        busy.retain(|pool| pool.watching > 0 && !is_still(pool));
        tubes.retain(|tube| {
            busy.iter().all(|it| it.name != *tube.pool.as_ref().unwrap_or(&tube.name))
        });
    }
    tubes
}

fn troubles(
    frame: &Frame,
    status: Result<ClusterStatus, Trouble>,
    by_wait: &Result<TubesPage, Trouble>,
    by_buried: &Result<TubesPage, Trouble>,
    unattended: &[&TubeStatus],
    (refused, causes): (u64, &[String]),
) -> Vec<Notice> {
    let mut troubles = Vec::new();
    let mut add = |is_bad, text: String, links| troubles.push(Notice { is_bad, text, links });
    if !frame.is_ready {
        add(true, format!("Not serving clients. Server status: {}.", frame.phase), Vec::new());
    }
    let unanswered = [status.as_ref().err(), by_wait.as_ref().err()].into_iter().flatten().next();
    if let Some(trouble) = unanswered {
        add(true, format!("{trouble} Showing the last known values."), Vec::new());
    }
    if status.as_ref().is_ok_and(|it| it.problems.is_none()) {
        let text = "The members could not be examined. Run `beanpole cluster status`.";
        add(false, with_connection(text), Vec::new());
    }
    let ClusterStatus { members, problems, .. } = status.unwrap_or_default();
    // The leader notices a failure some seconds before its cause is listed.
    let is_listed = problems.iter().flatten().any(|it| it.kind == ProblemKind::Unreachable.name());
    for member in members {
        if !is_listed && matches!(member.contact, Contact::Silent | Contact::Dead) {
            let text = format!("Member {} at {} is unreachable.", member.id, member.address);
            add(true, text, vec![("Members".to_owned(), "/members".to_owned())]);
        }
    }
    if refused > 0 {
        add(true, format!("{} refused in the last hour.", words::many(refused, "put")), Vec::new());
    }
    for cause in causes {
        add(false, format!("Refused: {cause}."), Vec::new());
    }
    let waiting = by_wait.as_ref().map(|page| page.tubes.as_slice()).unwrap_or_default();
    let of = |is_meant: fn(&TubeStatus) -> bool| waiting.iter().filter(move |it| is_meant(it));
    if !unattended.is_empty() {
        let text = format!("Ready jobs but no active workers in {}.", tubes_of(unattended.len()));
        add(false, text, named(unattended));
    }
    let buried = by_buried.as_ref().map(|page| page.tubes.as_slice()).unwrap_or_default();
    let buried: Vec<_> = buried.iter().filter(|tube| tube.buried > 0 && is_backlog(tube)).collect();
    if !buried.is_empty() {
        let jobs: u64 = buried.iter().map(|tube| tube.buried).sum();
        let text = format!("{} buried in {}.", words::many(jobs, "job"), tubes_of(buried.len()));
        add(false, text, named(&buried));
    }
    let dead: Vec<_> =
        of(|it| it.is_dead_letter && !is_trash(&it.name) && it.jobs(&STATES) > 0).collect();
    if !dead.is_empty() {
        let jobs =
            words::many(dead.iter().map(|tube| tube.jobs(&STATES)).sum::<u64>(), "failed job");
        let links = vec![("Failed".to_owned(), "/failed".to_owned())];
        add(false, format!("{jobs} in dead-letter tubes."), links);
    }
    let paused = by_wait.as_ref().map(|page| page.paused.as_slice()).unwrap_or_default();
    if !paused.is_empty() {
        let link = |name: &String| (name.clone(), words::tubes_link(name));
        let more = if paused.len() == PAUSED_NAMES_MAX { ", among others" } else { "" };
        add(false, format!("Paused{more}:"), paused.iter().map(link).collect());
    }
    troubles
}

/// Whether the tube's jobs are meant for workers.
fn is_backlog(tube: &TubeStatus) -> bool {
    !tube.is_dead_letter && !is_trash(&tube.name)
}

/// The number of tubes of a page. A full page may have more behind it.
fn tubes_of(count: usize) -> String {
    let more = if count == beanpole_protocol::admin::PAGE_MAX { " or more" } else { "" };
    format!("{}{more}", words::many(count, "tube"))
}

fn named(tubes: &[&TubeStatus]) -> Vec<(String, String)> {
    let link = |tube: &&TubeStatus| (tube.name.clone(), words::tube_link(&tube.name));
    tubes.iter().take(NAMED_MAX).map(link).collect()
}
