//! The snapshot of this member's metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::rate_limited;
use crate::context::{COUNTED, ServerContext};
use crate::operator::Operator;
use crate::operator::jobs::backlog;
use beanpole_datadir::Damage;
use beanpole_metrics::{Family, attention_families};
use beanpole_protocol::admin::{Contact, LimitStatus};
use beanpole_queue::Counters;
use beanpole_raft::{FailureFigures, MemberFigures};
use beanpole_system::endpoint::failed_lookups;
use beanpole_system::memory::Memory;

/// The time between two snapshots.
const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// Posts the phase and the metrics of this member every second, and whenever `changed` is notified.
pub(crate) async fn keep_posted(operator: Arc<Operator>, changed: Arc<Notify>) {
    let Operator { server, member, board, .. } = &*operator;
    let is_rate_limited = AtomicBool::new(false);
    let posting = async {
        loop {
            let mut figures = member.figures();
            let mut families = of_server(server, &figures.counters);
            families.extend(member.read(backlog::families));
            families.push(Family::gauge(
                "backlog_rate_limited",
                "1 if rate rules hold back all ready jobs of the backlog.",
                is_rate_limited.load(Ordering::Relaxed),
            ));
            families.push(Family::gauge(
                "jobs_overdue",
                "Jobs that overrun rules keep reserved beyond their TTR.",
                member.read(|queue, _| queue.overdue_jobs()),
            ));
            families.extend(of_member(server, &figures));
            families.extend(member.damage().into_iter().flat_map(of_damage));
            families.extend(of_limits(&operator.limits()));
            operator.add_problems_and_advice(&mut figures.status);
            families.extend(attention_families(&figures.status));
            board.post(figures.status.phase, families);
            drop(tokio::time::timeout(COPY_INTERVAL, changed.notified()).await);
        }
    };
    tokio::join!(posting, rate_limited::keep_checked(&operator, &is_rate_limited));
}

/// The metrics of the replicated queue, which are the same on all members, and of this member's connections.
fn of_server(server: &ServerContext, queue: &Counters) -> Vec<Family> {
    let local = &server.local;
    let all = local.all_since_start(*queue);
    let jobs = [
        ("ready", all.current_jobs_ready),
        ("reserved", all.current_jobs_reserved),
        ("delayed", all.current_jobs_delayed),
        ("buried", all.current_jobs_buried),
    ];
    let commands =
        COUNTED.map(|name| (name.to_string(), all.commands[name as usize] + local.counted(name)));
    let connections = all.current_connections + local.unopened.load(Ordering::Relaxed);
    let producers = all.current_producers + local.refused_producers.load(Ordering::Relaxed);
    let accepted = local.accepted.load(Ordering::Relaxed);
    vec![
        Family::gauges("jobs", "Jobs, by state.", "state", jobs),
        Family::gauge(
            "jobs_urgent",
            "Ready jobs with a priority below 1024.",
            all.current_jobs_urgent,
        ),
        Family::counter("jobs_created", "Jobs that were put.", all.total_jobs),
        Family::counter("job_timeouts", "Reservations whose TTR expired.", all.job_timeouts),
        Family::gauge("job_size_max_bytes", "Maximum job size.", u64::from(server.job_size_max())),
        Family::counters("commands", "Commands, by name.", "command", commands),
        Family::gauge("tubes", "Tubes.", all.current_tubes),
        Family::gauge("connections", "Open client connections.", connections),
        Family::gauge("connections_producers", "Connections that have put a job.", producers),
        Family::gauge(
            "connections_workers",
            "Connections that have issued a reserve.",
            all.current_workers,
        ),
        Family::gauge(
            "connections_waiting",
            "Connections that wait for a job.",
            all.current_waiting,
        ),
        Family::counter("connections_accepted", "Connections accepted by this member.", accepted),
        Family::histograms(
            "command_seconds",
            "Command latency at this member, from request to reply.",
            "command",
            local.command_times().map(|(name, times)| (name.to_string(), times)),
        ),
        Family::gauge(
            "keeps_up",
            "0 if commands are blocked on the disk or on replication.",
            server.lease.keeps_up(),
        ),
        Family::gauge("draining", "1 if this member refuses all puts.", server.is_draining()),
        Family::counters(
            "commands_forbidden",
            "Commands refused for lack of permission, by client name.",
            "name",
            server.authenticator.as_ref().map(|it| it.names.refused()).unwrap_or_default(),
        ),
    ]
}

/// The metrics of this member: its role in the cluster, disk and memory.
fn of_member(server: &ServerContext, figures: &MemberFigures) -> Vec<Family> {
    let MemberFigures { status, leader_changes, jobs_waited, jobs_held, .. } = figures;
    let leads = status.leader == Some(status.this_member);
    let others = || status.members.iter().filter(|member| member.id != status.this_member);
    let lag = others().filter_map(|member| Some((member.id.to_string(), member.lag_entries?)));
    let in_step = others().filter_map(|member| Some((member.id.to_string(), member.is_in_step?)));
    let heard = others()
        .filter(|member| member.contact != Contact::Unknown)
        .map(|member| (member.id.to_string(), member.contact == Contact::Heard));
    let mut families = vec![
        Family::gauge("leader", "1 if this member is the leader.", leads),
        Family::counter("leader_changes", "Leader changes seen by this member.", *leader_changes),
        Family::gauge("raft_term", "Current Raft term.", status.term),
        Family::gauges(
            "member_lag_entries",
            "Replication lag of a member, in log entries.",
            "member",
            lag,
        ),
        Family::gauges("member_in_step", "1 if a member is caught up.", "member", in_step),
        Family::gauges("member_heard", "1 if a member is reachable.", "member", heard),
        Family::counters(
            "peer_failures",
            "Failures to reach another member, by cause.",
            "cause",
            figures.peer_failures.clone(),
        ),
        Family::counter("dns_lookup_failures", "Failed lookups of member names.", failed_lookups()),
        Family::histogram(
            "job_wait_seconds",
            "Time that jobs wait, from ready to reserved.",
            jobs_waited.clone(),
        ),
        Family::histogram(
            "job_run_seconds",
            "Time that jobs run, from reserved to deleted.",
            jobs_held.clone(),
        ),
    ];
    families.extend(of_failures(&figures.job_failures));
    families.extend(of_refusals(server));
    families.extend(of_memory(&server.memory));
    families.extend(of_disk(server));
    families
}

fn of_failures(all: &[FailureFigures]) -> [Family; 2] {
    let each = |of: fn(&FailureFigures) -> u64| {
        all.iter().map(move |it| (it.cause.reason().name().replace('-', "_"), of(it)))
    };
    [
        Family::counters(
            "job_failures",
            "Failures that tube rules have counted, by reason.",
            "reason",
            each(|it| it.failures),
        ),
        Family::counters(
            "jobs_failed",
            "Jobs that a tube rule has buried or moved, by reason.",
            "reason",
            each(|it| it.given_up),
        ),
    ]
}

fn of_refusals(server: &ServerContext) -> [Family; 2] {
    let (admission, others) = (server.admission.refused(), &server.local.refusals);
    let puts = admission.into_iter().chain(others.puts());
    let all = admission.into_iter().chain(others.totals());
    [
        Family::counters("puts_refused", "Refused puts, by reason.", "reason", puts),
        Family::counters("refusals", "Refused commands and connections, by reason.", "reason", all),
    ]
}

fn of_memory(memory: &Memory) -> [Family; 4] {
    let shares = memory.figures();
    let used = shares.iter().map(|share| (share.name, share.used));
    let limits = shares.iter().map(|share| (share.name, share.limit));
    [
        Family::gauge("memory_budget_bytes", "The memory budget.", memory.budget),
        Family::gauges("memory_bytes", "Memory used, by share of the budget.", "share", used),
        Family::gauges("memory_limit_bytes", "The size of each share.", "share", limits),
        Family::gauge(
            "memory_shortage_bytes",
            "The part of the share for hot jobs that is needed but not available.",
            memory.scarcity.shortage(),
        ),
    ]
}

fn of_limits(all: &[(&'static str, LimitStatus)]) -> [Family; 2] {
    let each =
        |of: fn(&LimitStatus) -> u64| all.iter().map(move |(name, limit)| (*name, of(limit)));
    [
        Family::gauges("limit", "The limits of the queue.", "name", each(|it| it.limit)),
        Family::gauges("limit_used", "How much of each limit is used.", "name", each(|it| it.used)),
    ]
}

/// Empty without a data directory.
fn of_disk(server: &ServerContext) -> Vec<Family> {
    let storage = &server.facts.storage;
    let Some(sync_times) = storage.sync_times() else { return Vec::new() };
    let (free, kept) = storage.free_and_kept_bytes();
    let log = storage.log_figures();
    let segments = log.current_segment + 1 - log.oldest_segment;
    let backed_up = Duration::from_millis(server.local.backed_up_at_ms.load(Ordering::Relaxed));
    let help = "Completion time of the last backup, as a Unix timestamp.";
    let backup = Family::gauge("last_backup_time_seconds", help, backed_up);
    let mut families = vec![
        Family::gauge("disk_free_bytes", "Free disk space.", free),
        Family::gauge(
            "disk_kept_bytes",
            "Free disk space below which puts are soon refused.",
            kept,
        ),
        Family::gauge("log_segments", "Files of the write-ahead log.", segments),
        Family::counter("log_records_written", "Records written to the log.", log.records_written),
        Family::histogram("log_sync_seconds", "Fsync latency of the write-ahead log.", sync_times),
    ];
    // Omitted if no backup was made here, so that it does not raise an alert about an old one.
    families.extend((!backed_up.is_zero()).then_some(backup));
    families
}

fn of_damage(damage: &Damage) -> [Family; 2] {
    let (files, incidents) = (damage.damaged().len() as u64, damage.incidents() as u64);
    [
        Family::gauge(
            "damaged_files",
            "Checkpoints and run files that are known to be damaged.",
            files,
        ),
        Family::gauge(
            "damage_incidents",
            "How often damage has appeared within the last week.",
            incidents,
        ),
    ]
}
