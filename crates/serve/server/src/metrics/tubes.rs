//! The snapshot of the metrics of all tubes.

use std::sync::Arc;
use std::time::Duration;

use crate::context::ServerContext;
use crate::operator::Operator;
use beanpole_metrics::{TubeCopy, TubeFigures};
use beanpole_protocol::TubeName;
use beanpole_queue::{Hold, MissedRun, TubeStats};

/// Posts a snapshot whenever the board requests one.
pub(crate) async fn keep_copied(operator: Arc<Operator>) {
    let Operator { server, board, .. } = &*operator;
    loop {
        let at = board.tubes_wanted().await;
        let mut copy = TubeCopy::new(at, Arc::clone(&server.memory));
        copy.dead_letter_tubes =
            operator.dead_letter_tubes().into_iter().map(String::from).collect();
        (copy.pool_times, copy.tube_times) =
            operator.member.tube_times(|it| (it.pool_histograms(), it.tube_histograms()));
        copy.missed_runs = missed_runs(&operator);
        let add = |tubes: &[(Option<Hold>, TubeStats)]| {
            copy.add(tubes.iter().map(|(hold, tube)| {
                (tube.name.as_str(), figures(tube, server), hold.map(|it| it.rule.as_str()))
            }));
        };
        operator.each_tube(add).await;
        board.post_tubes(copy);
    }
}

/// Every schedule has its counters from the start, because Prometheus sees no increase in a first sample.
fn missed_runs(operator: &Operator) -> Vec<(String, [u64; 2])> {
    let counted = |tube: TubeName| {
        let causes = [MissedRun::Skipped, MissedRun::Merged];
        (tube.to_string(), causes.map(|cause| operator.member.missed_runs(&tube, cause)))
    };
    operator.member.read(|queue, _| {
        let schedules = queue.rules().filter(|(_, rules)| rules.schedule().is_some());
        schedules.filter_map(|(pattern, _)| pattern.name()).map(counted).collect()
    })
}

fn figures(tube: &TubeStats, server: &ServerContext) -> TubeFigures {
    let unopened = server.local.unopened_on(&tube.name);
    TubeFigures {
        ready: tube.current_jobs_ready,
        reserved: tube.current_jobs_reserved,
        delayed: tube.current_jobs_delayed,
        buried: tube.current_jobs_buried,
        bytes: tube.bytes,
        created: tube.total_jobs,
        deletes: tube.cmd_delete,
        using: tube.current_using + unopened,
        watching: tube.current_watching + unopened,
        waiting: tube.current_waiting,
        pause: Duration::from_secs(tube.pause_time_left),
        head_wait: tube.head_wait.unwrap_or_default(),
    }
}
