//! Decides what a proxy tells the cluster: the members that it cannot reach, and the commands that it has refused.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_protocol::trunk::{MemberView, Note};

/// A member is reported when it has been up for this long without a connection. A large fleet reconnects well within that.
const UNREACHED_AFTER: Duration = Duration::from_secs(30);

/// The longest reason that fits into a note, bytes.
const REASON_BYTES_MAX: usize = 48;

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// By member id. The size of a view bounds it.
    absences: BTreeMap<u64, Absence>,
    /// What no member was told yet, by reason.
    refusals: BTreeMap<&'static str, Refusals>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    /// The member has been up since this boot time.
    Since(Duration),
    /// This lasts through a restart of the member, which opens no firewall.
    Reported,
}

#[derive(Debug, Default)]
struct Refusals {
    commands: u32,
    puts: u32,
}

impl Reports {
    /// The ids to report at the boot time `now`, when the `missing` members have no connection.
    pub(super) fn unreached(
        &mut self,
        missing: &[MemberView],
        failing_addresses: usize,
        now: Duration,
    ) -> Vec<u64> {
        // A proxy that was given only some of the members has not failed to reach the others.
        let has_failed = failing_addresses > missing.iter().filter(|it| !it.is_up).count();
        let before = std::mem::take(&mut self.absences);
        for member in missing {
            let absence = match before.get(&member.id).copied() {
                Some(Absence::Reported) if failing_addresses > 0 => Absence::Reported,
                _ if !member.is_up || !has_failed => continue,
                Some(Absence::Since(since)) if now >= since + UNREACHED_AFTER => Absence::Reported,
                known => known.unwrap_or(Absence::Since(now)),
            };
            self.absences.insert(member.id, absence);
        }
        let reported = self.absences.iter().filter(|(_, absence)| **absence == Absence::Reported);
        reported.map(|(id, _)| *id).collect()
    }

    pub(super) fn count_refusal(&mut self, reason: &'static str, is_put: bool) {
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        let refusals = self.refusals.entry(reason).or_default();
        refusals.commands = refusals.commands.saturating_add(1);
        refusals.puts = refusals.puts.saturating_add(is_put.into());
    }

    pub(super) fn take_refusals(&mut self) -> Vec<Note> {
        let note = |(reason, Refusals { commands, puts }): (&str, Refusals)| Note::Refused {
            reason: reason.to_owned(),
            commands,
            puts,
        };
        std::mem::take(&mut self.refusals).into_iter().map(note).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_reported_after_30_seconds_in_which_it_was_up_and_not_connected() {
        // Every 10 s, the member is (c)onnected, or else (u)p or (d)own.
        for (states, expected) in [
            ("ccccc", "....."),
            ("uuuuu", "...RR"),
            ("dddduc", "......"),
            ("uuduuuu", "......R"),
            ("uuucuuu", "......."),
            ("uuuuducu", "...RRR.."),
        ] {
            let mut reports = Reports::default();
            let step = |(state, round): (char, u64)| {
                let missing =
                    (state != 'c').then_some(MemberView { id: 2, is_up: state == 'u', ip: None });
                let ids = reports.unreached(missing.as_slice(), 1, Duration::from_secs(10 * round));
                if ids == [2] { 'R' } else { '.' }
            };
            assert_eq!(String::from_iter(states.chars().zip(0..).map(step)), expected, "{states}");
        }
    }

    #[test]
    fn a_member_whose_address_the_proxy_was_not_given_is_not_reported() {
        let missing = [
            MemberView { id: 2, is_up: false, ip: None },
            MemberView { id: 3, is_up: true, ip: None },
        ];
        for (failing_addresses, expected) in [(0, None), (1, None), (2, Some(3))] {
            let mut reports = Reports::default();
            reports.unreached(&missing, failing_addresses, Duration::ZERO);
            assert_eq!(
                reports.unreached(&missing, failing_addresses, UNREACHED_AFTER),
                expected.as_slice()
            );
        }
    }

    #[test]
    fn each_refusal_is_reported_once() {
        let mut reports = Reports::default();
        reports.count_refusal("malformed", true);
        reports.count_refusal("malformed", false);
        let note = Note::Refused { reason: "malformed".into(), commands: 2, puts: 1 };
        assert_eq!(reports.take_refusals(), [note]);
        assert_eq!(reports.take_refusals(), []);
    }
}
