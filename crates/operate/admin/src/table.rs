//! The answers of members as text.

use std::fmt::Write as _;

use jiff::Timestamp;
use serde::Serialize;

use crate::attention::relevant;
use crate::text::{escaped, is_safe};
use beanpole_protocol::admin::{
    CheckpointStatus, ClusterStatus, HistoryStatus, HoldsBack, LimitStatus, LimitsMemory,
    LimitsStatus, MemberStatus, MemoryStatus, Problem, Reply, ShareStatus, StartStatus,
};
use beanpole_system::memory::tables_advice;
use beanpole_system::shell::with_connection;

/// Stands for a missing value.
const UNKNOWN: &str = "-";

const HEADINGS: [&str; 8] =
    ["ID", "ROLE", "CONTACT", "ADDRESS", "CLIENTS", "MATCHED", "LAG", "VERSION"];

/// An answer as text, without a newline at its end. Control characters are escaped, because some of the text
/// comes from other members.
pub fn shown(reply: &Reply) -> String {
    let text = escaped(&with_connection(&raw_text(reply)), |char| char == '\n' || is_safe(char));
    let Reply::Status(status) = reply else { return text };
    // Advice is less urgent, so it comes after the problems.
    text + &problems(status.problems.as_deref().unwrap_or_default()) + &advice(&status.advisories)
}

/// The lines that follow a status, each after a newline.
pub fn problems(problems: &[Problem]) -> String {
    let lines = |Problem { text, fix, .. }: &Problem| {
        format!(
            "\nPROBLEM: {}\n    fix: {}",
            escaped(text, is_safe),
            escaped(&with_connection(fix), is_safe)
        )
    };
    relevant(problems).map(lines).collect()
}

/// The lines that follow those of the problems.
pub fn advice(advisories: &[Problem]) -> String {
    let lines = |Problem { kind, text, fix }: &Problem| {
        let [kind, text, fix] = [kind, text, fix].map(|it| escaped(&with_connection(it), is_safe));
        format!("\nADVICE ({kind}): {text}\n    fix: {fix}")
    };
    advisories.iter().map(lines).collect()
}

fn raw_text(reply: &Reply) -> String {
    match reply {
        Reply::Done { text } => text.clone(),
        Reply::Status(status) => status_text(status),
        Reply::Check { can_stop: true, reason } => format!("can be stopped: {reason}"),
        Reply::Check { can_stop: false, reason } => format!("cannot be stopped: {reason}"),
        Reply::Limits(limits) => limits_text(limits),
        Reply::Memory(memory) => memory_text(memory),
        Reply::History(history) => history_text(history),
        Reply::Waits { tubes } => {
            tubes.iter().map(|(tube, wait)| format!("{tube}: {wait} s\n")).collect()
        }
        Reply::Checkpoint(checkpoint) => {
            format!("newest checkpoint: entry {}", or_unknown(checkpoint.newest))
        }
        Reply::Refused { reason, .. } => format!("refused: {reason}"),
        // `beanpole tube` shows those.
        other => format!("{other:?}"),
    }
}

fn status_text(status: &ClusterStatus) -> String {
    if let Some(advice) = &status.advice {
        return format!("{}: {advice}", status.phase);
    }
    let ClusterStatus { cluster, this_member, term, phase, .. } = status;
    let leader = match status.leader {
        Some(leader) => format!("leader {leader},"),
        None => format!("no leader known to member {this_member};"),
    };
    let jobs = or_unknown(status.jobs);
    // The level is in the log too, so it is not known while the jobs are not.
    let level =
        status.jobs.and(status.level).map_or_else(String::new, |level| format!(", level {level}"));
    let mut text = format!(
        "cluster {cluster}, member {this_member}: {phase}\n{leader} term {term}, jobs {jobs}{level}\n"
    );
    let rows = status.members.iter().map(|member| cells(member, *this_member));
    text.push_str(&headed(HEADINGS, rows));
    text.push_str(&outlook_text(status));
    text.extend(status.transfers.iter().map(|transfer| format!("\n{transfer}")));
    text
}

/// Says when the level rises, or which members prevent it.
fn outlook_text(status: &ClusterStatus) -> String {
    let next = status.level.unwrap_or_default() + 1;
    if let Some(seconds) = status.level_rises_in_seconds {
        let left = if seconds > 2 * 3600 {
            format!("{} h", seconds.div_ceil(3600))
        } else {
            format!("{} min", seconds.div_ceil(60))
        };
        let who = if status.members.len() > 1 { "each member" } else { "this server" };
        return format!(
            "\nlevel {next} is activated in {left}: until then {who} can be downgraded"
        );
    }
    let holds_back = |HoldsBack { member, version }: &HoldsBack| match version {
        Some(version) => format!("member {member} (runs {version})"),
        None => format!("member {member} (unreachable)"),
    };
    let members: Vec<_> = status.level_held_back_by.iter().map(holds_back).collect();
    match members.join(", ") {
        nobody if nobody.is_empty() => String::new(),
        // Some directories may be marked already. The advice `upgrade` says whether a downgrade is possible.
        members => format!("\nlevel {next} waits for {members}"),
    }
}

fn limits_text(limits: &LimitsStatus) -> String {
    let LimitsStatus { tubes, watches, held, sessions, memory } = limits;
    let row = |(name, LimitStatus { limit, used }): (&str, &LimitStatus)| {
        [name.to_owned(), limit.to_string(), used.to_string()]
    };
    let limits = [("tubes", tubes), ("watches", watches), ("held", held), ("sessions", sessions)];
    headed(["NAME", "LIMIT", "USED"], limits.map(row)) + &misfit_text(memory)
}

/// A warning when the limits allow more than the member has memory for.
fn misfit_text(LimitsMemory { bytes_max, room, enough }: &LimitsMemory) -> String {
    if bytes_max <= room {
        return String::new();
    }
    let advice = tables_advice(*bytes_max, *room, *enough);
    let (bytes_max, room) = (mebibytes(*bytes_max), mebibytes(*room));
    format!(
        "\nWARNING: these limits allow {bytes_max} MiB, but this member's memory budget provides \
         only {room} MiB:\n{advice}"
    )
}

/// A row for each share of the budget, for their sum, and for the process, which also uses memory that is not
/// counted.
fn memory_text(memory: &MemoryStatus) -> String {
    let MemoryStatus { budget, resident, shares } = memory;
    let row = |name: &str, limit, used| [name.to_owned(), mebibytes(limit), mebibytes(used)];
    let sum = |of: fn(&ShareStatus) -> u64| shares.iter().map(of).sum();
    let sums = [
        row("total tracked", sum(|share| share.limit), sum(|share| share.used)),
        row("the process", *budget, *resident),
    ];
    let shares = shares.iter().map(|share| row(&share.name, share.limit, share.used));
    headed(["SHARE", "LIMIT (MiB)", "USED (MiB)"], shares.chain(sums))
}

/// A table of starts, and one of checkpoints. Only the last start can be still running.
fn history_text(HistoryStatus { starts, checkpoints }: &HistoryStatus) -> String {
    let last = starts.last().map(|start| start.incarnation);
    let start = |start: &StartStatus| {
        let ended = match start.stopped_at_ms {
            Some(at) => format!("stopped {}", utc(at)),
            None if Some(start.incarnation) == last => "running".to_owned(),
            None => "killed or crashed".to_owned(),
        };
        let torn = start.torn_bytes.to_string();
        [start.incarnation.to_string(), utc(start.at_ms), or_unknown(start.checkpoint), torn, ended]
    };
    let headings = ["START", "AT (UTC)", "FROM CHECKPOINT", "TORN BYTES", "END"];
    let starts = headed(headings, starts.iter().map(start));
    let checkpoint = |made: &CheckpointStatus| {
        let seconds = made.millis.map(|millis| format!("{:.1}", millis as f64 / 1000.0));
        let (index, jobs) = (made.index.to_string(), made.jobs.to_string());
        [index, utc(made.at_ms), jobs, mebibytes(made.bytes), or_unknown(seconds)]
    };
    let headings = ["CHECKPOINT", "AT (UTC)", "JOBS", "MIB", "SECONDS"];
    format!("{starts}\n\n{}", headed(headings, checkpoints.iter().map(checkpoint)))
}

/// A time as text. `millis` are milliseconds since 1970.
pub fn utc(millis: u64) -> String {
    let time = i64::try_from(millis).ok().and_then(|it| Timestamp::from_millisecond(it).ok());
    time.map_or_else(|| UNKNOWN.to_owned(), |time| time.strftime("%F %T").to_string())
}

/// A time by its largest unit. `seconds` is how long it is.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

/// A number of bytes in the unit that suits it, rounded down to a tenth.
pub fn size(bytes: u64) -> String {
    let (shift, unit) = match bytes {
        0..1024 => (0, "B"),
        1024..0x10_0000 => (10, "KiB"),
        0x10_0000..0x4000_0000 => (20, "MiB"),
        _ => (30, "GiB"),
    };
    let tenths = (u128::from(bytes) * 10) >> shift;
    match tenths % 10 {
        0 => format!("{} {unit}", tenths / 10),
        rest => format!("{}.{rest} {unit}", tenths / 10),
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / f64::from(1 << 20))
}

fn cells(member: &MemberStatus, this_member: u64) -> [String; 8] {
    let mark = if member.id == this_member { "*" } else { "" };
    [
        format!("{}{mark}", member.id),
        word(&member.role),
        word(&member.contact),
        filled(Some(&member.address)),
        filled(member.client_address.as_ref()),
        or_unknown(member.matched),
        or_unknown(member.lag_entries),
        filled(member.version.as_ref()),
    ]
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}

/// A cell is never empty, because scripts count columns.
fn filled(text: Option<&String>) -> String {
    // A newline would look like another member, so it is escaped, too.
    or_unknown(text.filter(|text| !text.is_empty()).map(|text| escaped(text, is_safe)))
}

/// The same word as in JSON.
pub fn word(value: &impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().unwrap_or(UNKNOWN).to_owned()
}

/// [`aligned`] rows below their headings.
pub fn headed<const COLUMNS: usize>(
    headings: [&str; COLUMNS],
    rows: impl IntoIterator<Item = [String; COLUMNS]>,
) -> String {
    aligned(&Vec::from_iter(std::iter::once(headings.map(str::to_owned)).chain(rows)))
}

/// Columns as wide as their widest cell, two spaces apart.
pub fn aligned<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or_default();
    let widths: [usize; COLUMNS] = std::array::from_fn(width);
    let mut lines = Vec::with_capacity(rows.len());
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            // Writing to a string cannot fail.
            let _ = write!(line, "{cell:<width$}  ");
        }
        lines.push(line.trim_end().to_owned());
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_protocol::admin::{Contact, Role};

    #[test]
    fn a_status_is_a_table_that_marks_the_member_that_answers() {
        let member = |id, role, contact| MemberStatus {
            id,
            address: format!("10.0.0.{id}:11400"),
            client_address: (id == 1).then(|| "one.example:11300".to_owned()),
            role,
            contact,
            matched: Some(id * 1000),
            lag_entries: None,
            is_in_step: None,
            problem: None,
            version: Some("0.1.0".to_owned()),
        };
        let status = ClusterStatus {
            transfers: Vec::new(),
            advice: None,
            cluster: "0f".repeat(16),
            this_member: 2,
            leader: Some(1),
            term: 7,
            phase: "serving".to_owned(),
            jobs: Some(12),
            applied: None,
            level: Some(1),
            level_held_back_by: vec![
                HoldsBack { member: 2, version: Some("0.1.0".to_owned()) },
                HoldsBack { member: 3, version: None },
            ],
            level_rises_in_seconds: None,
            setup: None,
            advisories: Vec::new(),
            problems: None,
            members: vec![
                member(1, Role::Leader, Contact::Heard),
                member(2, Role::Learner, Contact::Here),
            ],
            voters: Vec::new(),
            is_joint: false,
        };
        let expected = "\
cluster 0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f, member 2: serving
leader 1, term 7, jobs 12, level 1
ID  ROLE     CONTACT  ADDRESS         CLIENTS            MATCHED  LAG  VERSION
1   leader   heard    10.0.0.1:11400  one.example:11300  1000     -    0.1.0
2*  learner  here     10.0.0.2:11400  -                  2000     -    0.1.0
level 2 waits for member 2 (runs 0.1.0), member 3 (unreachable)";
        assert_eq!(shown(&Reply::Status(status)), expected);
    }

    #[test]
    fn server_without_others_says_for_how_long_it_can_go_back() {
        let status = ClusterStatus {
            level: Some(1),
            level_rises_in_seconds: Some(3541),
            ..ClusterStatus::default()
        };
        let text = shown(&Reply::Status(status));
        let last = text.lines().last();
        let expected = "level 2 is activated in 60 min: until then this server can be downgraded";
        assert_eq!(last, Some(expected), "{text}");
    }

    #[test]
    fn a_status_without_a_leader_says_so() {
        let status = ClusterStatus {
            cluster: "0f".repeat(16),
            this_member: 2,
            leader: None,
            term: 7,
            phase: "no-majority".to_owned(),
            jobs: Some(12),
            ..ClusterStatus::default()
        };
        let text = shown(&Reply::Status(status));
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[1], "no leader known to member 2; term 7, jobs 12", "{text}");
    }

    /// A leader of which only the addresses are known.
    fn member_at(address: &str, client_address: &str) -> MemberStatus {
        MemberStatus {
            id: 1,
            address: address.to_owned(),
            client_address: Some(client_address.to_owned()),
            role: Role::Leader,
            contact: Contact::Here,
            matched: None,
            lag_entries: None,
            is_in_step: None,
            problem: None,
            version: None,
        }
    }

    #[test]
    fn a_member_without_addresses_has_all_its_columns() {
        let member = member_at("", "");
        let expected = ["1*", "leader", "here", "-", "-", "-", "-", "-"];
        assert_eq!(cells(&member, 1), expected);
    }

    #[test]
    fn control_characters_from_a_member_are_escaped() {
        let member = member_at("a\u{9b}2J:1", "\u{1b}[2Ja\n9* leader:1");
        let status = ClusterStatus { members: vec![member], ..Default::default() };
        let status = shown(&Reply::Status(status));
        assert!(!status.contains(['\u{1b}', '\u{9b}']), "{status:?}");
        assert!(status.contains("\\u{1b}[2Ja\\n9* leader:1"), "{status}");
        assert_eq!(shown(&Reply::Done { text: "a\n\u{1b}b".to_owned() }), "a\n\\u{1b}b");
    }

    #[test]
    fn memory_is_shown_by_share_with_the_sum_and_the_process() {
        let share = |name: &str, limit, used| ShareStatus { name: name.to_owned(), limit, used };
        let memory = MemoryStatus {
            budget: 192 << 20,
            resident: 100 << 20,
            shares: vec![share("hot jobs", 50 << 20, 25 << 20), share("log", 10 << 20, 1 << 19)],
        };
        let expected = "SHARE          LIMIT (MiB)  USED (MiB)\n\
                        hot jobs       50.0         25.0\n\
                        log            10.0         0.5\n\
                        total tracked  60.0         25.5\n\
                        the process    192.0        100.0";
        assert_eq!(shown(&Reply::Memory(memory)), expected);
    }

    #[test]
    fn a_history_says_how_each_run_ended() {
        let start = |incarnation, stopped_at_ms| StartStatus {
            incarnation,
            at_ms: 1_790_000_000_000 + incarnation * 60_000,
            checkpoint: (incarnation > 1).then_some(900),
            torn_bytes: 0,
            stopped_at_ms,
        };
        let starts = vec![start(1, Some(1_790_000_070_000)), start(2, None), start(4, None)];
        let checkpoint = |index, millis| CheckpointStatus {
            index,
            at_ms: 1_790_000_000_000,
            jobs: 12,
            bytes: 3 << 20,
            millis,
        };
        let checkpoints = vec![checkpoint(900, Some(1_250)), checkpoint(2000, None)];
        let expected = "\
START  AT (UTC)             FROM CHECKPOINT  TORN BYTES  END
1      2026-09-21 14:14:20  -                0           stopped 2026-09-21 14:14:30
2      2026-09-21 14:15:20  900              0           killed or crashed
4      2026-09-21 14:17:20  900              0           running

CHECKPOINT  AT (UTC)             JOBS  MIB  SECONDS
900         2026-09-21 14:13:20  12    3.0  1.2
2000        2026-09-21 14:13:20  12    3.0  -";
        assert_eq!(shown(&Reply::History(HistoryStatus { starts, checkpoints })), expected);
    }

    #[test]
    fn limits_are_shown_beside_what_is_used() {
        let status = |limit, used| LimitStatus { limit, used };
        let limits = LimitsStatus {
            tubes: status(100_000, 3),
            watches: status(0, 0),
            held: status(5, 7),
            sessions: status(100_000, 12),
            memory: LimitsMemory { bytes_max: 50 << 20, room: 50 << 20, enough: 90 << 20 },
        };
        let expected = "\
NAME      LIMIT   USED
tubes     100000  3
watches   0       0
held      5       7
sessions  100000  12";
        assert_eq!(shown(&Reply::Limits(limits)), expected);
        let memory = LimitsMemory { bytes_max: 100 << 20, room: 50 << 20, enough: (189 << 20) + 1 };
        let misfit = shown(&Reply::Limits(LimitsStatus { memory, ..limits }));
        assert!(misfit.starts_with(expected), "{misfit}");
        let warning = "\nWARNING: these limits allow 100.0 MiB, but this member's memory budget \
                       provides only 50.0 MiB:\n--memory 190M would be enough, or 50 percent of each limit";
        assert!(misfit.ends_with(warning), "{misfit}");
        let memory = LimitsMemory { bytes_max: 1 << 50, room: 50 << 20, enough: 1 << 51 };
        let misfit = shown(&Reply::Limits(LimitsStatus { memory, ..limits }));
        assert!(misfit.ends_with("lower the largest of them"), "{misfit}");
    }

    #[test]
    fn a_process_that_waits_says_what_it_waits_for() {
        let advice = Some("asking the other peers".to_owned());
        let status = ClusterStatus { phase: "waiting".to_owned(), advice, ..Default::default() };
        assert_eq!(shown(&Reply::Status(status)), "waiting: asking the other peers");
    }
}
