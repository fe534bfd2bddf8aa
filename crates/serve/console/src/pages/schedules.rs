//! The schedules with their runs, and a run by hand.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use super::put::put;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::words;
use beanpole_protocol::admin::{JobBody, PatternRules, PutRequest, ScheduleStatus};
use beanpole_protocol::{SCHEDULED_PRIORITY, SCHEDULED_TTR_DEFAULT, parse_seconds};

#[derive(Template)]
#[template(path = "schedules.html")]
struct Page {
    frame: Frame,
    /// Each with its cron expression.
    schedules: Vec<(ScheduleStatus, String)>,
}

pub(crate) async fn show(visit: &Visit) -> Result<Answer, Failure> {
    let member = &visit.console.member;
    let (schedules, rules) = tokio::try_join!(member.schedules(), member.rules())?;
    let with_cron = |status: ScheduleStatus| {
        let cron = rule(&rules, &status.tube, "schedule")?.to_owned();
        Some((status, cron))
    };
    let schedules = schedules.into_iter().filter_map(with_cron).collect();
    Ok(ok(&Page { frame: Frame::new(visit, "Schedules", "/schedules"), schedules }))
}

/// Puts the job of a schedule. The schedule itself is not affected.
pub(crate) async fn run_now(visit: &Visit) -> Result<Answer, Failure> {
    let tube = visit.fields.tube("tube")?;
    let rules = visit.console.member.rules().await?;
    if rule(&rules, &tube, "schedule").is_none() {
        return Err(Failure::Missing(format!("The tube {tube} has no schedule.")));
    }
    let ttr = rule(&rules, &tube, "schedule_ttr").and_then(|ttr| parse_seconds(ttr).ok());
    let body = JobBody(rule(&rules, &tube, "schedule_body").unwrap_or_default().into());
    let (priority, ttr) = (SCHEDULED_PRIORITY, ttr.unwrap_or(SCHEDULED_TTR_DEFAULT));
    put(visit, PutRequest { tube, priority, delay: 0, ttr, body, replaces: None }).await
}

fn rule<'a>(all: &'a [PatternRules], tube: &str, key: &str) -> Option<&'a str> {
    all.iter().find(|rules| rules.pattern == tube)?.values.get(key).map(String::as_str)
}
