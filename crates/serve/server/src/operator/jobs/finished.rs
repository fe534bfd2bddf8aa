//! Lists the records of deleted jobs. The other members are asked for the periods that this one lacks.

use std::time::Duration;

use crate::operator::state::Operator;
use crate::operator::visible::Visible;
use beanpole_finished::Search;
use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{
    FinishedPage, FinishedRequest, Moment, Period, Reply, ShareRequest,
};
use beanpole_raft::Refusal;

/// How long a quorum may take to confirm that this member is up to date.
const CONFIRMATION_LIMIT: Duration = Duration::from_secs(1);

impl Operator {
    pub(in crate::operator) async fn finished(
        &self,
        request: FinishedRequest,
        visible: &Visible,
    ) -> Result<FinishedPage, Refusal> {
        let visible =
            if let Visible::Only(patterns) = visible { Some(patterns.clone()) } else { None };
        let search =
            Search::new(request.clone(), visible.clone(), None).map_err(Refusal::Request)?;
        let (mut page, _) = self.search(search.clone()).await?;
        // A job that went through the trash has several records.
        let is_found = request.id.is_some() && page.jobs.iter().any(|job| !job.by_operator);
        if page.gaps.is_empty() || is_found {
            return Ok(page);
        }
        for answer in self
            .ask_others(ShareRequest::Finished { request, visible, periods: page.gaps.clone() })
            .await
        {
            match answer {
                (_, Some(Reply::Finished(other))) => search.merge(&mut page, other),
                (member, _) => page.unanswered.push(member),
            }
        }
        if page.gaps.is_empty() {
            page.unanswered.clear();
        }
        Ok(page)
    }

    /// This member's records for the gaps of another.
    pub(in crate::operator) async fn finished_in(
        &self,
        request: FinishedRequest,
        visible: Option<Vec<TubePattern>>,
        periods: Vec<Period>,
    ) -> Result<FinishedPage, Refusal> {
        let end = periods.last().map(|period| period.until);
        let (mut page, applied) = self
            .search(Search::new(request, visible, Some(periods)).map_err(Refusal::Request)?)
            .await?;
        // A member that lags also lacks what it has not applied yet.
        page.gaps.extend(
            end.filter(|end| applied.logical < end.logical)
                .map(|end| Period { from: Some(applied), until: end }),
        );
        Ok(page)
    }

    /// This member's records, and the time up to which it has applied the log.
    async fn search(&self, search: Search) -> Result<(FinishedPage, Moment), Refusal> {
        let is_current = self.is_current_within(CONFIRMATION_LIMIT).await;
        let stopped = || Refusal::Request("the server has stopped".to_owned());
        let (mut page, applied) = self.server.recorder.search(search).await.ok_or_else(stopped)?;
        page.highest_id = is_current.then(|| self.member.read(|queue, _| queue.highest_job_id()));
        page.now = self.wall_seconds();
        Ok((page, applied.moment()))
    }
}
