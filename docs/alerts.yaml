# Prometheus alerting rules: `rule_files: [alerts.yaml]`. docs/operate.md has an entry for each alert.
#
# Use one `job` per cluster, with its agents as the only targets (port 9379), as docs/tasks/monitoring.md does. If several clusters
# share a job, give their targets a label that tells them apart, and add it to every `by (job)` and `on (job)` below.
#
# etcd's own metrics (port 2381) must be in the job `CLUSTER-etcd`, with the agents' values of `instance`. Their rules rename that job to
# the cluster's, so that alertmanager.yaml groups all alerts of a cluster. `and on (job) up` leaves out other etcds, such as `kube-etcd`.
#
# A gauge is NaN while its fact is unknown, and NaN fails the comparisons below. Only EtcdAgentCannotTell alerts on failed reads.
# A failure may end the scrape that shows it. So a rule that names its own `ALERTS` keeps firing while its agents do not answer.
# Page on `critical`. `cloudwatch` names the equivalent alarm in terraform-example/. tests/manual/test_alerts.py checks that the
# two match, and that the agent exposes every metric used here.
groups:
  - name: etcd-asg-agent
    rules:
      # The `url` of the runbook, for each `runbook_url` below: value 1 for one agent of each job that is up, and 0 for the
      # fallback. The external label `etcd_runbook` overrides both. Targets without `agent_url` must have host:port as `instance`.
      - record: job:etcd_runbook:info
        expr: >-
          topk by (job) (1, group by (job, url) (
            label_replace(etcd_asg_agent_build_info{agent_url!=""}, "url", "$1/runbook", "agent_url", "(.+)")
            or label_replace(etcd_asg_agent_build_info{agent_url=""}, "url", "http://$1/runbook", "instance", "(.+)")))
          or label_replace(vector(0), "url", "docs/operate.md", "", "")

      # The clusters that had an agent within a day. Discovery drops a terminated instance, and leaves not even `up == 0`.
      - record: job:etcd_agents_seen:info
        expr: group by (job) (present_over_time(etcd_asg_agent_build_info[1d]))

      - alert: EtcdAgentNeedsHuman
        expr: >-
          etcd_asg_agent_needs_human_reason == 1
          or max without (alertname, alertstate, severity) (ALERTS{alertname="EtcdAgentNeedsHuman", alertstate="firing"})
            and on (job, instance) up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent on {{ $labels.instance }} has stopped acting and needs an operator: {{ $labels.reason }}."
          description: "An agent has found something that it cannot repair safely. The label `reason` names the runbook's entry."
          impact: "Clients may be affected, and the agents cannot repair this."
          first_step: "Run `etcd-asg-agent status` on that instance, and follow its steps."
          runbook: "docs/operate.md#{{ $labels.reason }}"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#{{ $labels.reason }}'

      # In a handover the group may have no voter. The last part finds a quorum that only unmanaged members form.
      # Instances that wait to form the first cluster have lost no quorum: EtcdInstanceCannotJoin reports them.
      # The summary lists the members' own critical alerts, which are the likely cause, and which alertmanager.yaml inhibits.
      - alert: EtcdNoQuorum
        expr: >-
          (count by (job) (etcd_asg_agent_build_info unless on (job, instance) etcd_asg_agent_problem{problem="waiting-assembly"})
            or label_replace(
              max by (job) (etcd_server_has_leader{job=~".+-etcd"} unless etcd_server_is_learner == 1) == 0,
              "job", "$1", "job", "(.+)-etcd") and on (job) up
            or job:etcd_agents_seen:info and on (job) ALERTS{alertname="EtcdNoQuorum", alertstate="firing"}
              unless on (job) etcd_asg_agent_build_info
              unless on (job) label_replace(
                etcd_server_has_leader{job=~".+-etcd"} == 1 unless etcd_server_is_learner == 1, "job", "$1", "job", "(.+)-etcd"))
          unless on (job) count by (job) (etcd_asg_agent_has_leader == 1)
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
          unless on (job) (etcd_asg_agent_unmanaged_members > 0
            and on (job, instance) etcd_asg_agent_cluster_health{health=~"healthy|degraded"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'No member of {{ $labels.job }} sees a leader: writes fail{{ range printf `ALERTS{job=%q, severity="critical", instance!=""}` $labels.job | query | sortByLabel "instance" }}; {{ .Labels.instance }} has {{ or .Labels.reason .Labels.alertname }}{{ end }}.'
          description: "No member sees a leader."
          impact: "Without a quorum, clients can neither write nor read current data."
          first_step: "Run `etcd-asg-agent status`: it names the missing members, and what a recovery waits for. Restart no etcd."
          runbook: "docs/operate.md#etcdnoquorum"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdnoquorum'
          cloudwatch: no-quorum

      - alert: EtcdQuorumAtRisk
        expr: >-
          max by (job) (etcd_asg_agent_quorum_margin) < 1
          unless on (job) etcd_asg_agent_handover_phase{phase="handed-over"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One more failed voter would cost {{ $labels.job }} its quorum."
          description: "So many voters are silent or stalled that the quorum needs all the others. With one or two voters that is always so."
          impact: "Writes will fail if another voter does."
          first_step: "Run `etcd-asg-agent status`, and repair the member that it names. Restart no other."
          runbook: "docs/operate.md#etcdquorumatrisk"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdquorumatrisk'

      - alert: EtcdVoterStalled
        expr: max by (job, voter) (etcd_asg_agent_voter_stalled) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "etcd on {{ $labels.voter }} of {{ $labels.job }} runs, but applies no write: its disk may hang."
          description: "A voter's etcd runs and names a leader, but applies nothing while the others commit."
          impact: "Requests to that member time out."
          first_step: "Check that instance's volume in EC2. Restart no other member."
          runbook: "docs/operate.md#etcdvoterstalled"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdvoterstalled'

      - alert: EtcdMemberDiffers
        expr: max by (job) (etcd_asg_agent_problem{problem="EtcdMemberDiffers"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A member of {{ $labels.job }} has other data than the majority."
          description: "At the same raft index, a member's revision is not that of a majority of the voters."
          impact: "Some clients read wrong data, and a member that joins may copy it."
          first_step: "Run `etcd-asg-agent status`: it names the member, and how to replace it. Replace no other member."
          runbook: "docs/operate.md#etcdmemberdiffers"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdmemberdiffers'

      # Without the leader's agent, a member counts as unreachable while the leader sends to it and receives nothing.
      - alert: EtcdMemberMissing
        expr: >-
          (max by (job, state) (etcd_asg_agent_members{state=~"unreachable|unstarted"}) > 0
            or label_replace(label_replace(
              count by (job) (
                (rate(etcd_network_peer_sent_bytes_total[2m]) > 0 or rate(etcd_network_peer_sent_failures_total[2m]) > 0)
                and on (job, instance) etcd_server_is_leader{job=~".+-etcd"} == 1
                unless on (job, instance, To) label_replace(rate(etcd_network_peer_received_bytes_total[2m]) > 0, "To", "$1", "From", "(.+)")),
              "job", "$1", "job", "(.+)-etcd"), "state", "unreachable", "", "") and on (job) up
            unless on (job) etcd_asg_agent_leader == 1)
          unless on (job) etcd_asg_agent_handover_phase{phase="handed-over"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have been {{ $labels.state }} for 15 minutes."
          description: "A member does not answer, or has never started."
          impact: "Clients must use the other members."
          first_step: "Run `etcd-asg-agent status`: it names the instance."
          runbook: "docs/operate.md#etcdmembermissing"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdmembermissing'
          cloudwatch: member-missing

      - alert: EtcdInstanceCannotJoin
        expr: >-
          etcd_asg_agent_blocked{reason=~"assembly|formation|learner-slot|sync|startup|address|restore|certificates|handover"} == 1
          unless on (job) etcd_asg_agent_handover_phase{phase="handed-over"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has waited 30 minutes to become a member: {{ $labels.reason }}."
          description: "An instance waits to become a member. The label `reason` names the wait: `sync` means `waiting-sync`, and so on."
          impact: "That instance serves no clients."
          first_step: "Run `etcd-asg-agent status` on that instance."
          runbook: "docs/operate.md#waiting-{{ $labels.reason }}"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#waiting-{{ $labels.reason }}'
          cloudwatch: cannot-join

      - alert: EtcdInstanceCannotLeave
        expr: etcd_asg_agent_blocked{reason="leaving"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been terminating for 30 minutes: the cluster or another hook keeps it."
          description: "An instance is terminating or getting a new root volume, but the cluster still depends on it, or another program's lifecycle hook waits."
          impact: "Writes may fail if its lifecycle hook times out."
          first_step: "Run `etcd-asg-agent status` on that instance."
          runbook: "docs/operate.md#waiting-leaving"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#waiting-leaving'
          cloudwatch: cannot-leave

      - alert: EtcdAgentBlocked
        expr: >-
          etcd_asg_agent_blocked{reason=~"ignorance|quorum|backoff|veto|exception|rescue|upgrade|volume|hung-instances|member-differs"} == 1
          unless (etcd_asg_agent_blocked{reason="rescue"} and on (job) changes(etcd_asg_agent_task_done_entries[5m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has waited for 15 minutes: {{ $labels.reason }}."
          description: "An agent keeps waiting for the same thing, which the label `reason` names."
          impact: "That instance may serve no clients."
          first_step: "Run `etcd-asg-agent status` on that instance."
          runbook: "docs/operate.md#waiting-{{ $labels.reason }}"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#waiting-{{ $labels.reason }}'

      - record: job:etcd_quota_used:ratio
        expr: >-
          label_replace(
            max by (job) (etcd_mvcc_db_total_size_in_bytes{job=~".+-etcd"} / (etcd_server_quota_backend_bytes > 0)),
            "job", "$1", "job", "(.+)-etcd") and on (job) up

      # The last two parts need no agent. etcd has no reliable metric of its alarm, and may raise it just below the quota.
      # An overloaded etcd also answers ResourceExhausted, but still applies puts.
      - alert: EtcdDatabaseFull
        expr: >-
          etcd_asg_agent_blocked{reason="maintenance"} == 1
          or max by (job) (etcd_asg_agent_needs_human_reason{reason="database-full"}) == 1
          or max by (job) (etcd_asg_agent_problem{problem="database-full"})
          or job:etcd_quota_used:ratio >= 1
          or label_replace(
            sum by (job) (rate(grpc_server_handled_total{job=~".+-etcd", grpc_code="ResourceExhausted"}[2m])) > 0
            and sum by (job) (rate(etcd_mvcc_put_total[2m])) == 0,
            "job", "$1", "job", "(.+)-etcd") and on (job) job:etcd_quota_used:ratio > 0.8
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A database of {{ $labels.job }} is full: writes fail."
          description: "A database has reached its quota."
          impact: "Clients can only read and delete."
          first_step: "Run `etcd-asg-agent snapshot take`, then `etcd-asg-agent space`, to see which keys to delete."
          runbook: "docs/operate.md#etcddatabasefull"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddatabasefull'

      - alert: EtcdQuorumEndangered
        expr: >-
          max by (job, hazard) (etcd_asg_agent_hazard{hazard!="deletion-protection"}) == 1
          unless on (job) etcd_asg_agent_handover_phase{phase="handed-over"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A setting in AWS endangers the quorum of {{ $labels.job }}: {{ $labels.hazard }}."
          description: "A setting lets AWS terminate several members at once, which would lose the quorum. The alert's label `hazard` names the setting."
          impact: "Clients are not affected yet."
          first_step: "Run `etcd-asg-agent status`: it has the command that fixes the setting."
          runbook: "docs/operate.md#etcdquorumendangered"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdquorumendangered'

      - alert: EtcdCannotHeal
        expr: max by (job) (etcd_asg_agent_problem{problem="EtcdCannotHeal"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A change in AWS or on an instance would hinder a replacement or a recovery of {{ $labels.job }}."
          description: "Something that a new instance needs has changed in AWS, or an instance could not rejoin or restore. Every agent checks AWS once an hour."
          impact: "Clients are not affected yet."
          first_step: "Run `etcd-asg-agent status`: it names the change, and its fix."
          runbook: "docs/operate.md#etcdcannotheal"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdcannotheal'

      - alert: EtcdHoldForgotten
        expr: max by (job) (etcd_asg_agent_hold) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has been on hold for four hours: no member can join or leave."
          description: "The hold has lasted for hours, so no member can join or leave, and the agents would not repair an outage."
          impact: "The agents would not repair an outage."
          first_step: "Run `etcd-asg-agent hold`, and ask the operator that it names."
          runbook: "docs/operate.md#etcdholdforgotten"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdholdforgotten'

      - alert: EtcdGenerationLost
        expr: max by (job) (etcd_asg_agent_recovery_proven_lost) == 1
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.job }} is proven lost, and is being restored from the best remaining data."
          description: "Most voters are gone for good. The agents are starting a new cluster from the most complete data that is left."
          impact: "Requests fail until the recovery finishes, and the last writes may be lost."
          first_step: "Run `etcd-asg-agent status` to follow the recovery. Once that is over, `etcd-asg-agent history` shows what was restored."
          runbook: "docs/operate.md#etcdgenerationlost"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdgenerationlost'

      - alert: EtcdRecoveryWaits
        expr: >-
          max by (job) (etcd_asg_agent_recovery_blockers) > 0
          unless on (job) count by (job) (etcd_asg_agent_has_leader == 1)
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum, and its recovery is blocked: `status` lists the blockers."
          description: "The quorum is lost, but the missing members might still return. Starting a new cluster now could cause split-brain, so the agents wait."
          impact: "Writes fail until the blockers are gone."
          first_step: "Run `etcd-asg-agent status`. Restart no etcd."
          runbook: "docs/operate.md#etcdrecoverywaits"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdrecoverywaits'

      # The last line finds a recovery after an outage of over an hour.
      - alert: EtcdNewGeneration
        expr: >-
          max by (job) (etcd_asg_agent_generation)
          > on (job) (max by (job) (etcd_asg_agent_generation offset 1h) > 0
            or max by (job) (max_over_time(etcd_asg_agent_generation[1d] offset 1h)) > 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} started generation {{ $value }} within the last hour."
          description: "The cluster was restored from a surviving member's disk, or from a snapshot and the log archive."
          impact: "The last writes before it may be lost, and watchers must list again."
          first_step: "Run `etcd-asg-agent history` to see what was restored."
          runbook: "docs/operate.md#etcdnewgeneration"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdnewgeneration'

      - alert: EtcdNoSnapshot
        expr: >-
          max by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds) == 0
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
          or job:etcd_agents_seen:info and on (job) ALERTS{alertname="EtcdNoSnapshot", alertstate="firing"}
            unless on (job) etcd_asg_agent_build_info
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The newest generation of {{ $labels.job }} has no snapshot."
          description: "The newest generation has no snapshot in the bucket."
          impact: "Clients are not affected, but their writes have no backup."
          first_step: "Run `journalctl -u etcd-asg-agent -p warning` on each instance: its lines `task ended` say why. Then run `etcd-asg-agent snapshot take`."
          runbook: "docs/operate.md#etcdnosnapshot"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdnosnapshot'

      # Three times snapshots.interval, and at least an hour, as in `status`.
      - record: job:etcd_snapshot_age_limit:seconds
        expr: >-
          max by (job) (3 * etcd_asg_agent_snapshot_interval_seconds) > 3600
          or 3600 * group by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds)

      # All three lines are needed:
      # 1. The newest snapshot is old. That is normal in an idle cluster.
      # 2. Writes have been unsaved for long. That is normal under constant writes. The earliest time counts, because an agent's restart resets it.
      # 3. No agent is up to date. One is enough, because only the agent that takes snapshots reads the newest one immediately.
      - alert: EtcdSnapshotOld
        expr: >-
          time() - max by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds > 0) > job:etcd_snapshot_age_limit:seconds
          and on (job) time() - min by (job) (etcd_asg_agent_snapshot_behind_since_timestamp_seconds > 0) > job:etcd_snapshot_age_limit:seconds
          unless on (job) etcd_asg_agent_snapshot_behind_since_timestamp_seconds == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The newest snapshot of {{ $labels.job }} is {{ $value | humanizeDuration }} old, and lacks later writes."
          description: "Clients have written, but no snapshot has followed for an hour, or for three times `snapshots.interval` if that is longer. If every disk is lost, only the log archive has those writes, and its replay takes longer the older the snapshot is. An idle cluster does not raise this alert."
          impact: "Clients are not affected, but a recovery would take longer or lose more."
          first_step: "Run `journalctl -u etcd-asg-agent -p warning` on each instance: its lines `task ended` say why. Then run `etcd-asg-agent snapshot take`."
          runbook: "docs/operate.md#etcdsnapshotold"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdsnapshotold'

      # Three times snapshots.archive_interval, and at least a minute, as in `status`.
      - record: job:etcd_unsaved_limit:seconds
        expr: >-
          max by (job) (3 * etcd_asg_agent_archive_interval_seconds) > 60
          or 60 * group by (job) (etcd_asg_agent_unsaved_seconds)

      # Each snapshot resets the loss, so this counts minutes instead of using `for`.
      # An archive that is off or unsupported raises no alert, a denied one EtcdProblem, and a generation without a snapshot EtcdNoSnapshot.
      - alert: EtcdLogArchiveBehind
        expr: >-
          count_over_time((
            min by (job) (etcd_asg_agent_unsaved_seconds) > job:etcd_unsaved_limit:seconds
            and on (job) etcd_asg_agent_log_archive_state{state=~"shipping|waiting|failing"} == 1
            unless on (job) max by (job) (etcd_asg_agent_snapshot_newest_timestamp_seconds) == 0
          )[10m:1m]) >= 5
        labels: {severity: warning}
        annotations:
          summary: "The log archive of {{ $labels.job }} does not keep up: over a minute of writes would be lost with all disks."
          description: "The continuous backup lags. If all disks were lost now, the data loss (RPO) would be over a minute, and over three times `snapshots.archive_interval`."
          impact: "Clients are not affected, but their last writes have no backup."
          first_step: "Run `etcd-asg-agent status`, and read the line `log archive`."
          runbook: "docs/operate.md#etcdlogarchivebehind"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdlogarchivebehind'

      - alert: EtcdDrillFailed
        expr: >-
          max by (job) (etcd_asg_agent_drill_last_result{result="failed"}) == 1
          or job:etcd_agents_seen:info and on (job) ALERTS{alertname="EtcdDrillFailed", alertstate="firing"}
            unless on (job) etcd_asg_agent_build_info
        labels: {severity: critical}
        annotations:
          summary: "The restore test of {{ $labels.job }} failed."
          description: "In the last restore test, a snapshot or the log archive after it was damaged, its keys differed from a member's, or the instance could not restore any snapshot."
          impact: "Clients are not affected, but a recovery may fail or lose data."
          first_step: "Run `etcd-asg-agent status`: it names the snapshot or the instance, and its line `restore test` has the reason."
          runbook: "docs/operate.md#etcddrillfailed"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddrillfailed'

      # The agents keep it up for a day. It pages because the bucket's old versions expire within days.
      - alert: EtcdBackupsVanished
        expr: >-
          max by (job) (etcd_asg_agent_backups_vanished) == 1
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
          or job:etcd_agents_seen:info and on (job) ALERTS{alertname="EtcdBackupsVanished", alertstate="firing"}
            unless on (job) etcd_asg_agent_build_info
        labels: {severity: critical}
        annotations:
          summary: "Backups of {{ $labels.job }} that retention keeps were deleted, overwritten or marked as bad."
          description: "Snapshots or parts of the log archive that should still exist were deleted, overwritten or marked as bad."
          impact: "Clients are not affected, but the deleted backups can be brought back only until their old S3 versions expire."
          first_step: "Run `etcd-asg-agent status`: it has the command that lists the earlier backups."
          runbook: "docs/operate.md#etcdbackupsvanished"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdbackupsvanished'

      # What the bucket itself lacks has the alerts above, so only the replication's share of the lag counts.
      # The second part holds unless the lag is known to be small: also for NaN, and for a day after the replication has ended.
      - alert: EtcdCopyBehind
        expr: >-
          (count by (job) (etcd_asg_agent_copy_lag_seconds{missing!="none"})
            or (count by (job) (count_over_time(etcd_asg_agent_copy_lag_seconds[1d]))
              unless max by (job) (etcd_asg_agent_copy_lag_seconds - ignoring (missing) etcd_asg_agent_unsaved_seconds) <= 900))
          and on (job) etcd_asg_agent_unsaved_seconds
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The copy of the bucket of {{ $labels.job }} is not known to be within 15 minutes, or lacks objects that S3 will not copy by itself."
          description: "S3's replication to the bucket copy lags by over 15 minutes, or lacks needed objects that S3 will not copy by itself. The cluster and its own backups still work. It also fires while the lag is unknown, and for a day after the replication rule was removed or disabled, when `status` has no line `copy`."
          impact: "Clients are not affected, but a restore at the second site would lose more."
          first_step: "Run `etcd-asg-agent status`, and read the line `copy`."
          runbook: "docs/operate.md#etcdcopybehind"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdcopybehind'

      # Twice snapshots.drill_interval, and at least two days.
      - record: job:etcd_drill_age_limit:seconds
        expr: >-
          max by (job) (2 * etcd_asg_agent_drill_interval_seconds) > 172800
          or 172800 * group by (job) (etcd_asg_agent_drill_last_timestamp_seconds)

      # The timestamp is 0 before the first restore test. A skipped test counts as none.
      - alert: EtcdDrillOld
        expr: >-
          (time() - max by (job) (etcd_asg_agent_drill_last_timestamp_seconds) > job:etcd_drill_age_limit:seconds
            or max by (job) (etcd_asg_agent_drill_last_result{result="skipped"}) == 1)
          unless on (job) max by (job) (etcd_asg_agent_drill_interval_seconds) == 0
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The restore test of {{ $labels.job }} is overdue, or the last one was skipped."
          description: "No restore test has run for twice `snapshots.drill_interval`, and at least two days, or the last one was skipped: it lacked disk space or memory, or a new enough etcd."
          impact: "Clients are not affected, but the backups are untested."
          first_step: "Run `etcd-asg-agent snapshot drill`."
          runbook: "docs/operate.md#etcddrillold"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddrillold'

      - alert: EtcdTasksFail
        expr: sum by (job, task) (increase(etcd_asg_agent_tasks_total{outcome!="done"}[1h])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task }} keeps failing in {{ $labels.job }}."
          description: "A background task keeps failing, such as a snapshot, a restore test or a restore. The label `task` names it."
          impact: "Backups or a recovery may be delayed."
          first_step: "Read the lines `task ended` in the agents' log."
          runbook: "docs/operate.md#etcdtasksfail"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdtasksfail'

      # The second line leaves a clock that is behind to EtcdClockDrifts.
      - alert: EtcdAgentStuck
        expr: >-
          time() - etcd_asg_agent_last_successful_loop_timestamp_seconds > 300
          unless etcd_asg_agent_clock_timestamp_seconds - etcd_asg_agent_last_successful_loop_timestamp_seconds <= 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has finished no round for five minutes; its etcd keeps serving."
          description: "An agent has finished no round for five minutes."
          impact: "Clients are not affected, but repairs and backups may wait."
          first_step: "Run `journalctl -u etcd-asg-agent` on that instance: it has the error, or after ten minutes each thread's stack."
          runbook: "docs/operate.md#etcdagentstuck"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdagentstuck'

      # A target is an agent if it has the label `agent_url`, or if an agent of its job is up. Ten minutes outlast a boot.
      # Discovery drops stopped and terminated instances; EtcdQuorumAtRisk and EtcdMemberMissing report their members.
      - alert: EtcdAgentDown
        expr: (up{agent_url!=""} or up and on (job) etcd_asg_agent_build_info) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has not answered for ten minutes; its etcd may still serve."
          description: "One agent does not answer. `status` says so at once, the alert after ten minutes."
          impact: "A load balancer that checks the agent sends that member no clients."
          first_step: "Run `systemctl status etcd-asg-agent` on that instance."
          runbook: "docs/operate.md#etcdagentdown"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdagentdown'

      # An etcd counts once it has answered for a minute, so that EtcdAgentsAbsent does not outlast this alert while instances boot.
      - record: job:etcd_cluster_gone:info
        expr: >-
          job:etcd_agents_seen:info
          unless on (job) etcd_asg_agent_build_info
          unless on (job) label_replace(up{job=~".+-etcd"} == 1 and up offset 1m == 1, "job", "$1", "job", "(.+)-etcd")

      # For a Prometheus's only cluster it has no `job`, like EtcdAgentsAbsent, so that Alertmanager makes one page of both.
      - alert: EtcdClusterGone
        expr: >-
          job:etcd_cluster_gone:info and on () count(job:etcd_agents_seen:info) > 1
          or group(job:etcd_cluster_gone:info) and on () count(job:etcd_agents_seen:info) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The cluster{{ with $labels.job }} {{ . }}{{ end }} is gone: no agent and no etcd answers Prometheus."
          description: "The cluster had agents within the last day, and now no agent and no etcd answers Prometheus. The alert resolves after a day, also if the cluster stays away. It names no cluster if Prometheus has only one."
          impact: "All requests fail, unless only Prometheus is cut off."
          first_step: "Run `etcd-asg-agent status` with `--cluster` on your own machine: it shows whether any instance runs."
          runbook: "docs/operate.md#etcdclustergone"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdclustergone'

      # The first line leaves the cause to EtcdCertificatesExpired, which has a `job`, and so cannot inhibit it.
      # The rest names one of several clusters.
      - alert: EtcdAgentsAbsent
        expr: >-
          absent(etcd_asg_agent_build_info) unless on () ALERTS{alertname="EtcdCertificatesExpired", alertstate="firing"}
          or (max by (job) (up{agent_url!=""}) == 0 or job:etcd_agents_seen:info unless on (job) etcd_asg_agent_build_info)
            and on () (etcd_asg_agent_build_info or count(job:etcd_agents_seen:info) > 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus scrapes no agent{{ with $labels.job }} of {{ . }}{{ end }}."
          description: "Prometheus scrapes no agent of a cluster: its targets are wrong, port 9379 is closed to it, or every agent is down."
          impact: "etcd may still serve, but without agents it is neither repaired nor backed up."
          first_step: "Check Prometheus's targets, then run `systemctl status etcd-asg-agent` on an instance."
          runbook: "docs/operate.md#etcdagentsabsent"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdagentsabsent'

      - alert: EtcdAgentDenied
        expr: sum by (job, instance, service, result) (increase(etcd_asg_agent_aws_requests_total{result=~"denied|ours"}[15m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} is denied by {{ $labels.service }}: its log names what is missing."
          description: "AWS denies a call (`unknown-denied`), or the agent's credentials are invalid (`unknown-ours`)."
          impact: "Clients are not affected, but repairs and backups may wait."
          first_step: "Run `journalctl -u etcd-asg-agent -p warning` on that instance: it names the denied call."
          runbook: "docs/operate.md#unknown-{{ $labels.result }}"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#unknown-{{ $labels.result }}'

      - alert: EtcdAgentCannotTell
        expr: >-
          sum by (job, instance, door, ignorance) (increase(etcd_asg_agent_unknown_reads_total[15m])) > 3
          unless on (job) etcd_asg_agent_handover_phase{phase=~"awaited|recorded|handed-over"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot read {{ $labels.door }}: {{ $labels.ignorance }}."
          description: "The agent's calls to AWS or etcd keep failing. The label `door` names the service, and `ignorance` the kind of failure."
          impact: "Repairs and backups may wait."
          first_step: "Run `journalctl -u etcd-asg-agent -p warning` on that instance: its lines `cannot tell` have the error."
          runbook: "docs/operate.md#unknown-{{ $labels.ignorance }}"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#unknown-{{ $labels.ignorance }}'

      - alert: EtcdAgentExceptions
        # The second part finds an exception from before the process's first scrape.
        expr: >-
          sum by (job, instance) (increase(etcd_asg_agent_exceptions_total[15m])) > 0
          or (sum by (job, instance) (etcd_asg_agent_exceptions_total) > 0 and on (job, instance) time() - process_start_time_seconds < 900)
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} raised an unexpected exception."
          description: "The agent hit a bug, and etcd is not affected. The agent skips only the piece of work that the `where` label of `etcd_asg_agent_exceptions_total` names. After ten failed rounds in a row the agent exits, and systemd restarts it."
          impact: "Clients are not affected."
          first_step: "Report the traceback in that agent's log."
          runbook: "docs/operate.md#etcdagentexceptions"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdagentexceptions'

      - alert: EtcdQuarantineFillsDisk
        expr: >-
          etcd_asg_agent_quarantine_bytes > etcd_asg_agent_disk_free_bytes
          or (etcd_asg_agent_quarantine_bytes > 0 and etcd_asg_agent_disk_free_bytes < 0.2 * etcd_asg_agent_disk_size_bytes)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is filling up, and quarantine/ takes {{ $value | humanize }}B of it."
          description: "Old data in `quarantine/` fills the disk."
          impact: "etcd will exit once its disk is full."
          first_step: "Enlarge the volume, or delete the folders in quarantine/ that you do not need."
          runbook: "docs/operate.md#etcdquarantinefillsdisk"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdquarantinefillsdisk'

      - alert: EtcdAgentVetoed
        expr: sum by (job, instance) (increase(etcd_asg_agent_vetoes_total[15m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "A safety check on {{ $labels.instance }} keeps rejecting what the rules decide."
          description: "An agent checks each step a second time before it acts, and that safety check keeps rejecting a step."
          impact: "A repair may wait."
          first_step: "Search the agent's log on that instance for `veto`: it names the step and the check."
          runbook: "docs/operate.md#waiting-veto"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#waiting-veto'

      # With `http.tls`, the expiry also ends the scrape. So the last value stands for a target that is down, for twice the default tls.life.
      - record: instance:etcd_certificate_expiry:timestamp_seconds
        expr: >-
          etcd_asg_agent_certificate_expiry_timestamp_seconds
          or last_over_time(etcd_asg_agent_certificate_expiry_timestamp_seconds[14d]) and on (job, instance, agent_url) up == 0

      # It fires before the two alerts below, so that the page names the cause.
      - alert: EtcdCertificatesExpired
        expr: count by (job) (instance:etcd_certificate_expiry:timestamp_seconds < time())
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Certificates have expired on {{ $value }} of the instances of {{ $labels.job }}."
          description: "A member's certificate, or a CA that signs one, has expired. With `http.tls`, that also makes the scrape fail, so for an agent that does not answer, the alert goes by the last expiry that Prometheus saw."
          impact: "New connections of clients or members fail there. Open ones still work."
          first_step: "Run `etcd-asg-agent status`: it names the certificate, and how to renew it. Restart no etcd before that."
          runbook: "docs/operate.md#etcdcertificatesexpired"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdcertificatesexpired'

      - alert: EtcdClientTlsFails
        expr: >-
          etcd_asg_agent_tls_failing{port="client"} == 1
          or max without (alertname, alertstate, severity) (ALERTS{alertname="EtcdClientTlsFails", alertstate="firing"})
            and on (job, instance) up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The agent's TLS handshake with the etcd of {{ $labels.instance }} fails."
          description: "The agent's TLS handshake on a member's client port fails, so the agent's `/readyz` fails. The quorum is not lost, so the agents start no recovery."
          impact: "New clients may be refused there too."
          first_step: "Run `etcd-asg-agent status`: it names the cause. Restart no etcd."
          runbook: "docs/operate.md#etcdclienttlsfails"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdclienttlsfails'

      - alert: EtcdNewClientsFail
        expr: >-
          max by (job) (etcd_asg_agent_problem{problem="new-clients-fail"})
          or job:etcd_agents_seen:info and on (job) ALERTS{alertname="EtcdNewClientsFail", alertstate="firing"}
            unless on (job) etcd_asg_agent_build_info
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A member of {{ $labels.job }} answers no request on a new connection."
          description: "The agent's requests on new connections to its own etcd keep failing."
          impact: "Only clients that are already connected are served there."
          first_step: "Run `etcd-asg-agent status`: it names the member, and the cause if the system shows one."
          runbook: "docs/operate.md#etcdnewclientsfail"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdnewclientsfail'

      - alert: EtcdPeerTlsFails
        expr: >-
          etcd_asg_agent_tls_failing{port="peer"} == 1
          or max without (alertname, alertstate, severity) (ALERTS{alertname="EtcdPeerTlsFails", alertstate="firing"})
            and on (job, instance) up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Members cannot reconnect to the etcd of {{ $labels.instance }}: restart no etcd."
          description: "A TLS handshake on a member's peer port fails. The members keep their quorum on the connections that they have, but one that restarts or is cut off cannot return, and no instance can join. Writes will fail if they lose those connections."
          impact: "Writes will fail if the members lose their connections."
          first_step: "Run `etcd-asg-agent status`: it names the cause."
          runbook: "docs/operate.md#etcdpeertlsfails"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdpeertlsfails'

      - alert: EtcdCertificateExpiresSoon
        expr: etcd_asg_agent_certificate_expires_soon == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} is overdue for renewal: `status` names it."
          description: "A certificate of an instance has less than 30 days and less than a fifth of its lifetime left."
          impact: "New connections will fail once it has expired."
          first_step: "Run `etcd-asg-agent status`: it names the certificate, and how to renew it."
          runbook: "docs/operate.md#etcdcertificateexpiressoon"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdcertificateexpiressoon'

      # In the mode ca, renewal has failed for over a day by now. Lower this if your certificates last less than three days.
      - alert: EtcdCertificateExpires
        expr: instance:etcd_certificate_expiry:timestamp_seconds - time() < 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificates of {{ $labels.instance }} expire in {{ $value | humanizeDuration }}, and have not been renewed."
          description: "A certificate of an instance, or a CA that signs one, expires within a day. If your certificates last less than three days, shorten this alert's threshold."
          impact: "New connections will fail then."
          first_step: "Run `etcd-asg-agent status`: it names the certificate, and how to renew it."
          runbook: "docs/operate.md#etcdcertificateexpires"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdcertificateexpires'

      # In this rule and the next, the part after `or` keeps the alert while no agent can read the records, and for a day without agents.
      - alert: EtcdClientCertificateExpiresSoon
        expr: >-
          min by (job, client) (etcd_asg_agent_client_certificate_expires_soon) == 1
          or (max by (job, client) (ALERTS{alertname="EtcdClientCertificateExpiresSoon"})
            and on (job) count_over_time(etcd_asg_agent_client_certificates_unknown[1d])
            unless on (job) etcd_asg_agent_client_certificates_unknown == 0
            unless on (job, client) etcd_asg_agent_client_certificate_expires_soon == 0)
        labels: {severity: warning}
        annotations:
          summary: "The client certificate of {{ $labels.client }} for {{ $labels.job }} is overdue for renewal."
          description: "The last certificate that was recorded for a client and its machine has less than 30 days and less than a third of its lifetime left. So it was not renewed, or the renewal could not be recorded."
          impact: "That client cannot connect once it has expired."
          first_step: "Run `etcd-asg-agent status`: it says when, and how to silence the warning for a client that is gone."
          runbook: "docs/operate.md#etcdclientcertificateexpiressoon"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdclientcertificateexpiressoon'

      - alert: EtcdClientCertificateExpires
        expr: >-
          (min by (job, client) (etcd_asg_agent_client_certificate_expires_soon) == 1
            and max by (job, client) (etcd_asg_agent_client_certificate_expiry_timestamp_seconds) - time() < 259200)
          or (max by (job, client) (ALERTS{alertname="EtcdClientCertificateExpires"})
            and on (job) count_over_time(etcd_asg_agent_client_certificates_unknown[1d])
            unless on (job) etcd_asg_agent_client_certificates_unknown == 0
            unless on (job, client) etcd_asg_agent_client_certificate_expires_soon == 0)
        labels: {severity: critical}
        annotations:
          summary: "The client certificate of {{ $labels.client }} for {{ $labels.job }} expires within three days, or is no longer valid."
          description: "A client's last recorded certificate expires within three days, has expired, or is shut out by a rotation of the CA."
          impact: "That client cannot connect after the expiry. Its open connections still work."
          first_step: "Run `etcd-asg-agent status`: it names the client's machine. Renew that certificate."
          runbook: "docs/operate.md#etcdclientcertificateexpires"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdclientcertificateexpires'

      - alert: EtcdAuthorityExpires
        expr: >-
          min by (job) (etcd_asg_agent_authority_expiry_timestamp_seconds
            unless on (job, instance) etcd_asg_agent_authority_expires_soon == 0) - time() < 31536000
        labels: {severity: warning}
        annotations:
          summary: "The certificate authority of {{ $labels.job }} expires in {{ $value | humanizeDuration }}: rotate it."
          description: "A trusted root or intermediate CA has less than a year left, and less than a fifth of its lifetime."
          impact: "New connections will fail once it has expired."
          first_step: "Run `etcd-asg-agent status`: it says how to replace the CA."
          runbook: "docs/operate.md#etcdauthorityexpires"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdauthorityexpires'

      # The hour's minimum outlasts a restart of the agents, which would otherwise resolve the alert and raise it again.
      - alert: EtcdImageOld
        expr: time() - min by (job) (min_over_time(etcd_asg_agent_image_created_timestamp_seconds[1h])) > 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The image of {{ $labels.job }} is {{ $value | humanizeDuration }} old: build a new one."
          description: "An instance runs an image that is older than 90 days."
          impact: "The OS, etcd and the agent lack the security updates of that time."
          first_step: "Run `etcd-asg-agent status`: it says how to get a new image."
          runbook: "docs/operate.md#etcdimageold"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdimageold'

      - alert: EtcdReloadWaits
        expr: etcd_asg_agent_etcd_reload_due == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The etcd of {{ $labels.instance }} trusts outdated certificate authorities, and waits for its turn to restart."
          description: "An etcd must restart to load a changed list of trusted CAs."
          impact: "That member rejects certificates of a new CA."
          first_step: "Run `etcd-asg-agent status`: it says what the restart waits for."
          runbook: "docs/operate.md#etcdreloadwaits"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdreloadwaits'

      # The growth of the last hour and of the last ten minutes must both fill it, so that a single import raises no alert.
      - alert: EtcdDatabaseGrows
        expr: >-
          job:etcd_quota_used:ratio + 4 * delta(job:etcd_quota_used:ratio[1h]) > 1
          and job:etcd_quota_used:ratio + 24 * delta(job:etcd_quota_used:ratio[10m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At its present growth, a database of {{ $labels.job }} reaches its quota within four hours."
          description: "A database grows fast enough to reach its quota within four hours. After a rise in writes, old revisions pile up for `etcd.auto_compaction_retention`, and then compaction keeps pace."
          impact: "Writes will fail at the quota."
          first_step: "Run `etcd-asg-agent snapshot take`, then `etcd-asg-agent space`, to see which keys to delete."
          runbook: "docs/operate.md#etcddatabasegrows"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddatabasegrows'

      - alert: EtcdDatabaseNearlyFull
        expr: job:etcd_quota_used:ratio > 0.8 or max by (job) (etcd_asg_agent_problem{problem="database-nearly-full"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A database of {{ $labels.job }} takes over 80% of its quota."
          description: "A database takes over 80% of `etcd.quota_backend_bytes`. Writes still work."
          impact: "Writes will fail at the quota."
          first_step: "Run `etcd-asg-agent snapshot take`, then `etcd-asg-agent space`, to see which keys to delete."
          runbook: "docs/operate.md#etcddatabasenearlyfull"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddatabasenearlyfull'

      - alert: EtcdDatabaseAboutToFill
        expr: job:etcd_quota_used:ratio > 0.95
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A database of {{ $labels.job }} takes {{ $value | humanizePercentage }} of its quota."
          description: "A database takes over 95% of `etcd.quota_backend_bytes`. Writes still work."
          impact: "Writes will fail at the quota."
          first_step: "Run `etcd-asg-agent snapshot take`, then `etcd-asg-agent space`, to see which keys to delete."
          runbook: "docs/operate.md#etcddatabaseabouttofill"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddatabaseabouttofill'

      # The agents defragment a voter at most once an hour, and cannot defragment a learner.
      # Each agent passes on what the leader's agent says about the maintenance window.
      - alert: EtcdDatabaseFragmented
        expr: >-
          label_replace(
            (etcd_mvcc_db_total_size_in_use_in_bytes{job=~".+-etcd"} > 100 * 2^20) / etcd_mvcc_db_total_size_in_bytes < 0.5
            unless etcd_server_is_learner == 1,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
          unless on (job) etcd_asg_agent_defragmentation_waits == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The database on {{ $labels.instance }} uses only {{ $value | humanizePercentage }} of its file, and has not been defragmented."
          description: "Over half of a database's file has been unused for two hours, and it does not merely wait for `maintenance.window`."
          impact: "Clients are not affected, but snapshots and joins take longer."
          first_step: "Run `etcd-asg-agent status`: the agents defragment only a healthy cluster."
          runbook: "docs/operate.md#etcddatabasefragmented"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddatabasefragmented'

      - alert: EtcdDiskFills
        expr: >-
          etcd_asg_agent_disk_free_bytes + 4 * delta(etcd_asg_agent_disk_free_bytes[1h]) < 0
          and etcd_asg_agent_disk_free_bytes + 24 * delta(etcd_asg_agent_disk_free_bytes[10m]) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At its present rate, the data disk of {{ $labels.instance }} is full within four hours."
          description: "A data disk fills fast enough to be full within four hours."
          impact: "etcd will exit once its disk is full."
          first_step: "Find what grows on that disk, or enlarge the volume."
          runbook: "docs/operate.md#etcddiskfills"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddiskfills'

      # A large disk is not low while a whole quota fits, as in `status`.
      - alert: EtcdDiskLow
        expr: >-
          etcd_asg_agent_disk_free_bytes < 0.1 * etcd_asg_agent_disk_size_bytes
            unless on (job, instance) max by (job, instance) (etcd_asg_agent_disk_free_bytes) >= max by (job, instance) (
              label_replace(etcd_server_quota_backend_bytes{job=~".+-etcd"} > 0, "job", "$1", "job", "(.+)-etcd"))
          or max by (job) (etcd_asg_agent_problem{problem="disk-low"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A data disk of {{ $labels.job }} has little space left{{ with $labels.instance }} on {{ . }}{{ end }}."
          description: "A data disk has less than a tenth free and no room for a whole quota, or too little for etcd's work."
          impact: "etcd will exit once its disk is full."
          first_step: "Free space there, or enlarge the volume. If no instance is named, run `etcd-asg-agent status`."
          runbook: "docs/operate.md#etcddisklow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddisklow'

      # A full disk may keep the agent from starting, so the last value stands for a target that is down.
      - record: instance:etcd_disk_free:bytes
        expr: >-
          etcd_asg_agent_disk_free_bytes
          or last_over_time(etcd_asg_agent_disk_free_bytes[1d]) and on (job, instance, agent_url) up == 0

      # etcd needs 96 MiB for its next segment of the raft log, as in `status`. It waits longer than the alert below, which inhibits it.
      - alert: EtcdDiskAboutToFill
        expr: instance:etcd_disk_free:bytes < 96 * 2^20
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} has only {{ $value | humanize }}B left."
          description: "A data disk has less than 96 MiB free, which etcd needs to extend its raft log. That etcd may exit at any write."
          impact: "That etcd may exit at any write."
          first_step: "Run `du -sh /var/lib/etcd/*` on that instance. Free space, or enlarge the volume. Delete nothing in data/."
          runbook: "docs/operate.md#etcddiskabouttofill"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddiskabouttofill'

      - alert: EtcdDisksFull
        expr: count by (job) (instance:etcd_disk_free:bytes < 96 * 2^20) >= count by (job) (instance:etcd_disk_free:bytes) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data disks are full on {{ $value }} of the instances of {{ $labels.job }}."
          description: "At least half of the data disks have less than 96 MiB free. The cluster may lose its quorum at any write."
          impact: "The cluster may lose its quorum at any write."
          first_step: "Run `etcd-asg-agent status`: it names the instances. Free space there, or enlarge the volumes. Delete nothing in data/."
          runbook: "docs/operate.md#etcddisksfull"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddisksfull'

      # The second part works for a day without the agent. It leaves out the mapped database, which the kernel can evict.
      - alert: EtcdMemoryLow
        expr: >-
          group by (job, instance) (
            etcd_asg_agent_memory_available_bytes < 0.1 * etcd_asg_agent_memory_size_bytes
            or label_replace(go_memstats_sys_bytes{job=~".+-etcd"} - go_memstats_heap_released_bytes, "job", "$1", "job", "(.+)-etcd")
              > on (job, instance) group_left 0.8 * max by (job, instance) (last_over_time(etcd_asg_agent_memory_size_bytes[1d])))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little memory left."
          description: "Less than a tenth of an instance's memory is available, or etcd takes over 80% of it, not counting the memory-mapped database file. The instance may stall before the kernel kills a process."
          impact: "That member may stall, or be killed."
          first_step: "Run `top` on that instance. If etcd takes the memory, look for clients that read large ranges."
          runbook: "docs/operate.md#etcdmemorylow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdmemorylow'

      # At the limit, etcd can no longer count its descriptors, so its last count stands.
      - alert: EtcdFileDescriptorsLow
        expr: >-
          max by (job, instance) (
            process_open_fds / process_max_fds and on (job, instance) etcd_asg_agent_build_info
          ) > 0.8 or label_replace(
            max by (job, instance) (
              (process_open_fds{job=~".+-etcd"} or last_over_time(process_open_fds{job=~".+-etcd"}[1d]) and up)
              / last_over_time(process_max_fds{job=~".+-etcd"}[1d])) > 0.8,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "etcd or the agent on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: "etcd or the agent has used 80% of its file descriptors. Each connection takes one. etcd accepts no more clients from 150 files below its limit."
          impact: "New connections will fail at the limit."
          first_step: "Run `ss -tnp` on that instance, to find the client with the most connections."
          runbook: "docs/operate.md#etcdfiledescriptorslow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdfiledescriptorslow'

      # The first part compares with Prometheus's clock, and names the instance.
      - alert: EtcdClockDrifts
        expr: >-
          abs(etcd_asg_agent_clock_timestamp_seconds - timestamp(etcd_asg_agent_clock_timestamp_seconds)) > 5
          or max by (job) (etcd_asg_agent_problem{problem="clock-drift"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A clock of {{ $labels.job }} is over 5 seconds off{{ with $labels.instance }} on {{ . }}{{ end }}."
          description: "An instance's clock is over 5 s away from Prometheus's, or `status` says that it drifts."
          impact: "TLS and calls to AWS may fail if it drifts further."
          first_step: "Run `timedatectl` on the instances, and on Prometheus's machine."
          runbook: "docs/operate.md#etcdclockdrifts"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdclockdrifts'

      - alert: EtcdKeepsExiting
        expr: max by (job, problem) (etcd_asg_agent_problem{problem=~"etcd-exits|etcd-out-of-memory"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "An etcd of {{ $labels.job }} keeps exiting or being killed: {{ $labels.problem }}."
          description: "An etcd has exited several times within an hour, and neither an agent nor an operator stopped it. Its agent starts it again each time."
          impact: "Its clients lose their connections each time."
          first_step: "Run `etcd-asg-agent status`: it names the instance and the signal."
          runbook: "docs/operate.md#etcdkeepsexiting"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdkeepsexiting'

      # The second part needs no agent. It allows one change for each restart of etcd, each etcd that is gone, and each requested transfer.
      - alert: EtcdLeaderUnstable
        expr: >-
          max by (job) (etcd_asg_agent_problem{problem="leader-unstable"})
          or label_replace(
            round(max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".+-etcd"}[15m])))
            - sum by (job) (changes(process_start_time_seconds{job=~".+-etcd"}[15m]) and process_start_time_seconds
              or present_over_time(process_start_time_seconds{job=~".+-etcd"}[15m])
              or round(increase(grpc_server_started_total{job=~".+-etcd", grpc_method="MoveLeader"}[15m]))) >= 4,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing."
          description: "The leader has changed several times in 15 minutes, apart from planned restarts and transfers. Its heartbeats arrive late, and writes pause during each election."
          impact: "Writes pause or fail during each election."
          first_step: "Compare the members' disk and peer latency on the dashboard."
          runbook: "docs/operate.md#etcdleaderunstable"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdleaderunstable'

      - alert: EtcdMemberWithoutLeader
        expr: >-
          label_replace(
            etcd_server_has_leader{job=~".+-etcd"} == 0 unless etcd_server_is_learner == 1,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "etcd on {{ $labels.instance }} sees no leader."
          description: "A member's etcd runs, but sees no leader."
          impact: "Requests to that member fail."
          first_step: "Run `etcd-asg-agent status` on that instance, and check its peer port."
          runbook: "docs/operate.md#etcdmemberwithoutleader"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdmemberwithoutleader'

      # Streams end with an error whenever a client leaves. FailedPrecondition is a client's mistake, or a learner's normal answer.
      - record: job_method:etcd_failed_requests:rate
        expr: >-
          label_replace(
            sum by (job, grpc_method) (rate(grpc_server_handled_total{job=~".+-etcd", grpc_type="unary", grpc_service=~"etcdserverpb.(KV|Lease)",
              grpc_code=~"Unknown|Internal|Unavailable|DataLoss|DeadlineExceeded|ResourceExhausted"}[2m])),
            "job", "$1", "job", "(.+)-etcd") and on (job) up

      - record: job_method:etcd_failed_requests:ratio
        expr: >-
          job_method:etcd_failed_requests:rate / label_replace(
            sum by (job, grpc_method) (rate(grpc_server_handled_total{job=~".+-etcd", grpc_type="unary", grpc_service=~"etcdserverpb.(KV|Lease)"}[2m])),
            "job", "$1", "job", "(.+)-etcd")

      - alert: EtcdRequestsFail
        expr: max by (job) (job_method:etcd_failed_requests:ratio) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of one kind of request to {{ $labels.job }} fail."
          description: "Over 1% of one kind of request for keys or leases time out, or fail in etcd. A client's own mistakes, such as a wrong password, do not count."
          impact: "Clients get errors, and must retry."
          first_step: "Run `etcd-asg-agent status`. If it says Healthy, `grpc_server_handled_total` shows which requests failed, where and with which code."
          runbook: "docs/operate.md#etcdrequestsfail"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdrequestsfail'

      # One failure a second is more than the agents' own reads cause. The rate outlasts an outage, so an inhibition would page at its end.
      - alert: EtcdManyRequestsFail
        expr: >-
          max by (job) (job_method:etcd_failed_requests:ratio > 0.05 and job_method:etcd_failed_requests:rate > 1)
          unless on (job) ALERTS{alertname=~"EtcdNoQuorum|EtcdDatabaseFull", alertstate="firing"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value | humanizePercentage }} of one kind of request to {{ $labels.job }} fail{{ range printf `ALERTS{job=%q, severity="critical", instance!=""}` $labels.job | query | sortByLabel "instance" }}; {{ .Labels.instance }} has {{ or .Labels.reason .Labels.alertname }}{{ end }}.'
          description: "Over 5% of one kind of request fail, and more than one a second."
          impact: "Clients get errors, and must retry."
          first_step: "Run `etcd-asg-agent status`. If it says Healthy, `grpc_server_handled_total` shows which requests failed, where and with which code."
          runbook: "docs/operate.md#etcdmanyrequestsfail"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdmanyrequestsfail'

      # The first metric needs etcd's flag `metrics=extensive`, and the last one etcd 3.6.
      - alert: EtcdRequestsSlow
        expr: >-
          label_replace(
            max by (job, instance) (
              histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{job=~".+-etcd", grpc_type="unary", grpc_service=~"etcdserverpb.(KV|Lease)"}[2m]))
              or histogram_quantile(0.99, rate(etcd_server_apply_duration_seconds_bucket{job=~".+-etcd"}[2m]))
              or histogram_quantile(0.99, rate(etcd_server_range_duration_seconds_bucket{job=~".+-etcd"}[2m]))) > 0.15,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1% of requests on {{ $labels.instance }} take over {{ $value | humanizeDuration }}."
          description: "Over 1% of a member's requests take more than 0.15 s."
          impact: "Clients wait, and may time out."
          first_step: "Search etcd's log on that instance for `took too long`."
          runbook: "docs/operate.md#etcdrequestsslow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdrequestsslow'

      - alert: EtcdProposalsFail
        expr: >-
          label_replace(
            rate(etcd_server_proposals_failed_total{job=~".+-etcd"}[2m]) > 5,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} raft proposals a second fail on {{ $labels.instance }}."
          description: "More than five writes a second time out on a member before raft commits them."
          impact: "Writes through that member fail."
          first_step: "Compare the members' disk and peer latency on the dashboard."
          runbook: "docs/operate.md#etcdproposalsfail"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdproposalsfail'

      - alert: EtcdPeersSlow
        expr: >-
          label_replace(
            max by (job, instance) (histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".+-etcd"}[5m]))) > 0.15,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Round trips from {{ $labels.instance }} to another member take up to {{ $value | humanizeDuration }}."
          description: "Over 1% of the round trips between two members take more than 0.15 s."
          impact: "Writes may be slow, and the leader may change."
          first_step: "Compare the members' disk and peer latency on the dashboard."
          runbook: "docs/operate.md#etcdpeersslow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdpeersslow'

      - alert: EtcdDiskSlow
        expr: >-
          label_replace(
            histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".+-etcd"}[5m])) > 0.5
            or histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".+-etcd"}[5m])) > 0.25,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1% of writes to the disk of {{ $labels.instance }} take over {{ $value | humanizeDuration }}."
          description: "Over 1% of the WAL's fsyncs take more than 0.5 s, or over 1% of the database's commits take more than 0.25 s."
          impact: "Writes may be slow, and the leader may change."
          first_step: "Check the IOPS and throughput of that instance's data volume."
          runbook: "docs/operate.md#etcddiskslow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddiskslow'

      # A disk that goes on to hang finishes no fsync, so the second part keeps the alert while that voter is stalled.
      - alert: EtcdDiskVerySlow
        expr: >-
          label_replace(
            histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".+-etcd"}[5m])) > 1,
            "job", "$1", "job", "(.+)-etcd") and on (job) up
          or max without (alertname, alertstate, severity) (ALERTS{alertname="EtcdDiskVerySlow", alertstate="firing"})
            and on (job, instance) label_replace(max by (job, voter) (etcd_asg_agent_voter_stalled) == 1, "instance", "$1", "voter", "(.+)")
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The slowest 1% of the raft log's fsyncs on {{ $labels.instance }} take over {{ $value | humanizeDuration }}."
          description: "Over 1% of the WAL's fsyncs take more than a second, which is enough to cause elections. Requests to that member may time out, and so may all writes while it is the leader."
          impact: "Requests to that member may time out, and all writes while it leads."
          first_step: "Check the IOPS and throughput of that instance's data volume."
          runbook: "docs/operate.md#etcddiskveryslow"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcddiskveryslow'

      # Every problem of `status` that no rule above reports, except a hold and a handover, which an operator began. Keep this rule last.
      - alert: EtcdProblem
        expr: >-
          max by (job, problem) (etcd_asg_agent_problem{problem!~"waiting-hold|waiting-handover",
            problem!~"database-full|database-nearly-full|disk-low|clock-drift|etcd-exits|etcd-out-of-memory|leader-unstable",
            problem!~"new-clients-fail|agent-tls-fails"})
          unless on (job, problem) label_replace(group by (job, alertname) (ALERTS), "problem", "$1", "alertname", "(.+)")
          unless on (job, problem) label_replace(etcd_asg_agent_needs_human_reason == 1, "problem", "$1", "reason", "(.+)")
          unless on (job, problem) label_replace(etcd_asg_agent_blocked == 1, "problem", "waiting-$1", "reason", "(.+)")
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "`status` has shown a problem of {{ $labels.job }} for 15 minutes: {{ $labels.problem }}."
          description: "`status` has shown a problem for 15 minutes, and no other alert reports it. A hold or an open handover does not count."
          impact: "Clients or their data may be at risk."
          first_step: "Run `etcd-asg-agent status`: it explains the problem, and what to do."
          runbook: "docs/operate.md#etcdproblem"
          runbook_url: '{{ or $externalLabels.etcd_runbook (printf "topk(1, job:etcd_runbook:info{job=~`%s|`})" $labels.job | query | first | label "url") }}#etcdproblem'
