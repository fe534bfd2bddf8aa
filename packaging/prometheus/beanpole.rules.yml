# Recording and alert rules for beanpole. Prometheus reads them through `rule_files`.
#
# All members report the figures of the queue alike, so a rule takes the largest of them and not their sum.
# `job` is the name of the scrape job: one for each server or cluster.
#
# If Prometheus scrapes every 5 seconds, each alert fires within a minute.
#
# The rules are in one group, so that alerts see what was recorded a moment before.
groups:
  - name: beanpole
    interval: 5s
    rules:
      - record: job_state:beanpole_jobs:max
        expr: max by (job, state) (beanpole_jobs)
      # Without the trash of the console, as far as the scrape job for /metrics/tubes tells of it.
      - record: job_state:beanpole_jobs_wanted:max
        expr: >-
          job_state:beanpole_jobs:max - label_replace(
          sum by (job, state) (max by (job, state, tube) (beanpole_tube_jobs{tube=~"trash[.].*"})),
          "job", "$1", "job", "(.*)-tubes")
          or job_state:beanpole_jobs:max
      - record: job_command:beanpole_commands:rate1m
        expr: max by (job, command) (rate(beanpole_commands_total[1m]))
      - record: job:beanpole_job_timeouts:rate1m
        expr: max by (job) (rate(beanpole_job_timeouts_total[1m]))
      - record: job:beanpole_jobs_finished:max
        expr: sum by (job) (max by (job, command) (beanpole_commands_total{command=~"delete|release|bury"}))

      - alert: BeanpoleDown
        expr: up == 0 and on (job) max_over_time(beanpole_build_info[1d])
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Look whether the process runs, and read the end of its log. Clients of other members go on."

      - alert: BeanpoleNotServing
        expr: beanpole_serving == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} serves no clients"
          action: "/readyz of its metrics port says why: it reads its log, has no majority, or its disk hangs."

      - alert: BeanpoleCommandsWait
        expr: beanpole_keeps_up == 0 and beanpole_serving == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} answers reads, but nothing else"
          action: "Look at its disk, which hangs or is full. In a cluster, look for other members that do not answer."

      # A member that is cut off hears nobody, but serves nobody either.
      - alert: BeanpoleMemberNotHeard
        expr: min by (job, member) (beanpole_member_heard and on (job, instance) beanpole_serving == 1) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "member {{ $labels.member }} of {{ $labels.job }} is not heard"
          action: "Start it again, or replace it: with two of three members left, the next loss stops the queue."

      - alert: BeanpoleMemberBehind
        expr: max by (job, member) (beanpole_member_heard > beanpole_member_in_step)
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "member {{ $labels.member }} of {{ $labels.job }} is more than a second behind"
          action: "Compare its disk and network with those of the others. Until it is in step, it cannot stand in for another."

      - alert: BeanpoleLeaderChanges
        expr: max by (job) (increase(beanpole_leader_changes_total[10m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} changed its leader more than 3 times in 10 minutes"
          action: "Look for members that lose packets, pause, or have a slow disk. Far apart, they need other times."

      - alert: BeanpolePutsRefused
        expr: sum by (job, reason) (rate(beanpole_puts_refused_total[1m])) > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses puts: {{ $labels.reason }}"
          action: "Add workers or delete jobs. Else give the server more memory or disk."

      - alert: BeanpoleDiskNearlyFull
        expr: beanpole_disk_free_bytes < 2 * beanpole_disk_kept_bytes
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} is nearly full"
          action: "Make room: when half of the free room is used up, puts are refused."

      - alert: BeanpoleLimitNear
        expr: max by (job, name) (beanpole_limit_used / beanpole_limit) > 0.8
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has used {{ $value | humanizePercentage }} of its limit of {{ $labels.name }}"
          action: "Look for clients that leave tubes or connections behind, or raise the limit with `beanpole cluster limits`."

      - alert: BeanpoleCertificateExpires
        expr: beanpole_certificate_remaining_seconds < 21 * 86400
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "Replace its file: it is read without a restart. Others refuse an expired one."

      # Only if a backup was made in the last 7 days: a server cannot know whether you want any.
      - alert: BeanpoleBackupOld
        expr: time() - max by (job) (max_over_time(beanpole_last_backup_time_seconds[7d])) > 25 * 3600
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          action: "Look why `beanpole backup` fails or is not run. Its exit code and message say what is wrong."

      - alert: BeanpoleNoWorkers
        expr: max by (job) (job_state:beanpole_jobs_wanted:max{state="ready"}) > 0 unless max by (job) (beanpole_connections_workers) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} ready jobs and no worker"
          action: "Start the workers, and look why they ended."

      # Workers that hold jobs for long may be at work. Those that hang let their jobs time out.
      - alert: BeanpoleStandsStill
        expr: >-
          max by (job) (job_state:beanpole_jobs_wanted:max{state="ready"}) > 0
          and max by (job) (beanpole_jobs{state="reserved"}) == 0
          and max by (job) (beanpole_connections_workers) > 0
          unless job:beanpole_jobs_finished:max != job:beanpole_jobs_finished:max offset 15s
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} ready jobs, and its workers take none"
          action: "Look which tubes the workers watch, and whether tubes are paused."

      - alert: BeanpoleJobsTimeOut
        expr: >-
          job:beanpole_job_timeouts:rate1m
          > 0.1 * sum by (job) (job_command:beanpole_commands:rate1m{command=~"delete|release|bury"})
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "for 10 jobs of {{ $labels.job }} that are finished, more than one times out"
          action: "Workers hang or crash, or the TTR is too short for the work. Each of these jobs runs again."

      - alert: BeanpoleBuriedJobs
        expr: job_state:beanpole_jobs_wanted:max{state="buried"} > 0
        for: 30s
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.job }} are buried"
          action: "Look at one with `peek-buried`. `kick` makes them ready again."

      # It needs the scrape job for /metrics/tubes. If workers come only now and then, let it wait longer than they do.
      - alert: BeanpoleTubeUnwatched
        expr: >-
          max by (job, tube) (beanpole_tube_jobs{state="ready", tube!~"trash[.].*"}) > 0
          unless max by (job, tube) (beanpole_tube_watching) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "nobody watches the tube {{ $labels.tube }} of {{ $labels.job }}, which has {{ $value }} ready jobs"
          action: "Start its workers. If it has none, its name may be misspelt by those who put the jobs."

      # It needs the scrape job for /metrics/tubes. Set the 600 seconds to what your jobs may wait.
      - alert: BeanpoleLongWait
        expr: max by (job, tube) (beanpole_tube_head_wait_seconds{tube!~"trash[.].*"}) > 600
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "the next job of the tube {{ $labels.tube }} of {{ $labels.job }} has waited {{ $value | humanizeDuration }}"
          action: "Look whether workers watch the tube and whether it is paused, or add workers."
