# Recording and alert rules for beanpole. Prometheus reads them through `rule_files`.
#
# Every member reports the metrics of the whole queue, so the rules take the maximum and not the sum.
# `job` is the scrape job: use one per server or cluster.
#
# The rules work at scrape intervals from 5 to 60 s. Outages fire within a minute at 5 s, and three minutes at 60 s.
# - `rate(x[1m]) or irate(x[3m])` falls back to the last two samples if the window has only one.
# - `idelta(x[3m]) == 0` requires the same value in the previous sample, which is `x - idelta(x[3m])`. With `for`
#   alone, one sample taken during a restart or an election would fire an alert.
#
# An alert is in the group of its recording rules, so that it sees what was just recorded.
groups:
  - name: beanpole
    interval: 5s
    rules:
      # Remembers which scrape jobs are beanpole for as long as they are configured, even if all targets are down.
      - record: job:beanpole_seen:group
        expr: group by (job) (beanpole_build_info or last_over_time(job:beanpole_seen:group[1d]) and on (job) up)
      # The same without agents, which may be scaled to zero.
      - record: job:beanpole_members_seen:group
        expr: >-
          group by (job) (beanpole_build_info unless on (job, instance) beanpole_dial_failures_total
          or last_over_time(job:beanpole_members_seen:group[1d]) and on (job) up)
      - record: job_state:beanpole_jobs:max
        expr: max by (job, state) (beanpole_jobs)
      # Excludes dead letters and the console's trash. Before 0.4.0: only the trash, if /metrics/tubes is scraped.
      - record: job_state:beanpole_jobs_wanted:max
        expr: >-
          max by (job, state) (beanpole_jobs_backlog)
          or job_state:beanpole_jobs:max - label_replace(
          sum by (job, state) (max by (job, state, tube) (beanpole_tube_jobs{tube=~"trash[.].*"})),
          "job", "$1", "job", "(.*)-tubes")
          or job_state:beanpole_jobs:max
      - record: job_command:beanpole_commands:rate1m
        expr: max by (job, command) (rate(beanpole_commands_total[1m]) or irate(beanpole_commands_total[3m]))
      - record: job:beanpole_job_timeouts:rate1m
        expr: max by (job) (rate(beanpole_job_timeouts_total[1m]) or irate(beanpole_job_timeouts_total[3m]))
      - record: job:beanpole_jobs_finished:max
        expr: sum by (job) (max by (job, command) (beanpole_commands_total{command=~"delete|release|bury"}))

      - alert: BeanpoleDown
        expr: up == 0 and idelta(up[3m]) == 0 and on (job) job:beanpole_seen:group
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down"
          action: "Check that the process is running, and read its log. Clients of other members are not affected."

      # A vanished target has no `up` series. After a day the job is forgotten, so that a cluster can be retired, but the
      # alert continues without its name if no other is left. `for` outlasts the first scrape after a start of Prometheus.
      - alert: BeanpoleTargetsMissing
        expr: >-
          group by (job) (last_over_time(job:beanpole_members_seen:group[1d])) unless on (job) up
          or absent_over_time(job:beanpole_members_seen:group[1d])
        for: 70s
        labels: { severity: critical }
        annotations:
          summary: "Prometheus finds no member of {{ or $labels.job \"any beanpole cluster\" }}"
          action: "Check that the members exist, and that service discovery lists them. No other alert can fire for them."

      - alert: BeanpoleNotServing
        expr: beanpole_serving == 0 and idelta(beanpole_serving[3m]) == 0
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not serving clients"
          action: "/readyz on its metrics port gives the cause: log replay, no quorum, or a stalled disk."

      # These two cover every problem of `beanpole cluster status`. `for` outlasts the restart of a member.
      # A member cannot report its crash loop while it is down, so the window bridges those gaps.
      # Each member that returns begins the wait for `unreachable` again, so the steps of a rolling reboot do not add up.
      - alert: BeanpoleProblem
        expr: >-
          max by (job, kind) (beanpole_problem{kind!~"settings|declaration|rotation|damaged|dns|disk-slow"}) == 1
          unless on (job, kind) (beanpole_problem{kind="unreachable"}
            and on (job, instance) time() - beanpole_process_start_time_seconds < 30)
          or max by (job, kind) (max_over_time(beanpole_problem{kind="crash-loop"}[45s])) == 1
        for: 90s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has a problem: {{ $labels.kind }}"
          action: "`beanpole cluster status` describes it, and gives the fix."

      # These kinds are part of a planned change, or often end by themselves.
      - alert: BeanpoleProblemLasts
        expr: max by (job, kind) (beanpole_problem{kind=~"settings|declaration|rotation|damaged|dns|disk-slow"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has had a problem for 15 minutes: {{ $labels.kind }}"
          action: "`beanpole cluster status` describes it, and gives the fix."

      - alert: BeanpoleFleetInvitationExpires
        expr: max by (job, kind) (beanpole_advice{kind="fleet-invitation"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the invitation of a fleet of {{ $labels.job }} expires within a week, or has ended"
          action: "Renew it as `beanpole cluster status` advises, or no new host can join. If it is meant to end, run `beanpole cluster dismiss fleet-invitation`."

      - alert: BeanpoleCommandsWait
        expr: beanpole_keeps_up == 0 and idelta(beanpole_keeps_up[3m]) == 0 and beanpole_serving == 1
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} serves reads, but writes are stalled"
          action: "Check whether its disk is stalled or full. In a cluster, also check for unreachable members."

      # Ignores the view of a partitioned member, to which all others are unreachable.
      - alert: BeanpoleMemberNotHeard
        expr: >-
          min by (job, member) (beanpole_member_heard and idelta(beanpole_member_heard[3m]) == 0
          and on (job, instance) beanpole_serving == 1) == 0
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: "member {{ $labels.member }} of {{ $labels.job }} is unreachable"
          action: "Restart or replace it: with two of three members left, the next failure loses the quorum."

      - alert: BeanpoleMemberBehind
        expr: max by (job, member) (beanpole_member_heard > beanpole_member_in_step and idelta(beanpole_member_in_step[3m]) == 0)
        for: 25s
        labels: { severity: warning }
        annotations:
          summary: "member {{ $labels.member }} of {{ $labels.job }} has over 1 s of replication lag"
          action: "Check its disk and network. Until it catches up, the failure of another member stalls writes."

      - alert: BeanpoleLeaderChanges
        expr: max by (job) (increase(beanpole_leader_changes_total[10m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} changed its leader more than 3 times in 10 minutes"
          action: "Check for packet loss, paused processes and slow disks. The members' logs say why."

      # Protocol errors of a single client do not page anybody.
      - alert: BeanpolePutsRefused
        expr: >-
          sum by (job, reason) (rate(beanpole_puts_refused_total[1m]) or irate(beanpole_puts_refused_total[3m])) > 0
          unless on (reason) beanpole_puts_refused_total{reason=~"malformed|key in use"}
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses puts: {{ $labels.reason }}"
          action: "The log gives the cause. Add workers or delete jobs, or raise the limit: memory, disk space, or the tube's max_jobs."

      - alert: BeanpoleDiskNearlyFull
        expr: beanpole_disk_free_bytes < 2 * beanpole_disk_kept_bytes
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} is nearly full"
          action: "Free disk space: puts are refused before half of the remaining space is used."

      - alert: BeanpoleFileDamaged
        # The maximum bridges the restarts of a server that keeps needing the damaged job.
        expr: max_over_time(beanpole_damaged_files[2m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a damaged file that is not repaired yet"
          action: "Run `beanpole cluster status`, which says what the repair needs."

      - alert: BeanpoleDiskFailing
        expr: beanpole_damage_incidents >= 3
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} keeps damaging files"
          action: "Replace the member, with another disk. It does not repair itself again."

      - alert: BeanpoleLimitNear
        expr: max by (job, name) (beanpole_limit_used / beanpole_limit) > 0.8
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has used {{ $value | humanizePercentage }} of its limit of {{ $labels.name }}"
          action: "Check for clients that leak tubes or connections, or raise the limit with `beanpole cluster limits`. For tokens, see the runbook."

      - alert: BeanpoleCertificateExpires
        expr: beanpole_certificate_remaining_seconds < 21 * 86400
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "Renew the certificate; it is reloaded without a restart. Peers reject an expired one."

      - alert: BeanpoleCertificateInvalid
        expr: beanpole_certificate_valid == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "peers would reject the certificate of {{ $labels.instance }}"
          action: "Replace the certificate before anything restarts: new connections will fail. The log gives the cause."

      - alert: BeanpoleReloadFailed
        expr: beanpole_reload_failed == 1 and idelta(beanpole_reload_failed[3m]) == 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejected its new {{ $labels.files }}"
          action: "Fix the file named in the log. The previous version stays in use only until the next restart."

      # Members keep working with cached addresses, which hides the problem until one restarts or moves.
      - alert: BeanpoleDnsFailing
        expr: increase(beanpole_dns_lookup_failures_total[3m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot resolve the names of members"
          action: "Fix name resolution before a member restarts or changes its address."

      # Only if a backup was made in the last 7 days: a server cannot know whether you want any.
      - alert: BeanpoleBackupOld
        expr: time() - max by (job) (max_over_time(beanpole_last_backup_time_seconds[7d])) > 25 * 3600
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          action: "Check that `beanpole backup` is scheduled, and read its exit status and output."

      - alert: BeanpoleNoWorkers
        expr: >-
          max by (job) (job_state:beanpole_jobs_wanted:max{state="ready"}) > 0
          unless on (job) (beanpole_connections_workers > 0
          or idelta(beanpole_connections_workers[3m]) != 0 and beanpole_connections_workers)
        for: 25s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} ready jobs and no worker"
          action: "Start the workers, and find out why they stopped."

      # A reserved job counts as progress. BeanpoleJobsTimeOut finds workers that hang.
      # A limit lets go for a moment at each delivery, so here and in BeanpoleLongWait it counts for 2 minutes.
      - alert: BeanpoleStandsStill
        expr: >-
          max by (job) (job_state:beanpole_jobs_wanted:max{state="ready"}) > 0
          and max by (job) (beanpole_jobs{state="reserved"}) == 0
          and max by (job) (beanpole_connections_workers) > 0
          and (max by (job) (beanpole_jobs_backlog{state="ready"} - idelta(beanpole_jobs_backlog{state="ready"}[3m]))
          or max by (job) (beanpole_jobs{state="ready"} - idelta(beanpole_jobs{state="ready"}[3m]))) > 0
          and max by (job) (rate(beanpole_commands_total{command=~"delete|release|bury"}[20s])
          or irate(beanpole_commands_total{command=~"delete|release|bury"}[3m]) and beanpole_commands_total) == 0
          unless on (job) max_over_time(beanpole_backlog_rate_limited[2m]) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} ready jobs, and its workers reserve none"
          action: "Check which tubes the workers watch, and whether tubes are paused."

      - alert: BeanpoleJobsTimeOut
        expr: >-
          job:beanpole_job_timeouts:rate1m
          > 0.1 * sum by (job) (job_command:beanpole_commands:rate1m{command=~"delete|release|bury"})
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "timeouts in {{ $labels.job }} exceed 10% of finished jobs"
          action: "Workers hang or crash, or the TTR is too short. Each of these jobs is retried."

      # Jobs are overdue for most of the time. `for` outlasts a single sample, and the window the gaps between slow runs.
      - record: job:beanpole_jobs_overdue:any
        expr: max by (job) (beanpole_jobs_overdue unless on (job, instance) beanpole_serving == 0) > bool 0
      - alert: BeanpoleJobsOverdue
        expr: avg_over_time(job:beanpole_jobs_overdue:any[1m]) > 0.5
        for: 70s
        labels: { severity: warning }
        annotations:
          summary: "jobs of {{ $labels.job }} keep running after their TTR"
          action: "`beanpole tube workers` lists them. Check the database and other services that they use, before you add workers."

      - alert: BeanpoleJobsFailed
        expr: sum by (job) (max by (job, state) (beanpole_jobs_dead_lettered{state!="reserved"})) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} failed jobs in dead-letter tubes"
          action: "Inspect them with `beanpole tube failed`. Fix the cause, then use `beanpole tube retry`, or delete them."

      - alert: BeanpoleBuriedJobs
        expr: job_state:beanpole_jobs_wanted:max{state="buried"} > 0
        for: 30s
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.job }} are buried"
          action: "Inspect them with `beanpole tube failed`, and retry them with `beanpole tube retry`."

      # Needs the scrape job for /metrics/tubes. If workers run periodically, set `for` above their period.
      # Laravel watches one tube at a time, so a job may wait 10 s for the next poll, and 5 minutes for a busy worker.
      - alert: BeanpoleTubeUnwatched
        expr: >-
          max by (job, tube) (beanpole_tube_jobs{state="ready", tube!~"trash[.].*"}) > 0
          unless on (job, tube) (beanpole_tube_dead_letter == 1 or beanpole_tube_watching > 0
          or idelta(beanpole_tube_watching[3m]) != 0 and beanpole_tube_watching
          or beanpole_tube_head_wait_seconds < 10
          or max_over_time(beanpole_tube_held[2m])
          or beanpole_tube_head_wait_seconds < 300 and on (job) max_over_time(beanpole_tube_jobs{state="reserved"}[2m]) > 0)
        for: 25s
        labels: { severity: warning }
        annotations:
          summary: "no worker watches the tube {{ $labels.tube }} of {{ $labels.job }}, which has {{ $value }} ready jobs"
          action: "Start its workers. If it has none, check the tube name in the producers."

      # Needs the scrape job for /metrics/tubes. Adjust the 600 seconds to your latency target.
      - alert: BeanpoleLongWait
        expr: >-
          max by (job, tube) (beanpole_tube_head_wait_seconds{tube!~"trash[.].*"}) > 600
          unless on (job, tube) (beanpole_tube_dead_letter == 1 or max_over_time(beanpole_tube_held{rule!="pause"}[2m]))
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the next job of the tube {{ $labels.tube }} of {{ $labels.job }} has waited {{ $value | humanizeDuration }}"
          action: "Check that workers watch the tube and that it is not paused, or add workers."

      # Needs the scrape job for /metrics/tubes.
      # A run also merges while workers restart, so that counts only if an earlier job is running, or if it keeps happening.
      - alert: BeanpoleScheduledRunMissed
        expr: >-
          max by (job, tube, reason) (increase(beanpole_tube_runs_missed_total{reason!="merged"}[10m]) > 0
          or increase(beanpole_tube_runs_missed_total[15m]) > 6
          or increase(beanpole_tube_runs_missed_total[3m]) > 0
          and on (job, tube) avg_over_time(beanpole_tube_jobs{state="reserved"}[3m]) > 0.75)
        labels: { severity: warning }
        annotations:
          summary: "a scheduled run of the tube {{ $labels.tube }} of {{ $labels.job }} was {{ $labels.reason }}"
          action: "Earlier jobs are still in the tube. Check whether its jobs have become slow, and that it has workers."

  # Needs the scrape job for /metrics/tubes. These rules read a day of samples, so they run less often.
  - name: beanpole-run-times
    interval: 1m
    rules:
      # Absent unless about three jobs have finished, because fewer say nothing about a trend. Jobs that have become too
      # slow for that get a longer window. A pool counts as a tube.
      - record: job_tube:beanpole_tube_run_seconds:mean5m
        expr: >-
          max by (job, tube) (increase(beanpole_tube_run_seconds_sum[5m])
          / (increase(beanpole_tube_run_seconds_count[5m]) >= 3))
          or max by (job, tube) ((increase(beanpole_tube_run_seconds_sum[15m]) > 600)
          / (increase(beanpole_tube_run_seconds_count[15m]) >= 3))
          or max by (job, tube) (label_replace(increase(beanpole_pool_run_seconds_sum[5m])
          / (increase(beanpole_pool_run_seconds_count[5m]) >= 3), "tube", "$1", "pool", "(.*)"))

      # The usual run time is a quantile over time, so that a burst of quick jobs does not lower it. It needs an hour of
      # samples. `for` outlasts the window, and so a single slow job, or the cold caches after a deployment. A nightly batch
      # is compared with that of the night before.
      - alert: BeanpoleJobsSlow
        expr: >-
          (job_tube:beanpole_tube_run_seconds:mean5m > 0.5)
          / quantile_over_time(0.9, job_tube:beanpole_tube_run_seconds:mean5m[1d] offset 30m) > 3
          and count_over_time(job_tube:beanpole_tube_run_seconds:mean5m[1d] offset 30m) >= 60
          unless job_tube:beanpole_tube_run_seconds:mean5m < 2 * max_over_time(job_tube:beanpole_tube_run_seconds:mean5m[2h] offset 23h)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "jobs of the tube {{ $labels.tube }} of {{ $labels.job }} run {{ $value | humanize }} times as long as usual"
          action: "Check the database and other services that they use, before you add workers. See `beanpole tube finished --sort slowest`."
