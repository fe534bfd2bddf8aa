//! Answers `stats-job` for the job that a session has just reserved. Laravel asks for that before each job.

use std::time::Duration;

use beanpole_protocol::Reply;
use beanpole_protocol::trunk::ReservedStats;

/// The statistics are used only if they arrive within this time of the reservation, which bounds the error of the times in them.
const DELAY_MAX: Duration = Duration::from_millis(500);

/// One part in this many of a wait does not count, because the cluster's clock may run faster than this host's.
const DRIFT_PART: u32 = 1000;

/// The last `reserve` of a session, while no other command can have ended or extended the reservation.
#[derive(Debug)]
pub(super) struct Reservation {
    /// The boot time before the command was sent.
    asked_at: Duration,
    /// The member's statistics, and the boot time when they arrived.
    stats: Option<(ReservedStats, Duration)>,
}

impl Reservation {
    pub(super) fn new(asked_at: Duration) -> Self {
        Self { asked_at, stats: None }
    }

    pub(super) fn set_stats(&mut self, stats: ReservedStats, now: Duration) {
        self.stats = (now <= self.earliest_start(&stats, now) + DELAY_MAX).then_some((stats, now));
    }

    /// The boot time before which neither the TTR nor the lease can have started.
    fn earliest_start(&self, stats: &ReservedStats, arrived_at: Duration) -> Duration {
        arrived_at.min(self.asked_at + stats.waited / DRIFT_PART * (DRIFT_PART - 1))
    }

    /// The reply to `stats-job`, if the session certainly holds `job` at the boot time `now`.
    pub(super) fn reply(&self, job: u64, lease: Duration, now: Duration) -> Option<Reply> {
        let (stats, arrived_at) = self.stats.as_ref().filter(|(stats, _)| stats.job == job)?;
        // Half of the time leaves a wide margin for clocks that run at different rates.
        let is_held =
            now < self.earliest_start(stats, *arrived_at) + stats.time_left.min(lease) / 2;
        is_held.then(|| Reply::Ok(stats.yaml(now.saturating_sub(*arrived_at))))
    }
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::trunk::ChannelNumber;

    use super::*;

    #[test]
    fn only_the_reserved_job_is_answered_and_only_well_within_its_ttr_and_the_lease() {
        let seconds = Duration::from_secs;
        let mut reservation = Reservation::new(seconds(100));
        assert_eq!(reservation.reply(7, seconds(10), seconds(100)), None);
        let times = (seconds(0), seconds(8));
        let stats = ReservedStats::new(ChannelNumber(1), 7, times, "time-left: 8\n".into());
        reservation.set_stats(stats.clone(), seconds(101));
        assert_eq!(reservation.reply(7, seconds(10), seconds(101)), None);
        reservation.set_stats(stats, seconds(100));
        let reply = Reply::Ok("time-left: 5\n".into());
        assert_eq!(reservation.reply(7, seconds(10), seconds(103)), Some(reply));
        assert_eq!(reservation.reply(8, seconds(10), seconds(103)), None);
        assert_eq!(reservation.reply(7, seconds(10), seconds(104)), None);
        assert_eq!(reservation.reply(7, seconds(6), seconds(103)), None);
    }

    #[test]
    fn the_wait_for_a_job_is_no_delay_of_its_statistics() {
        let seconds = Duration::from_secs;
        let mut stats =
            ReservedStats::new(ChannelNumber(1), 7, (seconds(0), seconds(8)), "".into());
        stats.waited = seconds(30);
        for (arrived, asked, is_answered) in
            [(130, 133, true), (130, 134, false), (131, 131, false), (110, 114, false)]
        {
            let mut reservation = Reservation::new(seconds(100));
            reservation.set_stats(stats.clone(), seconds(arrived));
            let reply = reservation.reply(7, seconds(10), seconds(asked));
            assert_eq!(reply.is_some(), is_answered, "arrived at {arrived}, asked at {asked}");
        }
    }
}
