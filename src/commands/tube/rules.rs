//! `tube set` and `tube show`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use beanpole_admin::inheritance::{self, SourcedRule};
use beanpole_admin::{RequestError, rule_warnings};
use beanpole_protocol::admin::{PatternRules, Reply, RulesChange, ScheduleStatus};
use beanpole_protocol::{OFF, TubePattern, canonical_rule, rule_name};
use beanpole_system::progress::say;

use super::member::Member;
use super::{pool_notes, table};

/// The end of `set --help`.
const RULES_HELP: &str = "\
Rules:
  max_failures=3              Bury a job at its third failure (TTR expiry or worker disconnect)
  max_deliveries=10           Bury a job when it comes back from its tenth delivery, also by release
  dead_letter=failed          Move failed and expired jobs to this tube instead of burying them
  backoff=10s,1m,10m          Delay a job after each failure; the last value repeats
  retry_delays=10s,1m         Like backoff, but only after a TTR expiry
  jitter=20%                  Lengthen each of those delays by up to this much, at random
  overrun=10m                 Leave a job with its connected worker for this long after its TTR
  expire=7d                   Bury ready jobs older than this
  max_jobs=100000             Refuse puts at this many jobs
  max_reserved=10             Limit the number of reserved jobs
  pool=orders                 Deliver the jobs to whoever watches this tube; the tubes take turns
  weight=5                    The tube's share of its pool (default: 1)
  share=deliveries            On a pool's own name: share its deliveries, not its workers' time
  rate=100/s                  Limit deliveries per second, minute (/m) or hour (/h)
  burst=50                    Deliveries that rate allows at once (default: those of 0.1 s)
  coalesce=true               A put creates no job if one is ready, or due no later
  'schedule=30 3 * * 1'       Put a job on a cron schedule
  schedule_zone=Europe/Berlin Time zone of the schedule (default: UTC)
  schedule_body=TEXT          Body of the scheduled job (default: empty)
  schedule_ttr=10m            TTR of the scheduled job (default: 60s)

Each rule comes from the most specific pattern that sets it, and the value off exempts a tube. But
expire, coalesce and schedules come only from the most specific pattern that matches, which can be a
wildcard. max_reserved and schedule imply overrun=10m.";

/// Set rules of the tubes that match a pattern
#[derive(Debug, Args)]
#[command(after_help = RULES_HELP)]
pub(super) struct Set {
    /// The tubes, including those created later
    #[arg(value_name = "PATTERN", value_parser = TubePattern::new)]
    tubes: TubePattern,

    /// Copy the rules of a less specific pattern, for scripts from before rules were inherited
    #[arg(long, hide = true)]
    inherit: bool,

    /// A rule, as in max_failures=3; off exempts the tubes from it, and an empty value removes it
    #[arg(value_name = "KEY=VALUE", required_unless_present = "inherit", value_parser = read_rule)]
    rules: Vec<(&'static str, String)>,
}

/// Show rules: all, those of a pattern, or those that apply to a tube
#[derive(Debug, Args)]
pub(super) struct Show {
    /// The pattern or the tube
    #[arg(value_name = "PATTERN|TUBE", value_parser = TubePattern::new)]
    pub(super) tubes: Option<TubePattern>,
}

/// Rules, and what follows from them.
#[derive(Serialize)]
pub(super) struct RulesReport {
    #[serde(skip)]
    of: Option<TubePattern>,
    #[serde(flatten)]
    rules: Reply,
    /// Where the rules of a tube or a pattern come from.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sources: Vec<SourcedRule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    schedules: Vec<ScheduleStatus>,
    /// The rules of other patterns that have stopped applying to some tubes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped: Vec<PatternRules>,
}

impl RulesReport {
    pub(super) fn text(&self) -> String {
        let Some(of) = &self.of else { return self.with_schedules(table::text(&self.rules)) };
        let mut text = self.with_schedules(table::rules(of, &self.sources));
        for rules in &self.dropped {
            text += &format!("\n{}", table::dropped(of, rules));
        }
        text
    }

    fn with_schedules(&self, rules: String) -> String {
        self.schedules.iter().fold(rules, |text, it| format!("{text}\n{}", table::next_runs(it)))
    }
}

impl Set {
    pub(super) async fn run(&self, member: &Member) -> Result<RulesReport, RequestError> {
        let (tubes, values) = (&self.tubes, once_each(&self.rules)?);
        let before = member.client.rules().await?;
        let mut change = RulesChange { pattern: tubes.to_string(), values };
        if self.inherit
            && let Some(parent) = inheritance::parent(&before, tubes)
        {
            inheritance::copy(&mut change, parent, &before);
        }
        let dropped = inheritance::dropped(&change, &before);
        let after = member.client.change_rules(change).await?;
        self.warn_of_remaining(&after);
        self.warn_of_declined_overrun(&after);
        self.note_skipped_jobs();
        pool_notes::of_unused_share(&after, tubes);
        let own = after.iter().filter(|it| it.pattern == tubes.as_str());
        own.flat_map(|it| rule_warnings(it, &after))
            .for_each(|it| say(&format!("warning: {it}\n")));
        Ok(RulesReport { dropped, ..report(member, after, Some(tubes)).await })
    }

    /// A framework cleans up only after jobs that reach a worker.
    fn note_skipped_jobs(&self) {
        let skips = |it: &&(&str, String)| {
            ["coalesce", "expire"].contains(&it.0) && !["", "false", OFF].contains(&it.1.as_str())
        };
        for (key, _) in self.rules.iter().filter(skips) {
            say(&format!(
                "note: {key} keeps jobs from reaching a worker. If such a job is batched or unique in Laravel, its batch \
                 never finishes, or its lock stays\n"
            ));
        }
    }

    /// An upgrade may have set `overrun=off`, long before anybody wanted a limit.
    fn warn_of_declined_overrun(&self, all: &[PatternRules]) {
        let sets = |keys: &[&str]| {
            self.rules.iter().any(|it| keys.contains(&it.0) && !["", OFF].contains(&it.1.as_str()))
        };
        let is_chosen = self.rules.iter().any(|it| it.0 == "overrun");
        let rules = inheritance::effective(all, self.tubes.as_str());
        let is_off = rules.iter().any(|it| it.key == "overrun" && it.value == OFF);
        if sets(&["max_reserved", "schedule"]) && is_off && !is_chosen {
            say(
                "warning: overrun is off, so a slow job can run beside itself. To prevent that, set overrun=10m\n",
            );
        }
    }

    /// Whoever removes a rule may not expect that of a less specific pattern to take its place.
    fn warn_of_remaining(&self, all: &[PatternRules]) {
        let tubes = &self.tubes;
        for rule in inheritance::effective(all, tubes.as_str()) {
            if rule.value != OFF && self.rules.contains(&(rule.key, String::new())) {
                let (name, pattern) = (rule_name(rule.key), &rule.pattern);
                say(&format!(
                    "warning: {name} of '{pattern}' applies to {tubes}. To exempt it, set {name}=off\n"
                ));
            }
        }
    }
}

impl Show {
    pub(super) async fn run(&self, member: &Member) -> Result<RulesReport, RequestError> {
        Ok(report(member, member.client.rules().await?, self.tubes.as_ref()).await)
    }
}

fn read_rule(typed: &str) -> Result<(&'static str, String), String> {
    let (key, value) = typed.split_once('=').ok_or("expected KEY=VALUE, such as max_failures=3")?;
    canonical_rule(key, value).map_err(|error| error.to_string())
}

/// Refuses a rule that is given twice.
fn once_each(rules: &[(&'static str, String)]) -> Result<BTreeMap<String, String>, RequestError> {
    let mut values = BTreeMap::new();
    for (key, value) in rules {
        if values.insert((*key).to_owned(), value.clone()).is_some() {
            return Err(RequestError::Refused(format!("{} is given twice", rule_name(key))));
        }
    }
    Ok(values)
}

async fn report(member: &Member, all: Vec<PatternRules>, of: Option<&TubePattern>) -> RulesReport {
    let (rules, sources) = match of {
        Some(of) => {
            pool_notes::of_rules(&all, of);
            let rules = chosen(&all, of);
            let sources = rules.as_ref().map(|_| inheritance::effective(&all, of.as_str()));
            (Vec::from_iter(rules), sources.unwrap_or_default())
        }
        None => (all, Vec::new()),
    };
    let mut schedules = Vec::new();
    if rules.iter().any(|rules| rules.values.contains_key("schedule")) {
        // A change of rules has succeeded even if this fails.
        schedules = member.client.schedules().await.unwrap_or_default();
        schedules.retain(|schedule| rules.iter().any(|rules| rules.pattern == schedule.tube));
    }
    RulesReport {
        of: of.cloned(),
        rules: Reply::Rules { rules },
        sources,
        schedules,
        dropped: Vec::new(),
    }
}

/// The rules in force for a tube, under its most specific pattern, or the own rules of a wildcard.
fn chosen(all: &[PatternRules], of: &TubePattern) -> Option<PatternRules> {
    let Some(tube) = of.name() else {
        return all.iter().find(|it| it.pattern == of.as_str()).cloned();
    };
    let first = all.iter().find(|it| it.matches(tube.as_str()))?;
    Some(PatternRules { values: inheritance::in_force(all, tube.as_str()), ..first.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_the_chart_and_the_manual_have_every_rule() {
        let chart = include_str!("../../../packaging/helm/beanpole/values.schema.json");
        let manual = include_str!("../../../docs/use/tubes.md");
        for name in beanpole_protocol::TubeRule::KEYS.iter().map(|key| rule_name(key)) {
            assert!(RULES_HELP.contains(&format!("{name}=")), "the help lacks {name}");
            assert!(chart.contains(&format!("\"{name}\"")), "the chart's schema lacks {name}");
            assert!(manual.contains(&format!("`{name}")), "docs/use/tubes.md lacks {name}");
        }
    }

    #[test]
    fn a_tube_is_shown_under_the_first_pattern_that_matches() {
        let rules = ["mail", "mail.*", "*"].map(|pattern| PatternRules {
            pattern: pattern.to_owned(),
            values: Default::default(),
            inherits: true,
        });
        for (asked, found) in
            [("mail", "mail"), ("mail.in", "mail.*"), ("x", "*"), ("mail.*", "mail.*"), ("m*", "")]
        {
            let of = TubePattern::new(asked).expect(asked);
            let chosen = chosen(&rules, &of);
            assert_eq!(chosen.as_ref().map_or("", |rules| &rules.pattern), found, "{asked}");
        }
    }
}
