//! `beanpole cluster status`.

use clap::{Args, ValueEnum};

use crate::commands::answer::{CommandError, Exchange, print};
use crate::commands::exit::say_now;
use beanpole_admin::attention::relevant;
use beanpole_admin::table;
use beanpole_admin::text::{escaped, is_safe};
use beanpole_protocol::admin::{ClusterStatus, PHASE_SERVING, PHASE_STUCK, Reply, Request};

/// Show the members, the leader, replication progress, and problems and advice with their fixes
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// For cron or monit: print a summary first, and exit with 1 if there is no quorum or one of these
    #[arg(long, value_name = "WHAT", ignore_case = true)]
    fail_on: Option<Threshold>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Threshold {
    /// A problem
    Problem,
    /// A problem, or advice that is not dismissed
    Advice,
}

impl Arguments {
    /// Whether its exit status says if all is well.
    pub(super) fn is_check(&self) -> bool {
        self.fail_on.is_some()
    }

    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        let mut status = match exchange.ask(Request::Status).await? {
            Reply::Status(status) => status,
            other => return exchange.show(&other),
        };
        // Scripts take an empty list for a clean result, so only a new test of all links may yield one.
        status.problems.take_if(|known| known.is_empty());
        match exchange.member.ask(&Request::Problems).await {
            Ok(Reply::Problems { problems }) => status.problems = Some(problems),
            Ok(_) => {}
            Err(error) => say_now(&format!("warning: cannot look for problems: {error}")),
        }
        let Some(threshold) = self.fail_on else { return exchange.show(&Reply::Status(status)) };
        // The member has just heard from the others, so its advice may have changed.
        if threshold == Threshold::Advice
            && let Reply::Status(newer) = exchange.ask(Request::Status).await?
        {
            status.advisories = newer.advisories;
        }
        // The problem of a stuck disk says more than a missing quorum.
        let has_quorum = status.phase == PHASE_STUCK
            || status.phase == PHASE_SERVING
                && match exchange.member.ask(&Request::Confirm).await {
                    Ok(Reply::Confirmation { is_current }) => is_current,
                    Ok(refusal) => return exchange.show(&refusal),
                    Err(_) => false,
                };
        let failure = failure(&status, has_quorum, threshold);
        // A reinstalled host that has not joined again is well too, but says nothing about its cluster.
        let well = match status.members.len() {
            1 => "OK: this single server is serving, and has no problem",
            _ => "OK: the cluster is serving, and has no problem",
        };
        let summary = escaped(failure.as_deref().unwrap_or(well), is_safe);
        if exchange.is_json && failure.is_some() {
            say_now(&summary);
        }
        let text = |reply: &Reply| format!("beanpole {summary}\n{}", table::shown(reply));
        print(&Reply::Status(status), exchange.is_json, text, exchange.out)?;
        Ok(failure.is_none())
    }
}

/// One line about the worst that is wrong.
fn failure(status: &ClusterStatus, has_quorum: bool, threshold: Threshold) -> Option<String> {
    if !has_quorum {
        return Some(
            "PROBLEM: no quorum answers, or this member is starting or catching up".to_owned(),
        );
    }
    let Some(problems) = &status.problems else {
        return Some("PROBLEM: the members could not be examined".to_owned());
    };
    let advice = status.advisories.iter().filter(|_| threshold == Threshold::Advice);
    let mut all =
        relevant(problems).map(|it| ("PROBLEM", it)).chain(advice.map(|it| ("ADVICE", it)));
    let (label, first) = all.next()?;
    let more = match all.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!("{label} ({}): {}{more}", first.kind, first.text))
}
