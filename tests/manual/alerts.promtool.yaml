# `promtool test rules`: tests of docs/alerts.yaml on a cluster of three, with one sample a minute.
rule_files: [../../docs/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster in which only one agent knows the snapshot and margin metrics
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="a"}', values: '1x60'}
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="b"}', values: '1x60'}
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="c"}', values: '1x60'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="a"}', values: '1x60'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="b"}', values: '1x60'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="c"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_quorum_margin{job="prod",instance="a"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_quorum_margin{job="prod",instance="b"}', values: '1x60'}
      - {series: 'etcd_asg_agent_generation{job="prod",instance="a"}', values: '1x60'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="prod",instance="a"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="prod",instance="b"}', values: '3000x60'}
      - {series: 'etcd_asg_agent_hold{job="prod",instance="a"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_recovery_blockers{job="prod",instance="c"}', values: '2x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdNoQuorum, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdQuorumAtRisk, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdRecoveryWaits, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdNoSnapshot, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdSnapshotOld, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdAgentsAbsent, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdNewGeneration, exp_alerts: []}
      - {eval_time: 8m, alertname: EtcdHoldForgotten, exp_alerts: []}

  - name: no member sees a leader or answers, while another cluster has a leader
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="a:9379"}', values: '1x30'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="a:9379"}', values: '0x30'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="b"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_recovery_blockers{job="prod",instance="a:9379"}', values: '1x30'}
      - {series: 'etcd_asg_agent_build_info{job="other",instance="d"}', values: '1x30'}
      - {series: 'etcd_asg_agent_has_leader{job="other",instance="d"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 1m, alertname: EtcdNoQuorum, exp_alerts: []}
      - eval_time: 3m
        alertname: EtcdNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: "No member of prod sees a leader: writes fail."
              description: "No member sees a leader."
              impact: "Without a quorum, clients can neither write nor read current data."
              first_step: "Run `etcd-asg-agent status`: it names the missing members, and what a recovery waits for. Restart no etcd."
              runbook: "docs/operate.md#etcdnoquorum"
              runbook_url: "http://a:9379/runbook#etcdnoquorum"
              cloudwatch: no-quorum
      - eval_time: 6m
        alertname: EtcdRecoveryWaits
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: "prod has no quorum, and its recovery is blocked: `status` lists the blockers."
              description: "The quorum is lost, but the missing members might still return. Starting a new cluster now could cause split-brain, so the agents wait."
              impact: "Writes fail until the blockers are gone."
              first_step: "Run `etcd-asg-agent status`. Restart no etcd."
              runbook: "docs/operate.md#etcdrecoverywaits"
              runbook_url: "http://a:9379/runbook#etcdrecoverywaits"

  - name: a group that has handed its cluster over, one whose voters are all unmanaged, and one that has lost those
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="gone",instance="a:9379"}', values: '1x90'}
      - {series: 'etcd_asg_agent_handover_phase{job="gone",instance="a:9379",phase="handed-over"}', values: '1x90'}
      - {series: 'etcd_asg_agent_blocked{job="gone",instance="a:9379",reason="handover"}', values: '1x90'}
      - {series: 'etcd_asg_agent_quorum_margin{job="gone",instance="a:9379"}', values: '0x90'}
      - {series: 'etcd_asg_agent_members{job="gone",instance="a:9379",state="unstarted"}', values: '1x90'}
      - {series: 'etcd_asg_agent_hazard{job="gone",instance="a:9379",hazard="any"}', values: '1x90'}
      - {series: 'etcd_asg_agent_unknown_reads_total{job="gone",instance="a:9379",door="etcd",ignorance="unreachable"}', values: '0+30x90'}
      - {series: 'etcd_asg_agent_recovery_blockers{job="gone",instance="a:9379"}', values: '1x90'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="gone",instance="a:9379"}', values: '0x90'}
      - {series: 'etcd_asg_agent_drill_last_result{job="gone",instance="a:9379",result="skipped"}', values: '1x90'}
      - {series: 'etcd_asg_agent_build_info{job="joining",instance="a:9379"}', values: '1x90'}
      - {series: 'etcd_asg_agent_unmanaged_members{job="joining",instance="a:9379"}', values: '3x90'}
      - {series: 'etcd_asg_agent_cluster_health{job="joining",instance="a:9379",health="degraded"}', values: '1x90'}
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="a:9379"}', values: '1x90'}
      - {series: 'etcd_asg_agent_handover_phase{job="prod",instance="a:9379",phase="handed-over"}', values: '0x90'}
      - {series: 'etcd_asg_agent_handover_phase{job="prod",instance="a:9379",phase="shared"}', values: '1x90'}
      - {series: 'etcd_asg_agent_unmanaged_members{job="prod",instance="a:9379"}', values: '3x90'}
      - {series: 'etcd_asg_agent_cluster_health{job="prod",instance="a:9379",health="degraded"}', values: '0x90'}
    alert_rule_test:
      - {eval_time: 80m, alertname: EtcdRecoveryWaits, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdInstanceCannotJoin, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdQuorumAtRisk, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdMemberMissing, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdQuorumEndangered, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdAgentCannotTell, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdNoSnapshot, exp_alerts: []}
      - {eval_time: 80m, alertname: EtcdDrillOld, exp_alerts: []}
      - eval_time: 80m
        alertname: EtcdNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: "No member of prod sees a leader: writes fail."
              description: "No member sees a leader."
              impact: "Without a quorum, clients can neither write nor read current data."
              first_step: "Run `etcd-asg-agent status`: it names the missing members, and what a recovery waits for. Restart no etcd."
              runbook: "docs/operate.md#etcdnoquorum"
              runbook_url: "http://a:9379/runbook#etcdnoquorum"
              cloudwatch: no-quorum

  - name: two agents name a stalled voter, and one names another for a moment
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_voter_stalled{job="prod",instance="a",voter="i-c"}', values: '1x5'}
      - {series: 'etcd_asg_agent_voter_stalled{job="prod",instance="b",voter="i-c"}', values: '1x5'}
      - {series: 'etcd_asg_agent_voter_stalled{job="prod",instance="b",voter="i-a"}', values: '_x5 1'}
    promql_expr_test:
      - expr: count by (voter) (ALERTS{alertstate="firing",alertname="EtcdVoterStalled"})
        eval_time: 5m
        exp_samples:
          - {labels: '{voter="i-c"}', value: 1}

  - name: only a standby learner is left, whose view of the leader is unknown
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="d"}', values: '1x30'}
      - {series: 'etcd_asg_agent_learner{job="prod",instance="d"}', values: '1x30'}
      - {series: 'etcd_asg_agent_has_leader{job="prod",instance="d"}', values: 'NaN+0x30'}
      - {series: 'etcd_asg_agent_recovery_blockers{job="prod",instance="d"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="EtcdNoQuorum"}', value: 1}
          - {labels: '{alertname="EtcdRecoveryWaits"}', value: 1}

  - name: an operator alert names its runbook entry
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_needs_human_reason{job="prod",instance="a",reason="disk-full"}', values: '1x10'}
      - {series: 'etcd_asg_agent_needs_human_reason{job="prod",instance="a",reason="port-taken"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 2m
        alertname: EtcdAgentNeedsHuman
        exp_alerts:
          - exp_labels: {severity: critical, job: prod, instance: a, reason: disk-full}
            exp_annotations:
              summary: "The agent on a has stopped acting and needs an operator: disk-full."
              description: "An agent has found something that it cannot repair safely. The label `reason` names the runbook's entry."
              impact: "Clients may be affected, and the agents cannot repair this."
              first_step: "Run `etcd-asg-agent status` on that instance, and follow its steps."
              runbook: "docs/operate.md#disk-full"
              runbook_url: "docs/operate.md#disk-full"

  - name: a kept volume is missing
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_needs_human_reason{job="prod",instance="a",reason="volume-missing"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 2m
        alertname: EtcdAgentNeedsHuman
        exp_alerts:
          - exp_labels: {severity: critical, job: prod, instance: a, reason: volume-missing}
            exp_annotations:
              summary: "The agent on a has stopped acting and needs an operator: volume-missing."
              description: "An agent has found something that it cannot repair safely. The label `reason` names the runbook's entry."
              impact: "Clients may be affected, and the agents cannot repair this."
              first_step: "Run `etcd-asg-agent status` on that instance, and follow its steps."
              runbook: "docs/operate.md#volume-missing"
              runbook_url: "docs/operate.md#volume-missing"

  - name: a new generation without a snapshot, a failed restore test, waiting agents and a hold
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_generation{job="prod",instance="a"}', values: '1x59 2x240'}
      - {series: 'etcd_asg_agent_generation{job="prod",instance="b"}', values: '0x59 2x240'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="prod",instance="a"}', values: '0x300'}
      - {series: 'etcd_asg_agent_drill_last_result{job="prod",instance="a",result="failed"}', values: '1x300'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="b",reason="learner-slot"}', values: '1x300'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="b",reason="hold"}', values: '0x300'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="d",reason="veto"}', values: '1x300'}
      - {series: 'etcd_asg_agent_certificate_expiry_timestamp_seconds{job="prod",instance="a"}', values: '80000x300'}
      - {series: 'etcd_asg_agent_certificate_expiry_timestamp_seconds{job="prod",instance="b"}', values: '600000x300'}
      - {series: 'etcd_asg_agent_authority_expiry_timestamp_seconds{job="prod",instance="a"}', values: '100000000x300'}
      - {series: 'etcd_asg_agent_etcd_reload_due{job="prod",instance="a"}', values: '1x300'}
      - {series: 'etcd_asg_agent_certificate_expires_soon{job="prod",instance="a"}', values: '1x300'}
      - {series: 'etcd_asg_agent_certificate_expires_soon{job="prod",instance="b"}', values: '0x300'}
      - {series: 'etcd_asg_agent_tls_failing{job="prod",instance="a",port="client"}', values: '1x300'}
      - {series: 'etcd_asg_agent_tls_failing{job="prod",instance="a",port="peer"}', values: '0x300'}
      - {series: 'etcd_asg_agent_tls_failing{job="prod",instance="b",port="peer"}', values: '1x300'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="e",reason="maintenance"}', values: '1x300'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="c",reason="leaving"}', values: '1x300'}
      - {series: 'etcd_asg_agent_members{job="prod",instance="a",state="unreachable"}', values: '1x300'}
      - {series: 'etcd_asg_agent_members{job="prod",instance="b",state="unreachable"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_hold{job="prod",instance="a"}', values: '1x300'}
      - {series: 'etcd_asg_agent_vetoes_total{job="prod",instance="a"}', values: '0+1x300'}
      - {series: 'etcd_asg_agent_tasks_total{job="prod",instance="a",task="Drill",outcome="failed"}', values: '0+1x300'}
      - {series: 'etcd_asg_agent_last_successful_loop_timestamp_seconds{job="prod",instance="a"}', values: '0x300'}
      - {series: 'etcd_asg_agent_quorum_margin{job="prod",instance="a"}', values: '0x300'}
    promql_expr_test:
      - expr: sort_desc(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="EtcdInstanceCannotJoin"}', value: 1}
          - {labels: '{alertname="EtcdInstanceCannotLeave"}', value: 1}
          - {labels: '{alertname="EtcdAgentBlocked"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseFull"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpires"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiresSoon"}', value: 1}
          - {labels: '{alertname="EtcdClientTlsFails"}', value: 1}
          - {labels: '{alertname="EtcdPeerTlsFails"}', value: 1}
          - {labels: '{alertname="EtcdReloadWaits"}', value: 1}
          - {labels: '{alertname="EtcdNewGeneration"}', value: 1}
          - {labels: '{alertname="EtcdNoSnapshot"}', value: 1}
          - {labels: '{alertname="EtcdDrillFailed"}', value: 1}
          - {labels: '{alertname="EtcdMemberMissing"}', value: 1}
          - {labels: '{alertname="EtcdQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="EtcdAgentVetoed"}', value: 1}
          - {labels: '{alertname="EtcdTasksFail"}', value: 1}
          - {labels: '{alertname="EtcdAgentStuck"}', value: 1}
          - {labels: '{alertname="EtcdAgentsAbsent"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing",alertname=~"EtcdHoldForgotten|EtcdNewGeneration"})
        eval_time: 250m
        exp_samples:
          - {labels: '{alertname="EtcdHoldForgotten"}', value: 1}

  - name: vanished backups that one agent knows of, none, and those of a cluster that was handed over
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_backups_vanished{job="prod",instance="a"}', values: '0x4 1x4 0x4'}
      - {series: 'etcd_asg_agent_backups_vanished{job="prod",instance="b"}', values: '0x14'}
      - {series: 'etcd_asg_agent_backups_vanished{job="prod",instance="c"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_backups_vanished{job="stage",instance="d"}', values: '0x14'}
      - {series: 'etcd_asg_agent_backups_vanished{job="old",instance="e"}', values: '1x14'}
      - {series: 'etcd_asg_agent_handover_phase{job="old",instance="e",phase="handed-over"}', values: '1x14'}
    promql_expr_test:
      - {expr: &vanished 'count by (job) (ALERTS{alertname="EtcdBackupsVanished",alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - {expr: *vanished, eval_time: 5m, exp_samples: [{labels: '{job="prod"}', value: 1}]}
      - {expr: *vanished, eval_time: 10m, exp_samples: []}

  - name: copies that lag, are empty, unknown or ended, or lack objects; and those that keep up with their bucket
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="late",instance="a",missing="none"}', values: '1000x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="late",instance="a"}', values: '1x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="empty",instance="a",missing="none"}', values: 'Inf+0x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="empty",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="older",instance="a",missing="older"}', values: '0x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="older",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="failed",instance="a",missing="failed"}', values: 'NaN+0x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="failed",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="fine",instance="a",missing="none"}', values: '30x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="fine",instance="a"}', values: '1x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="hourly",instance="a",missing="none"}', values: '3000x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="hourly",instance="a"}', values: '3000x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="unknown",instance="a",missing="none"}', values: 'NaN+0x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="unknown",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="ended",instance="a",missing="none"}', values: '0 stale'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="ended",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_copy_lag_seconds{job="deleted",instance="a",missing="none"}', values: '0 stale'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="without",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: &copy 'count by (job) (ALERTS{alertname="EtcdCopyBehind",alertstate="firing"})', eval_time: 14m, exp_samples: []}
      - expr: *copy
        eval_time: 18m
        exp_samples:
          - {labels: '{job="late"}', value: 1}
          - {labels: '{job="empty"}', value: 1}
          - {labels: '{job="unknown"}', value: 1}
          - {labels: '{job="ended"}', value: 1}
          - {labels: '{job="older"}', value: 1}
          - {labels: '{job="failed"}', value: 1}

  - name: a recent exception, one before the first scrape, and one long ago
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_exceptions_total{job="prod",instance="a",where="rule"}', values: '0x24 1x5'}
      - {series: 'etcd_asg_agent_exceptions_total{job="prod",instance="b",where="read"}', values: '_x25 1x5'}
      - {series: 'process_start_time_seconds{job="prod",instance="b"}', values: '_x25 1490x5'}
      - {series: 'etcd_asg_agent_exceptions_total{job="prod",instance="c",where="read"}', values: '1x30'}
      - {series: 'process_start_time_seconds{job="prod",instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="EtcdAgentExceptions"})
        eval_time: 30m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="b"}', value: 1}

  # The last test is almost two days old at the start.
  - name: restore tests that are overdue, or were skipped
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="fine",instance="a"}', values: '-172000x20 1200x80'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="fine",instance="b"}', values: '-172000x100'}
      - {series: 'etcd_asg_agent_drill_last_result{job="fine",instance="a",result="skipped"}', values: '0x100'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="unwanted",instance="a"}', values: 'NaN+0x100'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="overdue",instance="a"}', values: '-172000x100'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="small",instance="a"}', values: '60+60x100'}
      - {series: 'etcd_asg_agent_drill_last_result{job="small",instance="a",result="skipped"}', values: '1x100'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="EtcdDrillOld"})
        eval_time: 70m
        exp_samples: [{labels: '{job="small"}', value: 1}]
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="EtcdDrillOld"})
        eval_time: 100m
        exp_samples: [{labels: '{job="small"}', value: 1}, {labels: '{job="overdue"}', value: 1}]

  # One job per case, with the time of the newest snapshot and of each agent's oldest unsaved write.
  - name: a snapshot is old if it lacks old writes, even if agents restart or do not read it
    interval: 1m
    input_series:
      # Constant writes and a snapshot every minute: no agent is ever up to date.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="busy",instance="a"}', values: '60+60x400'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="busy",instance="b"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="busy",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="busy",instance="b"}', values: '60x400'}
      # Idle: one agent is up to date, one has not read the newest manifest, and one is a learner.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="idle",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="idle",instance="a"}', values: '0x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="idle",instance="b"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="idle",instance="c"}', values: 'NaN+0x400'}
      # Writes resume after three idle hours, and are an hour old at 240m.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="rested",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="rested",instance="a"}', values: '0x179 10800x220'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="rested",instance="b"}', values: '0x179 10800x220'}
      # The same, and saved within a minute.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="saved",instance="a"}', values: '60x180 10860+60x219'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="saved",instance="a"}', values: '0x179 10800x220'}
      # Snapshots fail. One agent restarts after an hour, one keeps restarting, and one etcd was cut off while up to date.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="failing",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="failing",instance="b"}', values: '60x60 NaN+0x340'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="failing",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="failing",instance="b"}', values: '60x60 3660x340'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="failing",instance="c"}', values: '60+60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="failing",instance="d"}', values: '0 NaN+0x400'}
      # Snapshots fail, and every agent restarts at 90m and counts from there.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="restarted",instance="a"}', values: '60x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="restarted",instance="a"}', values: '60x89 5400x310'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="restarted",instance="b"}', values: '60x89 5400x310'}
      # The instance that took the snapshots is terminated, and the next one takes over.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="taken-over",instance="a"}', values: '60+60x60 stale'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="taken-over",instance="b"}', values: '60x67 4080+60x332'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="taken-over",instance="a"}', values: '60x60 stale'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="taken-over",instance="b"}', values: '60x400'}
      # A generation without a snapshot raises EtcdNoSnapshot instead.
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="anew",instance="a"}', values: '0x400'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="anew",instance="a"}', values: '60x400'}
    alert_rule_test:
      - {eval_time: 71m, alertname: EtcdSnapshotOld, exp_alerts: []}
      - eval_time: 72m
        alertname: EtcdSnapshotOld
        exp_alerts:
          - exp_labels: {severity: warning, job: failing}
            exp_annotations:
              summary: "The newest snapshot of failing is 1h 11m 0s old, and lacks later writes."
              description: "Clients have written, but no snapshot has followed for an hour, or for three times `snapshots.interval` if that is longer. If every disk is lost, only the log archive has those writes, and its replay takes longer the older the snapshot is. An idle cluster does not raise this alert."
              impact: "Clients are not affected, but a recovery would take longer or lose more."
              first_step: "Run `journalctl -u etcd-asg-agent -p warning` on each instance: its lines `task ended` say why. Then run `etcd-asg-agent snapshot take`."
              runbook: "docs/operate.md#etcdsnapshotold"
              runbook_url: "docs/operate.md#etcdsnapshotold"
          - exp_labels: {severity: warning, job: restarted}
            exp_annotations:
              summary: "The newest snapshot of restarted is 1h 11m 0s old, and lacks later writes."
              description: "Clients have written, but no snapshot has followed for an hour, or for three times `snapshots.interval` if that is longer. If every disk is lost, only the log archive has those writes, and its replay takes longer the older the snapshot is. An idle cluster does not raise this alert."
              impact: "Clients are not affected, but a recovery would take longer or lose more."
              first_step: "Run `journalctl -u etcd-asg-agent -p warning` on each instance: its lines `task ended` say why. Then run `etcd-asg-agent snapshot take`."
              runbook: "docs/operate.md#etcdsnapshotold"
              runbook_url: "docs/operate.md#etcdsnapshotold"
    promql_expr_test:
      - expr: &firing count by (job) (ALERTS{alertstate="firing",alertname="EtcdSnapshotOld"})
        eval_time: 100m
        exp_samples: [{labels: '{job="failing"}', value: 1}]
      - expr: *firing
        eval_time: 170m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="restarted"}', value: 1}]
      - expr: *firing
        eval_time: 250m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="restarted"}', value: 1}]
      - expr: *firing
        eval_time: 390m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="restarted"}', value: 1}, {labels: '{job="rested"}', value: 1}]
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="EtcdNoSnapshot"})
        eval_time: 100m
        exp_samples: [{labels: '{job="anew"}', value: 1}]

  # The quarantine alerts when it exceeds the free space, or is not empty on a disk that is 80 % full.
  - interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_quarantine_bytes{instance="large"}', values: '50+0x20'}
      - {series: 'etcd_asg_agent_disk_free_bytes{instance="large"}', values: '40+0x20'}
      - {series: 'etcd_asg_agent_disk_size_bytes{instance="large"}', values: '100+0x20'}
      - {series: 'etcd_asg_agent_quarantine_bytes{instance="tight"}', values: '5+0x20'}
      - {series: 'etcd_asg_agent_disk_free_bytes{instance="tight"}', values: '15+0x20'}
      - {series: 'etcd_asg_agent_disk_size_bytes{instance="tight"}', values: '100+0x20'}
      - {series: 'etcd_asg_agent_quarantine_bytes{instance="roomy"}', values: '20+0x20'}
      - {series: 'etcd_asg_agent_disk_free_bytes{instance="roomy"}', values: '70+0x20'}
      - {series: 'etcd_asg_agent_disk_size_bytes{instance="roomy"}', values: '100+0x20'}
      - {series: 'etcd_asg_agent_quarantine_bytes{instance="empty"}', values: '0+0x20'}
      - {series: 'etcd_asg_agent_disk_free_bytes{instance="empty"}', values: '10+0x20'}
      - {series: 'etcd_asg_agent_disk_size_bytes{instance="empty"}', values: '100+0x20'}
      - {series: 'etcd_asg_agent_quarantine_bytes{instance="unknown"}', values: 'NaN+0x20'}
      - {series: 'etcd_asg_agent_disk_free_bytes{instance="unknown"}', values: '10+0x20'}
      - {series: 'etcd_asg_agent_disk_size_bytes{instance="unknown"}', values: '100+0x20'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="EtcdQuarantineFillsDisk"})
        eval_time: 17m
        exp_samples: [{labels: '{instance="large"}', value: 1}, {labels: '{instance="tight"}', value: 1}]

  # A hazard that any agent sees raises one alert. An unknown or informational one raises none.
  - interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_hazard{job="prod",instance="a",hazard="zonal-shift"}', values: 'NaN 0 1x20'}
      - {series: 'etcd_asg_agent_hazard{job="prod",instance="b",hazard="zonal-shift"}', values: 'NaN+0x20'}
      - {series: 'etcd_asg_agent_hazard{job="prod",instance="a",hazard="instance-refresh"}', values: 'NaN+0x20'}
      - {series: 'etcd_asg_agent_hazard{job="prod",instance="a",hazard="maintenance-policy"}', values: '0x20'}
      - {series: 'etcd_asg_agent_hazard{job="prod",instance="a",hazard="deletion-protection"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: EtcdQuorumEndangered, exp_alerts: []}
      - eval_time: 8m
        alertname: EtcdQuorumEndangered
        exp_alerts:
          - exp_labels: {severity: warning, job: prod, hazard: zonal-shift}
            exp_annotations:
              summary: "A setting in AWS endangers the quorum of prod: zonal-shift."
              description: "A setting lets AWS terminate several members at once, which would lose the quorum. The alert's label `hazard` names the setting."
              impact: "Clients are not affected yet."
              first_step: "Run `etcd-asg-agent status`: it has the command that fixes the setting."
              runbook: "docs/operate.md#etcdquorumendangered"
              runbook_url: "docs/operate.md#etcdquorumendangered"

  - name: a hazard to healing raises one alert, and a short suspension none
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_problem{job="prod",instance="a",problem="EtcdCannotHeal"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="prod",instance="b",problem="EtcdCannotHeal"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="brief",instance="c",problem="EtcdCannotHeal"}', values: '1x10 stale'}
    alert_rule_test:
      - {eval_time: 18m, alertname: EtcdProblem, exp_alerts: []}
      - eval_time: 18m
        alertname: EtcdCannotHeal
        exp_alerts:
          - exp_labels: {severity: warning, job: prod}
            exp_annotations:
              summary: "A change in AWS or on an instance would hinder a replacement or a recovery of prod."
              description: "Something that a new instance needs has changed in AWS, or an instance could not rejoin or restore. Every agent checks AWS once an hour."
              impact: "Clients are not affected yet."
              first_step: "Run `etcd-asg-agent status`: it names the change, and its fix."
              runbook: "docs/operate.md#etcdcannotheal"
              runbook_url: "docs/operate.md#etcdcannotheal"

  - name: only a running instance's agent is down, and the link leads to another agent of its cluster
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="other",instance="up",agent_url="http://other:9379"}', values: '1x30'}
      - {series: 'up{job="prod",instance="down",agent_url="https://down:9379"}', values: '1x4 0x25'}
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="down",agent_url="https://down:9379"}', values: '1x4 stale'}
      - {series: 'up{job="prod",instance="up",agent_url="https://up:9379"}', values: '1x30'}
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="up",agent_url="https://up:9379"}', values: '1x30'}
      - {series: 'up{job="prod",instance="booting",agent_url="https://booting:9379"}', values: '_x4 0x8 1x16'}
      - {series: 'up{job="prod",instance="stopped-or-terminated",agent_url="https://gone:9379"}', values: '1x4 0x2 stale'}
      - {series: 'up{job="prod-etcd",instance="down"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 14m, alertname: EtcdAgentDown, exp_alerts: []}
      - eval_time: 15m
        alertname: EtcdAgentDown
        exp_alerts:
          - exp_labels: {severity: warning, job: prod, instance: down, agent_url: "https://down:9379"}
            exp_annotations:
              summary: "The agent on down has not answered for ten minutes; its etcd may still serve."
              description: "One agent does not answer. `status` says so at once, the alert after ten minutes."
              impact: "A load balancer that checks the agent sends that member no clients."
              first_step: "Run `systemctl status etcd-asg-agent` on that instance."
              runbook: "docs/operate.md#etcdagentdown"
              runbook_url: "https://up:9379/runbook#etcdagentdown"
      - {eval_time: 15m, alertname: EtcdAgentsAbsent, exp_alerts: []}

  - name: an agent is down among targets without agent_url, and an external label overrides the link
    interval: 1m
    external_labels: {etcd_runbook: "https://wiki.example.com/etcd"}
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="a:9379"}', values: '1x30'}
      - {series: 'up{job="prod",instance="a:9379"}', values: '1x30'}
      - {series: 'up{job="prod",instance="b:9379"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: EtcdAgentDown
        exp_alerts:
          - exp_labels: {severity: warning, job: prod, instance: "b:9379"}
            exp_annotations:
              summary: "The agent on b:9379 has not answered for ten minutes; its etcd may still serve."
              description: "One agent does not answer. `status` says so at once, the alert after ten minutes."
              impact: "A load balancer that checks the agent sends that member no clients."
              first_step: "Run `systemctl status etcd-asg-agent` on that instance."
              runbook: "docs/operate.md#etcdagentdown"
              runbook_url: "https://wiki.example.com/etcd#etcdagentdown"

  - name: all agents of one cluster are down, and later those of the other too
    interval: 1m
    input_series:
      - {series: 'up{job="prod",instance="a",agent_url="http://a:9379"}', values: '0x30'}
      - {series: 'up{job="prod",instance="b",agent_url="http://b:9379"}', values: '0x30'}
      - {series: 'up{job="other",instance="d",agent_url="http://d:9379"}', values: '1x14 0x15'}
      - {series: 'etcd_asg_agent_build_info{job="other",instance="d",agent_url="http://d:9379"}', values: '1x14 stale'}
    alert_rule_test:
      - eval_time: 5m
        alertname: EtcdAgentsAbsent
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: "Prometheus scrapes no agent of prod."
              description: "Prometheus scrapes no agent of a cluster: its targets are wrong, port 9379 is closed to it, or every agent is down."
              impact: "etcd may still serve, but without agents it is neither repaired nor backed up."
              first_step: "Check Prometheus's targets, then run `systemctl status etcd-asg-agent` on an instance."
              runbook: "docs/operate.md#etcdagentsabsent"
              runbook_url: "docs/operate.md#etcdagentsabsent"
      - eval_time: 20m
        alertname: EtcdAgentsAbsent
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus scrapes no agent."
              description: "Prometheus scrapes no agent of a cluster: its targets are wrong, port 9379 is closed to it, or every agent is down."
              impact: "etcd may still serve, but without agents it is neither repaired nor backed up."
              first_step: "Check Prometheus's targets, then run `systemctl status etcd-asg-agent` on an instance."
              runbook: "docs/operate.md#etcdagentsabsent"
              runbook_url: "docs/operate.md#etcdagentsabsent"
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="EtcdAgentDown"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="a"}', value: 1}, {labels: '{instance="b"}', value: 1}]

  # One job per case. A snapshot every five minutes resets the loss.
  - name: the log archive is behind only where it should work
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_unsaved_seconds{job="failing",instance="a"}', values: '10+60x4 10+60x4 10+60x4 10+60x4 10+60x4 10+60x4 1x20'}
      - {series: 'etcd_asg_agent_log_archive_state{job="failing",instance="a",state="failing"}', values: '1x29 0x20'}
      - {series: 'etcd_asg_agent_log_archive_state{job="failing",instance="a",state="shipping"}', values: '0x29 1x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="failing",instance="cut-off"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="slow",instance="a"}', values: '0+30x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="slow",instance="a",state="shipping"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="working",instance="a"}', values: '1x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="working",instance="a",state="shipping"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="idle",instance="a"}', values: '0x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="idle",instance="a",state="failing"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="granted-later",instance="a"}', values: '10+60x4 10+60x4 10+60x4 10+60x4 10+60x4 10+60x4 1x20'}
      - {series: 'etcd_asg_agent_log_archive_state{job="granted-later",instance="a",state="denied"}', values: '1x29 0x20'}
      - {series: 'etcd_asg_agent_log_archive_state{job="granted-later",instance="a",state="shipping"}', values: '0x29 1x20'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="off",instance="a"}', values: '0+60x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="off",instance="a",state="off"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="old-etcd",instance="a"}', values: '0+60x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="old-etcd",instance="a",state="unsupported"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="short-outage",instance="a"}', values: '1x5 61 121 181 1x40'}
      - {series: 'etcd_asg_agent_log_archive_state{job="short-outage",instance="a",state="shipping"}', values: '1x50'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="no-snapshot",instance="a"}', values: '0+60x50'}
      - {series: 'etcd_asg_agent_log_archive_state{job="no-snapshot",instance="a",state="waiting"}', values: '1x50'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="no-snapshot",instance="a"}', values: '0x50'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EtcdLogArchiveBehind, exp_alerts: []}
      - eval_time: 45m
        alertname: EtcdLogArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: slow}
            exp_annotations:
              summary: "The log archive of slow does not keep up: over a minute of writes would be lost with all disks."
              description: "The continuous backup lags. If all disks were lost now, the data loss (RPO) would be over a minute, and over three times `snapshots.archive_interval`."
              impact: "Clients are not affected, but their last writes have no backup."
              first_step: "Run `etcd-asg-agent status`, and read the line `log archive`."
              runbook: "docs/operate.md#etcdlogarchivebehind"
              runbook_url: "docs/operate.md#etcdlogarchivebehind"
    promql_expr_test:
      # The minutes in which it fired: without a break, in spite of the snapshots.
      - expr: count by (job) (count_over_time(ALERTS{alertname="EtcdLogArchiveBehind"}[20m30s]) == 21)
        eval_time: 30m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="slow"}', value: 1}]
      - expr: count by (job) (count_over_time(ALERTS{alertname="EtcdLogArchiveBehind"}[50m]))
        eval_time: 50m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="slow"}', value: 1}]

  - name: agents that wait for a replay which moves for 30 minutes, and then stands still
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="a",reason="rescue"}', values: '1x60'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="b",reason="rescue"}', values: '1x60'}
      - {series: 'etcd_asg_agent_blocked{job="prod",instance="c",reason="ignorance"}', values: '1x60'}
      - {series: 'etcd_asg_agent_blocked{job="other",instance="d",reason="rescue"}', values: '1x60'}
      - {series: 'etcd_asg_agent_task_done_entries{job="prod",instance="a"}', values: '0+1000x30 30000x29'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="EtcdAgentBlocked",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="c"}', value: 1}, {labels: '{instance="d"}', value: 1}]
      - expr: count(ALERTS{alertname="EtcdAgentBlocked",alertstate="firing"})
        eval_time: 55m
        exp_samples: [{labels: '{}', value: 4}]
