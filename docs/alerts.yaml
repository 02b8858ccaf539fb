# Prometheus alerting rules: `rule_files: [alerts.yaml]`. What each means, and what to do, is in docs/operate.md, under its own name.
#
# One `job` per cluster, every agent a target (port 9379). Where several clusters share a job, give the targets a label that
# tells them apart, and write it beside `job` in every `by (job)` and `on (job)` below.
#
# A gauge whose fact could not be read is NaN, on which no comparison holds: no alert is raised on ignorance, except by
# EtcdAgentCannotTell. critical: worth waking somebody. `cloudwatch` names the alarm of terraform-example/ that means the
# same; tests/face/test_alerts.py holds the two equal, and every name here to what the agent exposes.
groups:
  - name: etcd-asg-agent
    rules:
      - alert: EtcdAgentNeedsHuman
        expr: etcd_asg_agent_needs_human_reason == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent on {{ $labels.instance }} stopped acting and calls a human: {{ $labels.reason }}."
          runbook: "docs/operate.md#{{ $labels.reason }}"

      - alert: EtcdNoQuorum
        expr: count by (job) (etcd_asg_agent_build_info) unless on (job) count by (job) (etcd_asg_agent_has_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} sees a leader: nothing can be written."
          runbook: "docs/operate.md#etcdnoquorum"
          cloudwatch: no-quorum

      - alert: EtcdQuorumAtRisk
        expr: max by (job) (etcd_asg_agent_quorum_margin) < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One more voter that fails costs {{ $labels.job }} its quorum."
          runbook: "docs/operate.md#etcdquorumatrisk"

      - alert: EtcdMemberMissing
        expr: max by (job, state) (etcd_asg_agent_members{state=~"unreachable|unstarted"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have been {{ $labels.state }} for a quarter of an hour."
          runbook: "docs/operate.md#etcdmembermissing"
          cloudwatch: member-missing

      - alert: EtcdInstanceCannotJoin
        expr: etcd_asg_agent_blocked{reason=~"assembly|formation|learner-slot|sync|startup|address|restore|certificates"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has waited for half an hour to be a member: {{ $labels.reason }}."
          runbook: "docs/operate.md#waiting-{{ $labels.reason }}"
          cloudwatch: cannot-join

      - alert: EtcdInstanceCannotLeave
        expr: etcd_asg_agent_blocked{reason="leaving"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been leaving for half an hour: something depends on it."
          runbook: "docs/operate.md#waiting-leaving"
          cloudwatch: cannot-leave

      - alert: EtcdAgentBlocked
        expr: etcd_asg_agent_blocked{reason=~"ignorance|quorum|backoff|veto|exception|rescue|upgrade"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has waited for a quarter of an hour: {{ $labels.reason }}."
          runbook: "docs/operate.md#waiting-{{ $labels.reason }}"

      - alert: EtcdDatabaseFull
        expr: etcd_asg_agent_blocked{reason="maintenance"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A database of {{ $labels.job }} is full, and no room can be made yet: nothing can be written."
          runbook: "docs/operate.md#waiting-maintenance"

      - alert: EtcdQuorumEndangered
        expr: max by (job, hazard) (etcd_asg_agent_hazard{hazard!="deletion-protection"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A setting in AWS endangers the quorum of {{ $labels.job }}: {{ $labels.hazard }}."
          runbook: "docs/operate.md#etcdquorumendangered"

      - alert: EtcdHoldForgotten
        expr: max by (job) (etcd_asg_agent_hold) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has been held for four hours: nobody is added, removed or let go."
          runbook: "docs/operate.md#etcdholdforgotten"

      - alert: EtcdGenerationLost
        expr: max by (job) (etcd_asg_agent_recovery_proven_lost) == 1
        labels: {severity: critical}
        annotations:
          summary: "The cluster of {{ $labels.job }} is proven lost, and is being replaced from the best that is left."
          runbook: "docs/operate.md#etcdgenerationlost"

      - alert: EtcdRecoveryWaits
        expr: >-
          max by (job) (etcd_asg_agent_recovery_blockers) > 0
          unless on (job) count by (job) (etcd_asg_agent_has_leader == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum, and its recovery waits for somebody: `status` says for whom."
          runbook: "docs/operate.md#etcdrecoverywaits"

      - alert: EtcdNewGeneration
        expr: >-
          max by (job) (etcd_asg_agent_generation)
          > on (job) (max by (job) (etcd_asg_agent_generation offset 1h) > 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} was begun anew within the last hour: generation {{ $value }}."
          runbook: "docs/operate.md#etcdnewgeneration"

      - alert: EtcdNoSnapshot
        expr: max by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds) == 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The newest generation of {{ $labels.job }} has no snapshot."
          runbook: "docs/operate.md#etcdnosnapshot"

      # An hour is twelve times the default of snapshots.interval; raise both with it. No line is enough alone. The first: an idle cluster takes
      # no snapshots. The second: under constant writes everybody is behind, however young the newest is; the longest counts, for an agent that
      # restarts begins anew. The third: of the newest one reads at once only who takes them; the others lag, and one that is up to date is enough.
      - alert: EtcdSnapshotOld
        expr: >-
          time() - max by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds > 0) > 3600
          and on (job) time() - min by (job) (etcd_asg_agent_snapshot_behind_since_timestamp_seconds > 0) > 3600
          unless on (job) etcd_asg_agent_snapshot_behind_since_timestamp_seconds == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The newest snapshot of {{ $labels.job }} is {{ $value | humanizeDuration }} old, and lacks what was written since."
          runbook: "docs/operate.md#etcdsnapshotold"

      - alert: EtcdDrillFailed
        expr: max by (job) (etcd_asg_agent_drill_last_result{result="failed"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "The newest snapshot of {{ $labels.job }} does not restore."
          runbook: "docs/operate.md#etcddrillfailed"

      # Twice the default of snapshots.drill_interval; 0 where there never was a drill. One that was skipped for lack of room is as good as none.
      - alert: EtcdDrillOld
        expr: >-
          time() - max by (job) (etcd_asg_agent_drill_last_timestamp_seconds) > 172800
          or max by (job) (etcd_asg_agent_drill_last_result{result="skipped"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Nobody has tried to restore {{ $labels.job }} for two days, or there was no room to try."
          runbook: "docs/operate.md#etcddrillold"

      - alert: EtcdTasksFail
        expr: sum by (job, task) (increase(etcd_asg_agent_tasks_total{outcome!="done"}[1h])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task }} keeps failing in {{ $labels.job }}."
          runbook: "docs/operate.md#etcdtasksfail"

      - alert: EtcdAgentStuck
        expr: time() - etcd_asg_agent_last_successful_loop_timestamp_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has finished no round for five minutes; its etcd serves on."
          runbook: "docs/operate.md#etcdagentstuck"

      - alert: EtcdAgentsAbsent
        expr: absent(etcd_asg_agent_build_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus hears of no agent at all."
          runbook: "docs/operate.md#etcdagentsabsent"

      - alert: EtcdAgentDenied
        expr: sum by (job, instance, service, result) (increase(etcd_asg_agent_aws_requests_total{result=~"denied|ours"}[15m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} is refused by {{ $labels.service }}: its log names what is missing."
          runbook: "docs/operate.md#unknown-{{ $labels.result }}"

      - alert: EtcdAgentCannotTell
        expr: sum by (job, instance, door, ignorance) (increase(etcd_asg_agent_unknown_reads_total[15m])) > 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot read {{ $labels.door }}: {{ $labels.ignorance }}."
          runbook: "docs/operate.md#unknown-{{ $labels.ignorance }}"

      - alert: EtcdAgentExceptions
        # The second part finds an exception from before the process's first scrape.
        expr: >-
          sum by (job, instance) (increase(etcd_asg_agent_exceptions_total[15m])) > 0
          or (sum by (job, instance) (etcd_asg_agent_exceptions_total) > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} met an unexpected exception."
          runbook: "docs/operate.md#etcdagentexceptions"

      - alert: EtcdQuarantineFillsDisk
        expr: >-
          etcd_asg_agent_quarantine_bytes > etcd_asg_agent_disk_free_bytes
          or (etcd_asg_agent_quarantine_bytes > 0 and etcd_asg_agent_disk_free_bytes < 0.2 * etcd_asg_agent_disk_size_bytes)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is filling up, and quarantine/ takes {{ $value | humanize }}B of it."
          runbook: "docs/operate.md#etcdquarantinefillsdisk"

      - alert: EtcdAgentVetoed
        expr: sum by (job, instance) (increase(etcd_asg_agent_vetoes_total[15m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "The second look on {{ $labels.instance }} refuses what the rules decide, again and again."
          runbook: "docs/operate.md#waiting-veto"

      # Certificates are renewed after two thirds of tls.life (7 d): with a day left it has failed for more than a day. Less for a shorter life.
      - alert: EtcdCertificateExpires
        expr: etcd_asg_agent_certificate_expiry_timestamp_seconds - time() < 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificates of {{ $labels.instance }} end in {{ $value | humanizeDuration }}, and are not renewed."
          runbook: "docs/operate.md#etcdcertificateexpires"

      - alert: EtcdAuthorityExpires
        expr: min by (job) (etcd_asg_agent_authority_expiry_timestamp_seconds) - time() < 31536000
        labels: {severity: warning}
        annotations:
          summary: "The certificate authority of {{ $labels.job }} ends in {{ $value | humanizeDuration }}: rotate it."
          runbook: "docs/operate.md#etcdauthorityexpires"

      - alert: EtcdReloadWaits
        expr: etcd_asg_agent_etcd_reload_due == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The etcd of {{ $labels.instance }} trusts other authorities than it should, and waits for its turn to restart."
          runbook: "docs/operate.md#etcdreloadwaits"
