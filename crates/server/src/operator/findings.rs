//! The server's part of the problems in `cluster status`: its settings and its certificate.

use std::collections::BTreeMap;
use std::time::Duration;

use super::state::Operator;
use crate::settings::Settings;
use beanpole_protocol::admin::{Findings, Problem};
use beanpole_protocol::format_seconds;
use beanpole_tls::Clients;

/// A certificate that an operator has to renew is reported this long before it expires, as by the alert rule.
const EXPIRY_NOTICE: Duration = Duration::from_secs(21 * 86_400);

impl Operator {
    pub(super) fn own_findings(&self, member: u64) -> Findings {
        let problems = self
            .certificate_problem(member)
            .into_iter()
            .chain(self.rotation_problem(member))
            .chain(self.generation_problem(member))
            .chain(self.declaration_problems(member))
            .collect();
        Findings { settings: self.settings.clone(), problems, ..Findings::default() }
    }

    fn certificate_problem(&self, member: u64) -> Option<Problem> {
        let tls = self.tls.as_ref()?;
        let left = u64::try_from(tls.seconds_left()?).unwrap_or(0);
        let (notice, fix) = match self.current_enrolment() {
            // It is renewed after half of its lifetime, so this means that renewals fail.
            Some(enrolment) => (
                enrolment.issuer.life() / 4,
                "its log says why the automatic renewal fails: check its disk and its clock",
            ),
            None => {
                (EXPIRY_NOTICE, "replace its certificate file, which is reloaded automatically")
            }
        };
        let what = match left {
            0 => "has expired".to_owned(),
            _ if !tls.is_valid() => format!("is invalid: {}", tls.warnings().join("; ")),
            _ if left < notice.as_secs() => {
                format!("expires in {}", format_seconds(left.try_into().unwrap_or(u32::MAX)))
            }
            _ => return None,
        };
        Some(Problem::new("certificate", format!("the certificate of member {member} {what}"), fix))
    }
}

/// The settings with which clients or failovers would behave differently from member to member.
pub(super) fn common_settings(settings: &Settings) -> BTreeMap<String, String> {
    let Some(cluster) = &settings.cluster else { return BTreeMap::new() };
    let (timing, tls) = (&cluster.timing, settings.tls.as_ref());
    let millis = |time: Duration| time.as_millis().to_string();
    let settings = [
        ("job_size_max", settings.job_size_max.to_string()),
        ("stats_format", if settings.quotes_names { "1.13" } else { "1.12" }.to_owned()),
        ("tokens", if settings.names.is_some() { "set" } else { "unset" }.to_owned()),
        ("tls_only", tls.is_some_and(|it| it.is_required).to_string()),
        ("tls_verify_clients", tls.is_some_and(|it| it.clients == Clients::Certified).to_string()),
        ("cluster.heartbeat_ms", millis(timing.heartbeat)),
        ("cluster.election_min_ms", millis(timing.election_min)),
        ("cluster.election_max_ms", millis(timing.election_max)),
        ("cluster.dead_after_ms", millis(timing.dead_after)),
        ("cluster.lease_ms", millis(timing.lease)),
        ("cluster.silent_after_ms", millis(timing.silent_after)),
        ("cluster.silent_release", timing.silent_release.to_string()),
        ("cluster.close_without_majority", cluster.close_without_majority.to_string()),
    ];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
