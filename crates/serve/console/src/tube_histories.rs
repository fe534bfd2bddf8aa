//! The histories of some tubes, in a fixed amount of memory.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_finished::History;
use beanpole_protocol::admin::{Point, Series, Span, TubeStatus};

/// The most tubes with a history. Each takes up to 128 KiB.
const TUBES_MAX: usize = 20;

#[derive(Debug, Default)]
pub(super) struct TubeHistories(BTreeMap<String, Tracked>);

#[derive(Debug, Default)]
struct Tracked {
    history: History,
    /// When its page was last shown, since the boot of the machine.
    viewed: Option<Duration>,
}

impl TubeHistories {
    /// The samples of a tube whose page is shown. It is tracked from now on, if necessary instead of the tube that
    /// has not been viewed for the longest time.
    pub(super) fn view(&mut self, tube: &str, span: Span, now: Duration) -> Series {
        if self.0.len() == TUBES_MAX && !self.0.contains_key(tube) {
            let oldest =
                self.0.iter().min_by_key(|(_, it)| it.viewed).map(|(name, _)| name.clone());
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        let tracked = self.0.entry(tube.to_owned()).or_default();
        tracked.viewed = Some(now);
        tracked.history.series(span, now.as_millis() as u64)
    }

    /// The tracked tubes.
    pub(super) fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    pub(super) fn has_room(&self) -> bool {
        self.0.len() < TUBES_MAX
    }

    /// Adds a sample, if the tube is tracked or there is room for it.
    pub(super) fn add(&mut self, tube: &TubeStatus, now: Duration) {
        if self.has_room() || self.0.contains_key(&tube.name) {
            let point = Point {
                at_ms: now.as_millis() as u64,
                puts: tube.created,
                deletes: tube.deleted,
                ready: tube.ready,
                wait: tube.wait,
            };
            self.0.entry(tube.name.clone()).or_default().history.add(point);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_viewed_tube_displaces_one_that_nobody_has_viewed() {
        let (mut histories, at) = (TubeHistories::default(), Duration::from_secs);
        let sample_all = |histories: &mut TubeHistories, second| {
            for number in 0..2 * TUBES_MAX {
                let tube =
                    TubeStatus { name: format!("t{number:02}"), ready: 7, ..TubeStatus::default() };
                histories.add(&tube, at(second));
            }
        };
        [0, 10].into_iter().for_each(|second| sample_all(&mut histories, second));
        assert_eq!(histories.view("t00", Span::Hour, at(10)).points.len(), 2);
        assert!(histories.view("t39", Span::Hour, at(11)).points.is_empty());
        [20, 30].into_iter().for_each(|second| sample_all(&mut histories, second));
        assert_eq!(histories.names().len(), TUBES_MAX);
        assert_eq!(
            ["t00", "t39"].map(|tube| histories.view(tube, Span::Hour, at(30)).points.len()),
            [4, 2]
        );
    }
}
