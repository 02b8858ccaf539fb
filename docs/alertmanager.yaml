# Alertmanager's configuration for the rules in alerts.yaml: one page for each outage. It needs Alertmanager 0.25 or later.
# docs/tasks/monitoring.md says how to use it, or to merge it into yours.
#
# A cluster is a `job`. Clusters of the same name, such as two sites, need different values of the external label `etcd_site`.
route:
  receiver: etcd-warnings
  routes:
    - matchers: ['alertname =~ "Etcd.+"']
      receiver: etcd-warnings
      group_by: [job, etcd_site]
      group_wait: 2m # long enough for a critical alert of the same cause to inhibit a warning
      group_interval: 5m
      repeat_interval: 12h
      routes:
        # In the warnings' group, an outage would only update an open warning, and page no operator.
        - matchers: ['severity = "critical"']
          receiver: etcd-pages
          # Something is at risk. This page waits, so that an outage of the same cause can inhibit it.
          group_wait: 2m
          group_interval: 1m
          repeat_interval: 4h
          routes:
            # Clients suffer now. Each route is an incident of its own, so both matchers must stay in one. Most alerts have no `reason`.
            - matchers:
                - alertname =~ "Etcd(NoQuorum|RecoveryWaits|GenerationLost|ClusterGone|DatabaseFull|DisksFull|ManyRequestsFail|CertificatesExpired|AgentNeedsHuman)"
                - reason =~ "|maintenance|database-full|corruption|strange-cluster-id|strange-member-id|foreign-bucket|volume-missing|nothing-to-restore|newer-snapshot|archived-snapshot|recovery-stuck"
              group_wait: 30s
            # Often the fault of one member, beside which the others serve. So it must not keep an outage from paging.
            - matchers: ['alertname =~ "Etcd(ClientTlsFails|NewClientsFail)"']
              group_wait: 30s
            # Without agents, Prometheus cannot tell which of the two it is. So this alert joins no other incident.
            - matchers: ['alertname = "EtcdAgentsAbsent"']
              group_wait: 30s

receivers:
  - name: etcd-pages
    pagerduty_configs:
      - routing_key_file: /etc/prometheus/pagerduty-key
        description: &text |-
          {{ range .Alerts.Firing }}{{ .Annotations.summary }} {{ .Annotations.impact }} {{ .Annotations.first_step }} {{ .Annotations.runbook_url }}
          {{ end }}
  - name: etcd-warnings
    slack_configs:
      - api_url_file: /etc/prometheus/slack-url
        text: *text

# A cause inhibits its consequences and its own earlier warnings. No target is about lost data or backups.
inhibit_rules:
  - source_matchers: ['alertname = "EtcdNoQuorum"']
    target_matchers:
      - alertname =~ "Etcd(RecoveryWaits|QuorumAtRisk|MemberMissing|MemberWithoutLeader|InstanceCannotJoin|LeaderUnstable|PeersSlow|ProposalsFail|RequestsFail|RequestsSlow)"
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdNoQuorum"']
    target_matchers: ['alertname = "EtcdAgentBlocked"', 'reason = "quorum"']
    equal: [job, etcd_site]
  # The outage's summary names these faults of single members. They page once it has ended.
  - source_matchers: ['alertname =~ "Etcd(NoQuorum|ManyRequestsFail)"']
    target_matchers: ['alertname =~ "Etcd(DiskVerySlow|DiskAboutToFill|PeerTlsFails|ClientTlsFails|NewClientsFail)"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname =~ "Etcd(NoQuorum|ManyRequestsFail)"']
    target_matchers:
      - alertname = "EtcdAgentNeedsHuman"
      - reason =~ "disk-full|disk-fails|port-taken|etcd-crashes|join-fails|unfit-instance|unfit-flag|hung-instances|wrong-etcd|downgrade|upgrade-path|unsafe-version|settings-differ|locked-out|strangers-answer|unsigned-data|unnamed-data|foreign-cluster|copied-disk|bad-seed|restore-tool"
    equal: [job, etcd_site]
  - source_matchers: ['alertname =~ "Etcd(NoQuorum|ClusterGone|CertificatesExpired)"']
    target_matchers: ['alertname =~ "Etcd(AgentsAbsent|AgentDown)"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname =~ "Etcd(NoQuorum|CertificatesExpired)"']
    target_matchers: ['alertname = "EtcdAgentCannotTell"', 'door = "etcd"']
    equal: [job, etcd_site]

  - source_matchers: ['alertname = "EtcdDatabaseFull"', 'reason = ""']
    target_matchers: ['alertname =~ "Etcd(AgentNeedsHuman|DatabaseFull)"', 'reason =~ "database-full|maintenance"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdDatabaseFull"']
    target_matchers: ['alertname =~ "Etcd(DatabaseAboutToFill|DatabaseFragmented|RequestsFail)"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname =~ "EtcdDatabase(Full|AboutToFill)"']
    target_matchers: ['alertname =~ "EtcdDatabase(NearlyFull|Grows)"']
    equal: [job, etcd_site]

  - source_matchers: ['alertname = "EtcdCertificatesExpired"']
    target_matchers:
      - alertname =~ "Etcd(ClientTlsFails|NewClientsFail|PeerTlsFails|CertificateExpires|CertificateExpiresSoon|ReloadWaits|MemberMissing|QuorumAtRisk|InstanceCannotJoin)"
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdClientTlsFails"']
    target_matchers: ['alertname = "EtcdPeerTlsFails"']
    equal: [job, etcd_site, instance]
  - source_matchers: ['alertname = "EtcdCertificateExpires"']
    target_matchers: ['alertname = "EtcdCertificateExpiresSoon"']
    equal: [job, etcd_site, instance]
  - source_matchers: ['alertname = "EtcdClientCertificateExpires"']
    target_matchers: ['alertname = "EtcdClientCertificateExpiresSoon"']
    equal: [job, etcd_site, client]

  - source_matchers: ['alertname = "EtcdDisksFull"']
    target_matchers: ['alertname =~ "Etcd(DiskAboutToFill|DiskLow|DiskFills|AgentNeedsHuman)"', 'reason =~ "|disk-full"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdDiskAboutToFill"']
    target_matchers: ['alertname =~ "Etcd(DiskLow|DiskFills)"']
    equal: [job, etcd_site, instance]
  - source_matchers: ['alertname =~ "Etcd(DiskLow|ClockDrifts)"', 'instance != ""']
    target_matchers: ['alertname =~ "Etcd(DiskLow|ClockDrifts)"', 'instance = ""']
    equal: [job, etcd_site, alertname]
  - source_matchers: ['alertname = "EtcdAgentsAbsent"']
    target_matchers: ['alertname = "EtcdAgentDown"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdManyRequestsFail"']
    target_matchers: ['alertname =~ "Etcd(RequestsFail|ProposalsFail)"']
    equal: [job, etcd_site]
  - source_matchers: ['alertname = "EtcdDiskVerySlow"']
    target_matchers: ['alertname =~ "Etcd(DiskSlow|RequestsSlow|ProposalsFail)"']
    equal: [job, etcd_site, instance]
