//! Builds the replies to reads. The YAML has the keys, order and quoting of beanstalkd 1.13 or 1.12.

use std::fmt::{Display, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use beanpole_protocol::{Command, CommandName, MOVER_TUBE, Reply, TubeName};
use bytes::Bytes;

use super::counters::LocalCounters;
use super::facts::{MemberFacts, VERSION};
use super::lists::Lists;
use beanpole_queue::{
    Counters, JobId, JobStats, LogicalTime, Queue, SessionId, SessionTubes, TubeStats,
};
use beanpole_raft::Scope;

/// What a reply depends on, besides the queue.
pub(crate) struct ReadContext<'a> {
    /// The session of the client.
    pub session: SessionId,
    /// Its tubes, if early ops have changed them since the applied state.
    pub tubes: Option<&'a SessionTubes>,
    /// The logical time of the read.
    pub now: LogicalTime,
    /// The local counters of this member.
    pub local: &'a LocalCounters,
    /// Facts about this member.
    pub facts: &'a MemberFacts,
    /// Whether puts are answered with `DRAINING`.
    pub draining: bool,
    /// The permits for lists of tubes.
    pub lists: &'a Arc<Lists>,
}

impl ReadContext<'_> {
    /// The tube that the client uses.
    pub(crate) fn used(&self, queue: &Queue) -> TubeName {
        self.tubes.map_or_else(|| queue.tube_used(self.session), |tubes| tubes.used.clone())
    }

    /// The tubes that the client watches.
    pub(crate) fn watched(&self, queue: &Queue) -> Vec<TubeName> {
        self.tubes.map_or_else(|| queue.tubes_watched(self.session), |tubes| tubes.watched.clone())
    }

    fn is_mover(&self, queue: &Queue) -> bool {
        matches!(&self.watched(queue)[..], [only] if only.as_str() == MOVER_TUBE)
    }
}

/// What a read can observe of other connections.
pub(crate) fn scope(command: &Command) -> Scope {
    match command {
        Command::Stats | Command::ListTubes => Scope::ALL,
        Command::StatsTube(tube) => Scope::tube(tube),
        _ => Scope::NOTHING,
    }
}

/// Builds the reply to a read, and counts the read. `list-tubes` shows only the tubes that the client `sees`.
pub(crate) fn answer(
    command: &Command,
    queue: &Queue,
    context: &ReadContext<'_>,
    sees: &dyn Fn(&TubeName) -> bool,
) -> Reply {
    context.local.count(command.name());
    match command {
        Command::Peek(id) => found(queue.peek(JobId(*id))),
        Command::PeekReady => found(queue.peek_ready(&context.used(queue))),
        Command::PeekDelayed => found(queue.peek_delayed(&context.used(queue))),
        Command::PeekBuried => found(queue.peek_buried(&context.used(queue))),
        Command::Stats => Reply::Ok(server_stats_for_client(queue, context)),
        Command::StatsJob(id) => queue
            .job_stats(JobId(*id), context.now)
            .map_or(Reply::NotFound, |stats| Reply::Ok(job_stats(&stats, context))),
        Command::StatsTube(tube) => {
            stats_for_client(tube, queue, context).map_or(Reply::NotFound, Reply::Ok)
        }
        Command::ListTubes => Reply::Ok(list(queue.tube_names().filter(|tube| sees(tube)))),
        Command::ListTubeUsed => Reply::Using(context.used(queue)),
        Command::ListTubesWatched => Reply::Ok(list(context.watched(queue).iter())),
        other => unreachable!("`{}` is no read", other.name()),
    }
}

/// A mover also gets the cluster id, so that its idempotency keys are the same at every member, and after a restart.
fn server_stats_for_client(queue: &Queue, context: &ReadContext<'_>) -> Bytes {
    let stats = stats(queue, context);
    match context.facts.cluster.filter(|_| context.is_mover(queue)) {
        Some(id) => [&stats[..], format!("cluster: {id:032x}\n").as_bytes()].concat().into(),
        None => stats,
    }
}

/// A mover visits each tube of a pool, so it gets the pool's name instead of its sums.
fn stats_for_client(tube: &TubeName, queue: &Queue, context: &ReadContext<'_>) -> Option<Bytes> {
    let Some(line) = line_for_mover(tube, queue, context).filter(|_| context.is_mover(queue))
    else {
        return Some(tube_stats(&queue.tube_stats(tube, context.now)?, context));
    };
    let own = tube_stats(&queue.own_tube_stats(tube, context.now)?, context);
    Some([&own[..], line.as_bytes()].concat().into())
}

/// The marker tube identifies the queue, because `stats` needs a permission that a mover may lack at its target. It also
/// tells of staged jobs, which a transfer by puts could bring a second time.
fn line_for_mover(tube: &TubeName, queue: &Queue, context: &ReadContext<'_>) -> Option<String> {
    if tube.as_str() != MOVER_TUBE {
        return queue.pool_of_name(tube).map(|pool| format!("pool: {pool}\n"));
    }
    let moves = queue.transfers(context.now).into_iter().filter(|it| !it.is_import());
    let staged = match moves.max_by_key(|it| it.idle) {
        Some(idlest) if idlest.is_interrupted() => "staged-move: interrupted\n",
        Some(_) => "staged-move: running\n",
        None => "",
    };
    Some(match context.facts.cluster {
        Some(id) => format!("{staged}queue: {id:032x}\n"),
        None => format!("{staged}queue: {}\n", context.facts.id),
    })
}

/// The length of the list that answers `command`, bytes; 0 if no list does.
pub(crate) fn list_bytes(command: &Command, queue: &Queue, session: SessionId) -> u64 {
    match command {
        Command::ListTubes => bytes_of_list(queue.tube_names()),
        Command::ListTubesWatched => bytes_of_list(queue.tubes_watched(session).iter()),
        _ => 0,
    }
}

/// `NOT_FOUND` for a job with an unreadable body would say that it is finished.
fn found(job: Option<(JobId, Option<Bytes>)>) -> Reply {
    match job {
        Some((id, Some(body))) => Reply::Found { id: id.0, body },
        Some((_, None)) => Reply::InternalError,
        None => Reply::NotFound,
    }
}

/// The beginning of each YAML text.
const HEAD: &str = "---\n";

/// The commands that `stats` counts, in its order.
pub(crate) const COUNTED: [CommandName; 22] = [
    CommandName::Put,
    CommandName::Peek,
    CommandName::PeekReady,
    CommandName::PeekDelayed,
    CommandName::PeekBuried,
    CommandName::Reserve,
    CommandName::ReserveWithTimeout,
    CommandName::Delete,
    CommandName::Release,
    CommandName::Use,
    CommandName::Watch,
    CommandName::Ignore,
    CommandName::Bury,
    CommandName::Kick,
    CommandName::Touch,
    CommandName::Stats,
    CommandName::StatsJob,
    CommandName::StatsTube,
    CommandName::ListTubes,
    CommandName::ListTubeUsed,
    CommandName::ListTubesWatched,
    CommandName::PauseTube,
];

/// A YAML mapping that is being written.
struct Yaml(String);

impl Yaml {
    fn new() -> Self {
        Self(HEAD.to_owned())
    }

    fn line(&mut self, key: &str, value: impl Display) -> &mut Self {
        writeln!(self.0, "{key}: {value}").expect("writing to a string does not fail");
        self
    }

    fn quoted(&mut self, key: &str, value: impl Display) -> &mut Self {
        self.line(key, format_args!("\"{value}\""))
    }

    fn name(&mut self, key: &str, value: impl Display, facts: &MemberFacts) -> &mut Self {
        match facts.settings.quotes_names {
            false => self.line(key, value),
            true => self.quoted(key, value),
        }
    }

    fn finish(self) -> Bytes {
        self.0.into()
    }
}

fn list<'a>(tubes: impl Iterator<Item = &'a TubeName> + Clone) -> Bytes {
    let length = usize::try_from(bytes_of_list(tubes.clone())).unwrap_or_default();
    let mut yaml = Yaml(String::with_capacity(length));
    yaml.0.push_str(HEAD);
    for tube in tubes {
        yaml.0.push_str("- ");
        yaml.0.push_str(tube.as_str());
        yaml.0.push('\n');
    }
    yaml.finish()
}

fn bytes_of_list<'a>(tubes: impl Iterator<Item = &'a TubeName>) -> u64 {
    let lines: usize = tubes.map(|tube| "- \n".len() + tube.as_str().len()).sum();
    (HEAD.len() + lines) as u64
}

/// The YAML of `stats`.
pub(crate) fn stats(queue: &Queue, context: &ReadContext<'_>) -> Bytes {
    let mut yaml = Yaml::new();
    let state = context.local.since_start(queue.counters());
    job_and_command_lines(&mut yaml, &state, context.local);
    connection_lines(&mut yaml, &state, context);
    member_lines(&mut yaml, context);
    yaml.finish()
}

fn job_and_command_lines(yaml: &mut Yaml, state: &Counters, local: &LocalCounters) {
    yaml.line("current-jobs-urgent", state.current_jobs_urgent)
        .line("current-jobs-ready", state.current_jobs_ready)
        .line("current-jobs-reserved", state.current_jobs_reserved)
        .line("current-jobs-delayed", state.current_jobs_delayed)
        .line("current-jobs-buried", state.current_jobs_buried);
    for name in COUNTED {
        let count = state.commands[name as usize] + local.counted(name);
        yaml.line(&format!("cmd-{name}"), count);
    }
    yaml.line("job-timeouts", state.job_timeouts).line("total-jobs", state.total_jobs);
}

fn connection_lines(yaml: &mut Yaml, state: &Counters, context: &ReadContext<'_>) {
    let unopened = context.local.unopened.load(Ordering::Relaxed);
    let never_opened = context.local.never_opened.load(Ordering::Relaxed);
    let refused_producers = context.local.refused_producers.load(Ordering::Relaxed);
    yaml.line("max-job-size", context.facts.settings.job_size_max)
        .line("current-tubes", state.current_tubes)
        .line("current-connections", state.current_connections + unopened)
        .line("current-producers", state.current_producers + refused_producers)
        .line("current-workers", state.current_workers)
        .line("current-waiting", state.current_waiting)
        .line("total-connections", state.total_connections + unopened + never_opened);
}

fn member_lines(yaml: &mut Yaml, context: &ReadContext<'_>) {
    let facts = context.facts;
    let log = facts.storage.log_figures();
    let (user_time, system_time) = facts.processor_times();
    yaml.line("pid", facts.host.pid)
        .quoted("version", VERSION)
        .line("rusage-utime", user_time)
        .line("rusage-stime", system_time)
        .line("uptime", facts.uptime().as_secs())
        .line("binlog-oldest-index", log.oldest_segment)
        .line("binlog-current-index", log.current_segment)
        .line("binlog-records-migrated", 0)
        .line("binlog-records-written", log.records_written)
        .line("binlog-max-size", facts.settings.binlog_size_max())
        .line("draining", context.draining)
        .line("id", &facts.id)
        .name("hostname", &facts.host.name, facts)
        .name("os", &facts.host.os, facts)
        .name("platform", &facts.host.platform, facts);
}

/// The YAML of `stats-job`.
pub(crate) fn job_stats(stats: &JobStats, context: &ReadContext<'_>) -> Bytes {
    let mut yaml = Yaml::new();
    yaml.line("id", stats.id.0)
        .name("tube", &stats.tube, context.facts)
        .line("state", stats.state.as_str())
        .line("pri", stats.pri)
        .line("age", stats.age)
        .line("delay", stats.delay)
        .line("ttr", stats.ttr)
        .line("time-left", stats.time_left)
        .line("file", context.facts.storage.log_figures().current_segment)
        .line("reserves", stats.reserves)
        .line("timeouts", stats.timeouts)
        .line("releases", stats.releases)
        .line("buries", stats.buries)
        .line("kicks", stats.kicks);
    yaml.finish()
}

/// The YAML of `stats-tube`.
pub(crate) fn tube_stats(stats: &TubeStats, context: &ReadContext<'_>) -> Bytes {
    let unopened = context.local.unopened_on(&stats.name);
    let mut yaml = Yaml::new();
    yaml.name("name", &stats.name, context.facts)
        .line("current-jobs-urgent", stats.current_jobs_urgent)
        .line("current-jobs-ready", stats.current_jobs_ready)
        .line("current-jobs-reserved", stats.current_jobs_reserved)
        .line("current-jobs-delayed", stats.current_jobs_delayed)
        .line("current-jobs-buried", stats.current_jobs_buried)
        .line("total-jobs", stats.total_jobs)
        .line("current-using", stats.current_using + unopened)
        .line("current-watching", stats.current_watching + unopened)
        .line("current-waiting", stats.current_waiting)
        .line("cmd-delete", stats.cmd_delete)
        .line("cmd-pause-tube", stats.cmd_pause_tube)
        .line("pause", stats.pause)
        .line("pause-time-left", stats.pause_time_left);
    yaml.finish()
}
