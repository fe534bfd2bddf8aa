//! Names the largest tube in the problems about a full disk or full memory.
//!
//! Findings go to everybody, so they name no tube. The name is added to each answer, if its caller may see that tube.

use crate::operator::state::Operator;
use crate::operator::visible::Visible;
use beanpole_admin::table::size;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{Problem, ProblemKind};
use beanpole_queue::Queue;

/// How many tubes are read in one go, while clients wait. Only one number of each is read.
const SLICE: usize = 4096;

impl Operator {
    /// Reads all tubes, but only if there is such a problem.
    pub(in crate::operator) async fn name_largest_tube(
        &self,
        problems: &mut [Problem],
        visible: &Visible,
    ) {
        let kinds = [ProblemKind::DiskFull.name(), ProblemKind::MemoryFull.name()];
        let is_about_room = |problem: &Problem| kinds.contains(&problem.kind.as_str());
        if !problems.iter().any(is_about_room) {
            return;
        }
        let largest = self.largest_tube().await.filter(|(tube, _)| visible.has(tube.as_str()));
        let Some((tube, bytes)) = largest else { return };
        for problem in problems.iter_mut().filter(|it| is_about_room(it)) {
            problem.text += &format!(". The largest tube is {tube}, with {} of jobs", size(bytes));
        }
    }

    /// The tube with the most bytes in this member's copy. `None` if no tube has any, or they are not known yet.
    async fn largest_tube(&self) -> Option<(TubeName, u64)> {
        let (mut largest, mut last) = (None::<(TubeName, u64)>, None);
        let slice = |queue: &Queue, _| {
            let mut read = 0;
            for (id, name, bytes) in queue.tube_bytes_behind(last).take(SLICE) {
                (last, read) = (Some(id), read + 1);
                if bytes > largest.as_ref().map_or(0, |(_, most)| *most) {
                    largest = Some((name.clone(), bytes));
                }
            }
            read == SLICE
        };
        self.read_in_slices(slice).await;
        largest
    }
}
