# Unit tests of the rules: promtool test rules beanpole.test.yml
rule_files: [beanpole.rules.yml]
evaluation_interval: 15s
tests:
  - name: a healthy server raises nothing
    interval: 15s
    input_series:
      - { series: 'up{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_build_info{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_serving{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_keeps_up{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_member_heard{job="q",instance="a",member="2"}', values: '1x20' }
      - { series: 'beanpole_member_in_step{job="q",instance="a",member="2"}', values: '1x20' }
      - { series: 'beanpole_leader_changes_total{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_puts_refused_total{job="q",instance="a",reason="disk"}', values: '7x20' }
      - { series: 'beanpole_disk_free_bytes{job="q",instance="a"}', values: '9000x20' }
      - { series: 'beanpole_disk_kept_bytes{job="q",instance="a"}', values: '1000x20' }
      - { series: 'beanpole_limit{job="q",instance="a",name="tubes"}', values: '100x20' }
      - { series: 'beanpole_limit_used{job="q",instance="a",name="tubes"}', values: '80x20' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '5x20' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="buried"}', values: '0x20' }
      - { series: 'beanpole_last_backup_time_seconds{job="q",instance="a"}', values: '60x20' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '2x20' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '0+10x20' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="reserve"}', values: '0+10x20' }
      - { series: 'beanpole_job_timeouts_total{job="q",instance="a"}', values: '0+1x20' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q-tubes",instance="a",tube="mail"}', values: '600x20' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="mail",state="ready"}', values: '5x20' }
      - { series: 'beanpole_tube_watching{job="q-tubes",instance="a",tube="mail"}', values: '1x20' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="empty",state="ready"}', values: '0x20' }
      - { series: 'beanpole_tube_watching{job="q-tubes",instance="a",tube="empty"}', values: '0x20' }
    alert_rule_test:
      - { eval_time: 5m, alertname: BeanpoleDown, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleTargetsMissing, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleNotServing, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleCommandsWait, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleMemberNotHeard, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleMemberBehind, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleLeaderChanges, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpolePutsRefused, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleDiskNearlyFull, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleLimitNear, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleBackupOld, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleNoWorkers, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleStandsStill, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleJobsTimeOut, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleBuriedJobs, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleTubeUnwatched, exp_alerts: [] }
      - { eval_time: 5m, alertname: BeanpoleLongWait, exp_alerts: [] }

  - name: a member that was killed
    interval: 15s
    input_series:
      - { series: 'up{job="q",instance="a"}', values: '1x2 0x9' }
      - { series: 'beanpole_build_info{job="q",instance="a"}', values: '1x2 stale' }
    alert_rule_test:
      - eval_time: 1m30s
        alertname: BeanpoleDown
        exp_alerts:
          - exp_labels: { severity: critical, job: q, instance: a }
            exp_annotations:
              summary: "a is down"
              action: "Check that the process is running, and read its log. Clients of other members are not affected."

  - name: a member without a majority
    interval: 15s
    input_series:
      - { series: 'beanpole_serving{job="q",instance="a"}', values: '0x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleNotServing
        exp_alerts:
          - exp_labels: { severity: critical, job: q, instance: a }
            exp_annotations:
              summary: "a is not serving clients"
              action: "/readyz on its metrics port gives the cause: log replay, no quorum, or a stalled disk."

  - name: a disk that hangs
    interval: 15s
    input_series:
      - { series: 'beanpole_keeps_up{job="q",instance="a"}', values: '0x9' }
      - { series: 'beanpole_serving{job="q",instance="a"}', values: '1x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleCommandsWait
        exp_alerts:
          - exp_labels: { severity: critical, job: q, instance: a }
            exp_annotations:
              summary: "a serves reads, but writes are stalled"
              action: "Check whether its disk is stalled or full. In a cluster, also check for unreachable members."

  - name: a member that is cut off
    interval: 15s
    input_series:
      - { series: 'beanpole_member_heard{job="q",instance="a",member="2"}', values: '0x9' }
      - { series: 'beanpole_member_heard{job="q",instance="a",member="3"}', values: '1x9' }
      - { series: 'beanpole_serving{job="q",instance="a"}', values: '1x9' }
      - { series: 'beanpole_member_heard{job="q",instance="b",member="1"}', values: '0x9' }
      - { series: 'beanpole_member_heard{job="q",instance="b",member="3"}', values: '0x9' }
      - { series: 'beanpole_serving{job="q",instance="b"}', values: '0x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleMemberNotHeard
        exp_alerts:
          - exp_labels: { severity: critical, job: q, member: "2" }
            exp_annotations:
              summary: "member 2 of q is unreachable"
              action: "Restart or replace it: with two of three members left, the next failure loses the quorum."

  - name: a member that falls behind
    interval: 15s
    input_series:
      - { series: 'beanpole_member_heard{job="q",instance="a",member="3"}', values: '1x9' }
      - { series: 'beanpole_member_in_step{job="q",instance="a",member="3"}', values: '0x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleMemberBehind
        exp_alerts:
          - exp_labels: { severity: warning, job: q, member: "3" }
            exp_annotations:
              summary: "member 3 of q has over 1 s of replication lag"
              action: "Check its disk and network. Until it catches up, the failure of another member stalls writes."

  - name: leaders that change again and again
    interval: 15s
    input_series:
      - { series: 'beanpole_leader_changes_total{job="q",instance="a"}', values: '0+1x9 9x50' }
      - { series: 'beanpole_leader_changes_total{job="q",instance="b"}', values: '0+1x9 9x50' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleLeaderChanges
        exp_alerts:
          - exp_labels: { severity: warning, job: q }
            exp_annotations:
              summary: "q changed its leader more than 3 times in 10 minutes"
              action: "Check for packet loss, paused processes and slow disks. The members' logs say why."
      - { eval_time: 13m, alertname: BeanpoleLeaderChanges, exp_alerts: [] }

  - name: no memory for more jobs
    interval: 15s
    input_series:
      - { series: 'beanpole_puts_refused_total{job="q",instance="a",reason="memory"}', values: '0+5x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpolePutsRefused
        exp_alerts:
          - exp_labels: { severity: critical, job: q, reason: memory }
            exp_annotations:
              summary: "q refuses puts: memory"
              action: "The log gives the cause. Add workers or delete jobs, or raise the limit: memory, disk space, or the tube's max_jobs."

  - name: a client that sends malformed puts
    interval: 15s
    input_series:
      - { series: 'beanpole_puts_refused_total{job="q",instance="a",reason="malformed"}', values: '0+5x9' }
    alert_rule_test:
      - { eval_time: 1m, alertname: BeanpolePutsRefused, exp_alerts: [] }

  - name: DNS fails permanently for one member, and briefly for another
    interval: 1m
    input_series:
      - { series: 'beanpole_dns_lookup_failures_total{job="q",instance="a"}', values: '0+1x12' }
      - { series: 'beanpole_dns_lookup_failures_total{job="q",instance="b"}', values: '0 50x11' }
    alert_rule_test:
      - eval_time: 12m
        alertname: BeanpoleDnsFailing
        exp_alerts:
          - exp_labels: { severity: warning, job: q, instance: a }
            exp_annotations:
              summary: "a cannot resolve the names of members"
              action: "Fix name resolution before a member restarts or changes its address."

  - name: a disk that fills up
    interval: 15s
    input_series:
      - { series: 'beanpole_disk_free_bytes{job="q",instance="a"}', values: '1500x9' }
      - { series: 'beanpole_disk_kept_bytes{job="q",instance="a"}', values: '1000x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: q, instance: a }
            exp_annotations:
              summary: "the disk of a is nearly full"
              action: "Free disk space: puts are refused before half of the remaining space is used."

  - name: a disk that keeps damaging files, beside one that is repaired
    interval: 1m
    input_series:
      - { series: 'beanpole_damaged_files{job="q",instance="a"}', values: '1x5 stale 1x15' }
      - { series: 'beanpole_damage_incidents{job="q",instance="a"}', values: '3x20' }
      - { series: 'beanpole_damaged_files{job="q",instance="b"}', values: '1x10 0x10' }
      - { series: 'beanpole_damage_incidents{job="q",instance="b"}', values: '2x20' }
    alert_rule_test:
      - eval_time: 10m
        alertname: BeanpoleFileDamaged
      - eval_time: 16m
        alertname: BeanpoleFileDamaged
        exp_alerts:
          - exp_labels: { severity: warning, job: q, instance: a }
            exp_annotations:
              summary: "a has a damaged file that is not repaired yet"
              action: "Run `beanpole cluster status`, which says what the repair needs."
      - eval_time: 1m
        alertname: BeanpoleDiskFailing
        exp_alerts:
          - exp_labels: { severity: warning, job: q, instance: a }
            exp_annotations:
              summary: "the disk of a keeps damaging files"
              action: "Replace the member, with another disk. It does not repair itself again."

  - name: clients that leave tubes behind
    interval: 15s
    input_series:
      - { series: 'beanpole_limit{job="q",instance="a",name="tubes"}', values: '100x9' }
      - { series: 'beanpole_limit_used{job="q",instance="a",name="tubes"}', values: '90x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleLimitNear
        exp_alerts:
          - exp_labels: { severity: warning, job: q, name: tubes }
            exp_annotations:
              summary: "q has used 90% of its limit of tubes"
              action: "Check for clients that leak tubes or connections, or raise the limit with `beanpole cluster limits`. For tokens, see the runbook."

  - name: workers that are gone
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '5x9' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '0x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleNoWorkers
        exp_alerts:
          - exp_labels: { severity: critical, job: q }
            exp_annotations:
              summary: "q has 5 ready jobs and no worker"
              action: "Start the workers, and find out why they stopped."

  - name: workers that watch other tubes
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '5x9' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="reserved"}', values: '0x9' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '2x9' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '9x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleStandsStill
        exp_alerts:
          - exp_labels: { severity: critical, job: q }
            exp_annotations:
              summary: "q has 5 ready jobs, and its workers reserve none"
              action: "Check which tubes the workers watch, and whether tubes are paused."

  - name: workers that are quick, and pause between jobs
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '5x9' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="reserved"}', values: '0x9' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '2x9' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '0+1x9' }
    alert_rule_test:
      - { eval_time: 2m, alertname: BeanpoleStandsStill, exp_alerts: [] }

  - name: jobs that always time out
    interval: 15s
    input_series:
      - { series: 'beanpole_job_timeouts_total{job="q",instance="a"}', values: '0+5x9' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '0+9x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleJobsTimeOut
        exp_alerts:
          - exp_labels: { severity: warning, job: q }
            exp_annotations:
              summary: "timeouts in q exceed 10% of finished jobs"
              action: "Workers hang or crash, or the TTR is too short. Each of these jobs is retried."

  # Tests begin in 1970, so this backup is from 1969.
  - name: backups that have ended, and a server that was restarted since
    interval: 15s
    input_series:
      - { series: 'beanpole_last_backup_time_seconds{job="q",instance="a"}', values: '-93540x2 stale' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleBackupOld
        exp_alerts:
          - exp_labels: { severity: warning, job: q }
            exp_annotations:
              summary: "the last backup of q is 1d 2h 0m 0s old"
              action: "Check that `beanpole backup` is scheduled, and read its exit status and output."

  - name: jobs that were buried
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="buried"}', values: '3x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleBuriedJobs
        exp_alerts:
          - exp_labels: { severity: info, job: q, state: buried }
            exp_annotations:
              summary: "3 jobs of q are buried"
              action: "Inspect them with `beanpole tube failed`, and retry them with `beanpole tube retry`."

  - name: a dead letter raises one alert, with idle workers or without any
    interval: 15s
    input_series:
      - { series: 'up{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_build_info{job="q",instance="a"}', values: '1x20' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '1x20' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="reserved"}', values: '0x20' }
      - { series: 'beanpole_jobs_backlog{job="q",instance="a",state="ready"}', values: '0x20' }
      - { series: 'beanpole_jobs_dead_lettered{job="q",instance="a",state="ready"}', values: '1x20' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '2x10 0x9' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '9x20' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="failed",state="ready"}', values: '1x20' }
      - { series: 'beanpole_tube_watching{job="q-tubes",instance="a",tube="failed"}', values: '0x20' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q-tubes",instance="a",tube="failed"}', values: '3600x20' }
      - { series: 'beanpole_tube_dead_letter{job="q-tubes",instance="a",tube="failed"}', values: '1x20' }
    promql_expr_test:
      - expr: group by (alertname, alertstate) (max_over_time(ALERTS{alertstate="firing"}[5m]))
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="BeanpoleJobsFailed",alertstate="firing"}', value: 1 }]

  - name: a backlog is reported beside dead letters
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '7x9' }
      - { series: 'beanpole_jobs{job="q",instance="a",state="reserved"}', values: '0x9' }
      - { series: 'beanpole_jobs_backlog{job="q",instance="a",state="ready"}', values: '5x9' }
      - { series: 'beanpole_connections_workers{job="q",instance="a"}', values: '2x9' }
      - { series: 'beanpole_commands_total{job="q",instance="a",command="delete"}', values: '9x9' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="mail",state="ready"}', values: '5x9' }
      - { series: 'beanpole_tube_dead_letter{job="q-tubes",instance="a",tube="mail"}', values: '0x9' }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",job!=""})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="BeanpoleStandsStill"}', value: 1 }
          - { labels: '{alertname="BeanpoleTubeUnwatched"}', value: 1 }

  - name: all members vanish from service discovery, as do all agents and one member of another cluster
    interval: 15s
    input_series:
      - { series: 'up{job="q",instance="a"}', values: '1x2 stale' }
      - { series: 'beanpole_build_info{job="q",instance="a"}', values: '1x2 stale' }
      - { series: 'up{job="agents",instance="b"}', values: '1x2 stale' }
      - { series: 'beanpole_build_info{job="agents",instance="b"}', values: '1x2 stale' }
      - { series: 'beanpole_dial_failures_total{job="agents",instance="b"}', values: '0x2 stale' }
      - { series: 'up{job="other",instance="c"}', values: '1x2 stale' }
      - { series: 'beanpole_build_info{job="other",instance="c"}', values: '1x2 stale' }
      - { series: 'up{job="other",instance="d"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 3m
        alertname: BeanpoleTargetsMissing
        exp_alerts:
          - exp_labels: { severity: critical, job: q }
            exp_annotations:
              summary: "Prometheus finds no member of q"
              action: "Check that the members exist, and that service discovery lists them. No other alert can fire for them."

  - name: no member was ever discovered
    interval: 15s
    input_series:
      - { series: 'up{job="node",instance="a"}', values: '1x9' }
    alert_rule_test:
      - { eval_time: 1m, alertname: BeanpoleTargetsMissing, exp_alerts: [] }
      - eval_time: 2m
        alertname: BeanpoleTargetsMissing
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Prometheus finds no member of any beanpole cluster"
              action: "Check that the members exist, and that service discovery lists them. No other alert can fire for them."

  - name: a tube that nobody watches
    interval: 15s
    input_series:
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="mial",state="ready"}', values: '3x9' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="mail",state="ready"}', values: '3x9' }
      - { series: 'beanpole_tube_watching{job="q-tubes",instance="a",tube="mial"}', values: '0x9' }
      - { series: 'beanpole_tube_watching{job="q-tubes",instance="a",tube="mail"}', values: '2x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleTubeUnwatched
        exp_alerts:
          - exp_labels: { severity: warning, job: q-tubes, tube: mial }
            exp_annotations:
              summary: "no worker watches the tube mial of q-tubes, which has 3 ready jobs"
              action: "Start its workers. If it has none, check the tube name in the producers."

  - name: a tube whose jobs wait for long
    interval: 15s
    input_series:
      - { series: 'beanpole_tube_head_wait_seconds{job="q-tubes",instance="a",tube="mail"}', values: '3600x9' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q-tubes",instance="b",tube="mail"}', values: '3599x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleLongWait
        exp_alerts:
          - exp_labels: { severity: warning, job: q-tubes, tube: mail }
            exp_annotations:
              summary: "the next job of the tube mail of q-tubes has waited 1h 0m 0s"
              action: "Check that workers watch the tube and that it is not paused, or add workers."

  - name: a certificate that expires soon
    interval: 15s
    input_series:
      - { series: 'beanpole_certificate_remaining_seconds{job="q",instance="a"}', values: '172800x9' }
      - { series: 'beanpole_certificate_remaining_seconds{job="q",instance="b"}', values: '31536000x9' }
    alert_rule_test:
      - eval_time: 1m
        alertname: BeanpoleCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: q, instance: a }
            exp_annotations:
              summary: "the certificate of a expires in 2d 0h 0m 0s"
              action: "Renew the certificate; it is reloaded without a restart. Peers reject an expired one."

  - name: jobs in the trash of the console wait for nobody
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="q",instance="a",state="ready"}', values: '5x20' }
      - { series: 'beanpole_tube_jobs{job="q-tubes",instance="a",tube="trash.mail",state="ready"}', values: '5x20' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q-tubes",instance="a",tube="trash.mail"}', values: '3600x20' }
    alert_rule_test:
      - { eval_time: 2m, alertname: BeanpoleNoWorkers, exp_alerts: [] }
      - { eval_time: 2m, alertname: BeanpoleTubeUnwatched, exp_alerts: [] }
      - { eval_time: 2m, alertname: BeanpoleLongWait, exp_alerts: [] }

  - name: a limit raises no alert, but a forgotten pause does
    interval: 15s
    input_series:
      - { series: 'beanpole_jobs{job="limited",instance="a",state="ready"}', values: '5x20' }
      - { series: 'beanpole_jobs{job="limited",instance="a",state="reserved"}', values: '0x20' }
      - { series: 'beanpole_connections_workers{job="limited",instance="a"}', values: '2x20' }
      - { series: 'beanpole_commands_total{job="limited",instance="a",command="delete"}', values: '7x20' }
      - { series: 'beanpole_backlog_rate_limited{job="limited",instance="a"}', values: '1x15 0x3' }
      - { series: 'beanpole_tube_head_wait_seconds{job="limited",instance="a",tube="mail"}', values: '3600x20' }
      - { series: 'beanpole_tube_held{job="limited",instance="a",tube="mail",rule="rate"}', values: '1x15 stale' }
      - { series: 'beanpole_jobs{job="paused",instance="a",state="ready"}', values: '5x20' }
      - { series: 'beanpole_jobs{job="paused",instance="a",state="reserved"}', values: '0x20' }
      - { series: 'beanpole_connections_workers{job="paused",instance="a"}', values: '2x20' }
      - { series: 'beanpole_commands_total{job="paused",instance="a",command="delete"}', values: '7x20' }
      - { series: 'beanpole_backlog_rate_limited{job="paused",instance="a"}', values: '0x20' }
      - { series: 'beanpole_tube_head_wait_seconds{job="paused",instance="a",tube="mail"}', values: '3600x20' }
      - { series: 'beanpole_tube_held{job="paused",instance="a",tube="mail",rule="pause"}', values: '1x15 stale' }
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, job) (ALERTS{alertname=~"BeanpoleStandsStill|BeanpoleLongWait"})
        exp_samples:
          - { labels: '{alertname="BeanpoleStandsStill",job="paused"}', value: 1 }
          - { labels: '{alertname="BeanpoleLongWait",job="paused"}', value: 1 }

  - name: a tube waits for a worker that is busy with another one, but not for ever
    interval: 15s
    input_series:
      - { series: 'beanpole_tube_jobs{job="q",instance="a",tube="high",state="reserved"}', values: '1x30' }
      - { series: 'beanpole_tube_jobs{job="q",instance="a",tube="mail",state="ready"}', values: '1x30' }
      - { series: 'beanpole_tube_watching{job="q",instance="a",tube="mail"}', values: '0x30' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q",instance="a",tube="mail"}', values: '0+15x30' }
    alert_rule_test:
      - { eval_time: 5m, alertname: BeanpoleTubeUnwatched, exp_alerts: [] }
      - eval_time: 6m
        alertname: BeanpoleTubeUnwatched
        exp_alerts:
          - exp_labels: { severity: warning, job: q, tube: mail }
            exp_annotations:
              summary: "no worker watches the tube mail of q, which has 1 ready jobs"
              action: "Start its workers. If it has none, check the tube name in the producers."

  - name: a tube that is held back needs no watcher
    interval: 15s
    input_series:
      - { series: 'beanpole_tube_jobs{job="q",instance="a",tube="low",state="ready"}', values: '8x20' }
      - { series: 'beanpole_tube_watching{job="q",instance="a",tube="low"}', values: '0x20' }
      - { series: 'beanpole_tube_head_wait_seconds{job="q",instance="a",tube="low"}', values: '0+15x20' }
      - { series: 'beanpole_tube_held{job="q",instance="a",tube="low",rule="rate"}', values: '1x20' }
    alert_rule_test:
      - { eval_time: 4m, alertname: BeanpoleTubeUnwatched, exp_alerts: [] }

  - name: a crash loop raises an alert although each crash interrupts its report
    interval: 15s
    input_series:
      - { series: 'beanpole_problem{job="q",instance="a",kind="crash-loop"}', values: '1 1 0 1 0 1 1 0 1 0' }
    promql_expr_test:
      - expr: group by (kind) (ALERTS{alertname="BeanpoleProblem",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{kind="crash-loop"}', value: 1 }]

  - name: a rolling reboot raises no alert, unless its last member stays away
    interval: 15s
    input_series:
      - { series: 'beanpole_problem{job="q",instance="a",kind="unreachable"}', values: '_x3 1x15' }
      - { series: 'beanpole_problem{job="q",instance="b",kind="unreachable"}', values: '1x2 stale _x2 1x12' }
      - { series: 'beanpole_process_start_time_seconds{job="q",instance="a"}', values: '_x3 45x15' }
      - { series: 'beanpole_process_start_time_seconds{job="q",instance="b"}', values: '_x6 90x12' }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertname="BeanpoleProblem",alertstate="firing"}[3m])
        eval_time: 3m
        exp_samples: []
      - expr: group by (kind) (ALERTS{alertname="BeanpoleProblem",alertstate="firing"})
        eval_time: 4m
        exp_samples: [{ labels: '{kind="unreachable"}', value: 1 }]
