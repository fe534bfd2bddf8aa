//! Scripts for known cases. Any change of the code gives a seed another meaning, so a bug is kept here, not as a seed.
//! The seed of a scenario chooses only its timing.

mod agent_outages;
mod agents;
mod clients;
mod copies;
mod cut_off;
mod cuts;
mod damage;
mod deaths;
mod declared;
mod disks;
mod failovers;
mod freezes;
mod harm;
mod library;
mod load;
mod lookups;
mod membership;
mod operators;
mod ordering;
mod outages;
mod pools;
mod quorums;
mod resizing;
mod resumption;
mod sickness;
mod silence;
mod sockets;
mod timers;
mod transfers;
mod trunk;
mod unreceived;

use std::pin::Pin;

use anyhow::Result;

type Script = Pin<Box<dyn Future<Output = Result<()>>>>;

pub struct Scenario {
    pub name: &'static str,
    pub run: fn() -> Script,
}

macro_rules! scenarios {
    ($($module:ident: $($name:ident),+;)+) => {
        vec![$($(Scenario { name: stringify!($name), run: || Box::pin($module::$name()) }),+),+]
    };
}

#[expect(clippy::too_many_lines, reason = "a table with an entry for each scenario")]
pub fn all() -> Vec<Scenario> {
    scenarios! {
        agent_outages:
            a_worker_with_a_lease_is_disconnected_after_a_minute_without_a_member,
            a_drain_waits_for_a_long_job_of_a_worker_that_polls,
            a_drain_starts_no_job_twice,
            a_refused_put_never_appears;
        agents:
            each_habit_takes_the_fewest_round_trips_whichever_member_leads,
            a_delayed_web_request_is_not_applied_again,
            no_job_takes_the_wrong_tube_after_a_refused_local_answer,
            connections_of_one_agent_see_each_other_across_members;
        copies:
            each_member_of_a_restored_cluster_answers_its_first_command,
            a_rolled_back_member_does_not_help_to_elect_a_leader,
            a_clone_exits_and_the_original_keeps_its_clients;
        cut_off:
            a_reserve_by_id_runs_once_although_its_session_or_ttr_expires,
            the_longest_lease_keeps_a_job_through_a_partition_of_half_a_minute,
            only_workers_with_jobs_outlast_a_partition_of_over_a_minute,
            an_agent_waits_a_full_minute_for_a_member_and_little_longer;
        cuts:
            an_isolated_member_closes_its_clients_until_it_is_back,
            clients_of_others_do_not_notice_a_one_way_cut,
            a_cut_between_two_members_causes_no_election,
            a_member_that_returns_can_replace_another_in_the_quorum_at_once,
            a_silent_member_that_becomes_leader_serves_its_waiting_clients,
            the_clock_of_a_deposed_leader_is_not_followed,
            a_restarted_leader_does_not_resume_the_clock_of_a_deposed_one,
            members_60_ms_apart_keep_their_leader,
            followers_answer_reads_while_the_leader_is_far_away,
            status_works_with_a_distant_leader;
        damage:
            damaged_members_repair_themselves_through_crashes,
            a_member_without_a_leader_lends_a_copy_after_a_power_failure,
            two_damaged_members_restart_one_at_a_time;
        deaths:
            reservations_of_a_dead_member_come_back_once_after_two_seconds,
            a_waiter_of_a_dead_member_gets_nothing,
            members_start_in_every_order_and_two_are_enough,
            one_of_three_alone_serves_nobody,
            a_later_leader_is_not_ahead_after_a_long_election,
            a_restart_of_all_just_after_an_election_ends_no_delay_early,
            five_members_replace_each_dead_leader_within_a_second,
            two_members_that_start_without_dns_outlive_the_third,
            a_member_with_a_hung_disk_does_not_confirm_a_snapshot;
        declared:
            declared_peers_form_one_cluster_under_crashes_and_partitions,
            an_empty_peer_replaces_its_former_self_under_crashes_and_partitions,
            two_empty_peers_form_no_second_cluster,
            the_membership_follows_lists_that_change_at_different_times;
        disks:
            overlapping_writes_lose_no_acknowledged_job_in_a_power_failure,
            a_put_waits_for_little_more_than_one_slow_write;
        failovers:
            clients_of_others_do_not_notice_a_failed_member,
            clients_of_an_agent_do_not_notice_a_failed_member,
            changes_of_leader_lose_and_double_nothing,
            a_transfer_waits_until_the_next_leader_is_heard,
            a_leader_that_loses_its_unsynced_tail_loses_no_job,
            a_follower_whose_disk_stays_hung_sends_its_workers_away,
            a_member_that_stops_answers_accepted_commands,
            only_a_leader_whose_disk_hangs_sends_the_agent_away;
        freezes:
            jobs_of_a_frozen_member_are_ready_after_their_ttr,
            waiters_of_a_frozen_member_get_no_jobs_but_keep_their_place,
            a_member_that_was_frozen_for_long_keeps_its_clients,
            a_pause_of_all_members_keeps_connections_and_reservations,
            a_leader_that_resumes_a_moment_after_its_followers_stays;
        library:
            jobs_are_put_and_worked_off_once_while_each_member_fails_in_turn,
            a_session_keeps_its_tubes_its_jobs_and_its_wait,
            a_session_outlives_all_members;
        lookups:
            a_leader_is_replaced_and_rejoins_whatever_lookups_do,
            a_refusal_proves_a_member_dead_only_if_its_name_resolves,
            a_crash_is_recognized_although_every_lookup_is_slow,
            an_agent_reconnects_while_lookups_hang;
        membership:
            the_leader_loses_its_disk_while_two_voters_become_three,
            an_interrupted_replacement_names_the_command_that_completes_it,
            two_leaders_do_not_give_one_id_to_two_newcomers,
            the_next_leader_completes_an_interrupted_change;
        operators:
            a_deposed_leader_does_not_report_a_bulk_command_as_done,
            a_retry_survives_a_failover_between_its_steps;
        ordering:
            commands_under_way_are_answered_as_by_one_server_when_the_leader_changes,
            reads_see_earlier_writes_while_the_leader_changes,
            a_pause_survives_a_failover_while_its_tube_passes_between_members,
            sessions_keep_their_tubes_when_the_leader_fails_with_their_early_ops;
        outages:
            an_outage_longer_than_the_ttr_buries_nothing,
            a_lost_quorum_longer_than_the_ttr_buries_nothing,
            a_rolling_restart_under_load_buries_nothing,
            a_run_that_was_missed_in_an_outage_is_made_up_at_once,
            a_session_that_opens_just_before_a_long_outage_continues,
            a_revoked_token_stays_revoked_when_a_member_restarts_alone,
            a_session_that_opens_just_before_its_only_server_fails_continues;
        pools:
            shares_and_coalescing_survive_failovers_and_snapshots,
            overdue_jobs_and_shared_workers_survive_failovers_and_snapshots,
            time_is_shared_through_failovers_and_snapshots,
            a_pool_goes_on_when_the_level_rises,
            a_backup_frees_overdue_jobs_and_keeps_their_rules,
            only_a_new_rate_or_a_restored_backup_allows_another_burst,
            a_resumed_wait_for_a_pool_has_the_new_permissions;
        quorums:
            two_or_all_members_may_restart_at_once_under_load,
            a_member_that_is_missing_for_ever_is_not_needed,
            the_last_of_three_closes_its_clients_and_comes_back_by_itself,
            a_member_without_a_majority_may_be_told_to_keep_its_clients,
            members_with_empty_disks_make_no_quorum;
        resizing:
            one_member_grows_to_five_and_shrinks_to_three_under_load,
            a_lost_member_is_replaced_and_the_leader_removed_under_load,
            the_clients_of_a_removed_member_are_gone_before_their_jobs_come_back,
            a_newcomer_votes_only_after_it_has_run_for_a_moment,
            a_newcomer_gets_its_vote_after_the_whole_state,
            a_newcomer_that_loses_its_disk_while_it_joins_harms_nobody,
            the_first_of_two_goes_on_alone_when_the_second_is_lost,
            the_second_of_two_goes_on_alone_when_the_first_has_lost_its_disk,
            a_change_acts_once_if_it_is_repeated_after_a_failover;
        resumption:
            sessions_of_the_leader_go_on_when_it_is_killed,
            sessions_of_a_follower_go_on_when_the_leader_is_killed,
            sessions_go_on_when_all_members_were_down_for_longer_than_the_lease,
            sessions_go_on_at_a_member_that_was_given_a_snapshot,
            a_lease_that_ended_at_a_new_leader_leaves_the_job_to_another,
            commands_at_a_frozen_member_have_no_effect_after_its_session_has_moved,
            the_end_of_a_session_is_confirmed_only_when_others_know_it;
        sickness:
            disks_that_become_slow_together_cause_no_refusal,
            round_trips_of_300_ms_cause_no_refusal,
            a_single_server_with_a_slow_disk_refuses_no_put,
            throttled_members_elect_a_leader,
            a_leader_that_loses_large_packets_or_links_gives_way,
            a_near_member_wins_but_a_far_one_may_stay,
            a_replacement_on_slow_disks_closes_no_client,
            a_change_moves_on_when_the_leader_freezes,
            a_follower_with_a_hung_disk_soon_gets_no_jobs,
            a_leader_whose_disk_fills_stays_in_its_memory,
            a_full_member_catches_up_within_its_files,
            a_new_leader_catches_up_the_full_member_that_it_needs,
            a_neglected_and_a_restarted_follower_elect_a_leader,
            a_thawed_agent_repeats_a_reserve_whose_job_is_gone;
        silence:
            a_silent_agent_keeps_its_jobs_until_their_ttr,
            a_job_is_finished_after_ten_minutes_of_silence,
            a_silent_agent_with_a_lease_loses_its_jobs;
        sockets:
            simulated_sockets_behave_as_those_of_linux,
            a_client_gives_up_no_earlier_than_its_limit;
        timers:
            a_thawed_member_that_becomes_leader_loses_no_time,
            a_thawed_leader_loses_no_time_beside_a_restarted_member,
            a_new_leader_ignores_the_time_of_members_that_missed_a_term,
            a_member_that_gets_entries_without_a_time_ends_no_delay_early,
            random_outages_move_no_timer_ahead;
        transfers:
            rival_commands_publish_each_job_once_through_crashes;
        unreceived:
            workers_that_give_up_during_an_outage_fail_no_job,
            a_pool_that_stops_fails_only_the_job_that_it_held,
            a_member_that_shuts_down_adds_no_attempt,
            a_restart_of_all_hands_no_job_to_a_lost_waiter,
            a_job_that_kills_its_workers_is_buried;
    }
}
