# Cases of alerts.promtool.yaml for etcd itself, for what runs out, and for the problems of `status`. Each job is one case.
rule_files: [../../docs/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: members and leaders, while the agents are down
    interval: 1m
    input_series:
      - {series: 'up{job="lost"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="lost-etcd",instance="a"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="lost-etcd",instance="b"}', values: '1x20'}
      - {series: 'etcd_server_is_learner{job="lost-etcd",instance="b"}', values: '1x20'}
      - {series: 'up{job="cut"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="cut-etcd",instance="a"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="cut-etcd",instance="b"}', values: '1x20'}
      - {series: 'etcd_network_peer_sent_failures_total{job="cut-etcd",instance="b",To="1"}', values: '0+600x20'}
      - {series: 'etcd_server_is_leader{job="cut-etcd",instance="b"}', values: '1x20'}
      - {series: 'up{job="frozen",instance="b"}', values: '0x20'}
      - {series: 'etcd_server_is_leader{job="frozen-etcd",instance="b"}', values: '1x20'}
      - {series: 'etcd_network_peer_sent_bytes_total{job="frozen-etcd",instance="b",To="1"}', values: '0+9x20'}
      - {series: 'etcd_network_peer_received_bytes_total{job="frozen-etcd",instance="b",From="1"}', values: '9x20'}
      - {series: 'up{job="whole",instance="b"}', values: '0x20'}
      - {series: 'etcd_server_is_leader{job="whole-etcd",instance="b"}', values: '1x20'}
      - {series: 'etcd_network_peer_sent_bytes_total{job="whole-etcd",instance="b",To="1"}', values: '0+9x20'}
      - {series: 'etcd_network_peer_received_bytes_total{job="whole-etcd",instance="b",From="1"}', values: '0+9x20'}
      - {series: 'etcd_server_has_leader{job="kube-etcd",instance="a"}', values: '0x20'}
      - {series: 'up{job="unstable"}', values: '0x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="unstable-etcd",instance="a"}', values: '1+1x4 5x15'}
      - {series: 'process_start_time_seconds{job="unstable-etcd",instance="a"}', values: '1x20'}
      - {series: 'up{job="restarted"}', values: '0x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="restarted-etcd",instance="a"}', values: '1+1x4 5x15'}
      - {series: 'process_start_time_seconds{job="restarted-etcd",instance="a"}', values: '1 1 2x18'}
      - {series: 'up{job="replaced"}', values: '0x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="replaced-etcd",instance="a"}', values: '1+1x4 5x15'}
      - {series: 'process_start_time_seconds{job="replaced-etcd",instance="a"}', values: '1x20'}
      - {series: 'process_start_time_seconds{job="replaced-etcd",instance="b"}', values: '1 1 stale'}
      - {series: 'up{job="moved"}', values: '0x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="moved-etcd",instance="a"}', values: '1+1x4 5x15'}
      - {series: 'process_start_time_seconds{job="moved-etcd",instance="a"}', values: '1x20'}
      - {series: 'grpc_server_started_total{job="moved-etcd",instance="a",grpc_method="MoveLeader"}', values: '0+1x4 4x15'}
    promql_expr_test:
      - expr: &fired group by (alertname, job, problem) (last_over_time(ALERTS{alertstate="firing",job!=""}[1d]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EtcdNoQuorum",job="lost"}', value: 1}
          - {labels: '{alertname="EtcdMemberWithoutLeader",job="lost"}', value: 1}
          - {labels: '{alertname="EtcdMemberWithoutLeader",job="cut"}', value: 1}
          - {labels: '{alertname="EtcdMemberMissing",job="cut"}', value: 1}
          - {labels: '{alertname="EtcdMemberMissing",job="frozen"}', value: 1}
          - {labels: '{alertname="EtcdLeaderUnstable",job="unstable"}', value: 1}

  - name: slow disks, peers and requests, and failures
    interval: 1m
    input_series:
      - {series: 'up{job="fine"}', values: '0x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="fine-etcd",instance="a",le="0.256"}', values: '0+90x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="fine-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="fsync"}', values: '0x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="fsync-etcd",instance="a",le="0.512"}', values: '0+90x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="fsync-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="worse"}', values: '0x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="worse-etcd",instance="a",le="1.024"}', values: '0+90x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="worse-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="commit"}', values: '0x20'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="commit-etcd",instance="a",le="0.256"}', values: '0+90x20'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="commit-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="peers"}', values: '0x20'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="peers-etcd",instance="a",le="0.2"}', values: '0+90x20'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="peers-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="writes"}', values: '0x20'}
      - {series: 'etcd_server_apply_duration_seconds_bucket{job="writes-etcd",instance="a",le="0.2"}', values: '0+90x20'}
      - {series: 'etcd_server_apply_duration_seconds_bucket{job="writes-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="reads"}', values: '0x20'}
      - {series: 'etcd_server_range_duration_seconds_bucket{job="reads-etcd",instance="a",le="0.2"}', values: '0+90x20'}
      - {series: 'etcd_server_range_duration_seconds_bucket{job="reads-etcd",instance="a",le="+Inf"}', values: '0+100x20'}
      - {series: 'up{job="extensive"}', values: '0x20'}
      - {series: 'grpc_server_handling_seconds_bucket{job="extensive-etcd",instance="a",le="0.25",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"}', values: '0+90x20'}
      - {series: 'grpc_server_handling_seconds_bucket{job="extensive-etcd",instance="a",le="+Inf",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"}', values: '0+100x20'}
      - {series: 'up{job="proposals"}', values: '0x20'}
      - {series: 'etcd_server_proposals_failed_total{job="proposals-etcd",instance="a"}', values: '0+360x20'}
      - {series: 'up{job="some"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="some-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="OK"}', values: '0+6000x20'}
      - {series: 'grpc_server_handled_total{job="some-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: '0+120x20'}
      - {series: 'up{job="many"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="many-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: '0+120x20'}
      - {series: 'up{job="idle"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="idle-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: '0+20x20'}
      - {series: 'up{job="election"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="election-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: '0 0 9000x18'}
      - {series: 'up{job="mistaken"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="mistaken-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="FailedPrecondition"}', values: '0+120x20'}
      - {series: 'up{job="outage"}', values: '0x20'}
      - {series: 'grpc_server_handled_total{job="outage-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: '0+600x6 3600x13'}
      - {series: 'etcd_server_has_leader{job="outage-etcd",instance="a"}', values: '0x4 1x15'}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EtcdDiskSlow",job="fsync"}', value: 1}
          - {labels: '{alertname="EtcdDiskSlow",job="worse"}', value: 1}
          - {labels: '{alertname="EtcdDiskVerySlow",job="worse"}', value: 1}
          - {labels: '{alertname="EtcdDiskSlow",job="commit"}', value: 1}
          - {labels: '{alertname="EtcdPeersSlow",job="peers"}', value: 1}
          - {labels: '{alertname="EtcdRequestsSlow",job="writes"}', value: 1}
          - {labels: '{alertname="EtcdRequestsSlow",job="reads"}', value: 1}
          - {labels: '{alertname="EtcdRequestsSlow",job="extensive"}', value: 1}
          - {labels: '{alertname="EtcdProposalsFail",job="proposals"}', value: 1}
          - {labels: '{alertname="EtcdRequestsFail",job="some"}', value: 1}
          - {labels: '{alertname="EtcdRequestsFail",job="many"}', value: 1}
          - {labels: '{alertname="EtcdManyRequestsFail",job="many"}', value: 1}
          - {labels: '{alertname="EtcdRequestsFail",job="idle"}', value: 1}
          - {labels: '{alertname="EtcdNoQuorum",job="outage"}', value: 1}

  - name: a full database, as each source shows it
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_needs_human_reason{job="alerted",instance="a",reason="database-full"}', values: '1x3'}
      - {series: 'etcd_asg_agent_problem{job="alarm",instance="a",problem="database-full"}', values: '1x3'}
      - {series: 'up{job="over"}', values: '0x3'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="over-etcd",instance="a"}', values: '1001x3'}
      - {series: 'etcd_server_quota_backend_bytes{job="over-etcd",instance="a"}', values: '1000x40'}
      - {series: 'up{job="refusing"}', values: '0x3'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="refusing-etcd",instance="a"}', values: '990x3'}
      - {series: 'etcd_server_quota_backend_bytes{job="refusing-etcd",instance="a"}', values: '1000x40'}
      - {series: 'grpc_server_handled_total{job="refusing-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="ResourceExhausted"}', values: '0+5x3'}
      - {series: 'etcd_mvcc_put_total{job="refusing-etcd",instance="a"}', values: '7x3'}
      - {series: 'up{job="overloaded"}', values: '0x3'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="overloaded-etcd",instance="a"}', values: '990x3'}
      - {series: 'etcd_server_quota_backend_bytes{job="overloaded-etcd",instance="a"}', values: '1000x40'}
      - {series: 'grpc_server_handled_total{job="overloaded-etcd",instance="a",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="ResourceExhausted"}', values: '0+5x3'}
      - {series: 'etcd_mvcc_put_total{job="overloaded-etcd",instance="a"}', values: '0+99x3'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="EtcdDatabaseFull",job="alerted"}', value: 1}
          - {labels: '{alertname="EtcdAgentNeedsHuman",job="alerted"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseFull",job="alarm"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseFull",job="over"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseFull",job="refusing"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseNearlyFull",job="over"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseNearlyFull",job="refusing"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseNearlyFull",job="overloaded"}', value: 1}

  - name: what runs out, and single steps that are no growth
    interval: 1m
    input_series:
      - {series: 'up{job="grows"}', values: '0x40'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="grows-etcd",instance="a"}', values: '100+10x40'}
      - {series: 'etcd_server_quota_backend_bytes{job="grows-etcd",instance="a"}', values: '1000x40'}
      - {series: 'up{job="imported"}', values: '0x40'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="imported-etcd",instance="a"}', values: '1 1 600+1x38'}
      - {series: 'etcd_server_quota_backend_bytes{job="imported-etcd",instance="a"}', values: '1000x40'}
      - {series: 'up{job="tight"}', values: '0x40'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="tight-etcd",instance="a"}', values: '960x40'}
      - {series: 'etcd_server_quota_backend_bytes{job="tight-etcd",instance="a"}', values: '1000x40'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="fills",instance="a"}', values: '9000000000-100000000x40'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="joined",instance="a"}', values: '9000000000 9000000000 4000000000-10000000x38'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="low",instance="a"}', values: '900000000x40'}
      - {series: 'etcd_asg_agent_disk_size_bytes{job="low",instance="a"}', values: '10000000000x40'}
      - {series: 'etcd_asg_agent_memory_size_bytes{job="memory",instance="a"}', values: '1000x40'}
      - {series: 'etcd_asg_agent_memory_available_bytes{job="memory",instance="a"}', values: '90x40'}
      - {series: 'etcd_asg_agent_memory_size_bytes{job="heap",instance="a"}', values: '1000 stale'}
      - {series: 'up{job="heap"}', values: '0x40'}
      - {series: 'go_memstats_sys_bytes{job="heap-etcd",instance="a",zone="z"}', values: '900x40'}
      - {series: 'go_memstats_heap_released_bytes{job="heap-etcd",instance="a",zone="z"}', values: '50x40'}
      - {series: 'etcd_asg_agent_memory_size_bytes{job="released",instance="a"}', values: '1000x40'}
      - {series: 'up{job="released"}', values: '0x40'}
      - {series: 'go_memstats_sys_bytes{job="released-etcd",instance="a"}', values: '900x40'}
      - {series: 'go_memstats_heap_released_bytes{job="released-etcd",instance="a"}', values: '500x40'}
      - {series: 'up{job="files"}', values: '0x40'}
      - {series: 'process_open_fds{job="files-etcd",instance="a"}', values: '90x40'}
      - {series: 'process_max_fds{job="files-etcd",instance="a"}', values: '100x40'}
      - {series: 'process_open_fds{job="agent",instance="a"}', values: '90x40'}
      - {series: 'process_max_fds{job="agent",instance="a"}', values: '100x40'}
      - {series: 'process_open_fds{job="other",instance="a"}', values: '90x40'}
      - {series: 'process_max_fds{job="other",instance="a"}', values: '100x40'}
      - {series: 'etcd_asg_agent_build_info{job="agent",instance="a"}', values: '1x40'}
      - {series: 'etcd_asg_agent_has_leader{job="agent",instance="a"}', values: '1x40'}
      - {series: 'etcd_asg_agent_clock_timestamp_seconds{job="right",instance="a"}', values: '1+60x40'}
      - {series: 'etcd_asg_agent_clock_timestamp_seconds{job="ahead",instance="a"}', values: '9+60x40'}
      - {series: 'etcd_asg_agent_clock_timestamp_seconds{job="behind",instance="a"}', values: '-600+60x40'}
      - {series: 'etcd_asg_agent_last_successful_loop_timestamp_seconds{job="behind",instance="a"}', values: '-603+60x40'}
      - {series: 'etcd_asg_agent_certificate_expiry_timestamp_seconds{job="expired",instance="a"}', values: '600x40'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdDatabaseGrows",job="grows"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseNearlyFull",job="tight"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseAboutToFill",job="tight"}', value: 1}
          - {labels: '{alertname="EtcdDiskFills",job="fills"}', value: 1}
          - {labels: '{alertname="EtcdDiskLow",job="low"}', value: 1}
          - {labels: '{alertname="EtcdMemoryLow",job="memory"}', value: 1}
          - {labels: '{alertname="EtcdMemoryLow",job="heap"}', value: 1}
          - {labels: '{alertname="EtcdFileDescriptorsLow",job="files"}', value: 1}
          - {labels: '{alertname="EtcdFileDescriptorsLow",job="agent"}', value: 1}
          - {labels: '{alertname="EtcdClockDrifts",job="ahead"}', value: 1}
          - {labels: '{alertname="EtcdClockDrifts",job="behind"}', value: 1}
          - {labels: '{alertname="EtcdCertificatesExpired",job="expired"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpires",job="expired"}', value: 1}

  - name: a large disk is not low while a whole quota fits, as in status
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_disk_size_bytes{job="large",instance="a"}', values: '1e12x5'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="large",instance="a"}', values: '9e10x5'}
      - {series: 'etcd_server_quota_backend_bytes{job="large-etcd",instance="a"}', values: '8e9x5'}
      - {series: 'etcd_asg_agent_disk_size_bytes{job="low",instance="a"}', values: '1e12x5'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="low",instance="a"}', values: '7e9x5'}
      - {series: 'etcd_server_quota_backend_bytes{job="low-etcd",instance="a"}', values: '8e9x5'}
      - {series: 'etcd_asg_agent_disk_size_bytes{job="no-quota",instance="a"}', values: '1e12x5'}
      - {series: 'etcd_asg_agent_disk_free_bytes{job="no-quota",instance="a"}', values: '9e10x5'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="EtcdDiskLow"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="low"}', value: 1}
          - {labels: '{job="no-quota"}', value: 1}

  - name: each lasting problem of status raises one alert
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_problem{job="site",instance="a",problem="old-site-unfenced"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="passing",instance="a",problem="EtcdInstanceCannotJoin"}', values: '1x10 stale'}
      - {series: 'etcd_asg_agent_problem{job="behind",instance="a",problem="EtcdMemberMissing"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="missing",instance="a",problem="EtcdMemberMissing"}', values: '1x20'}
      - {series: 'etcd_asg_agent_members{job="missing",instance="a",state="unreachable"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="corrupt",instance="a",problem="corruption"}', values: '1x20'}
      - {series: 'etcd_asg_agent_needs_human_reason{job="corrupt",instance="a",reason="corruption"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="forming",instance="a",problem="waiting-assembly"}', values: '1x20'}
      - {series: 'etcd_asg_agent_build_info{job="forming",instance="a"}', values: '1x20'}
      - {series: 'etcd_asg_agent_blocked{job="forming",instance="a",reason="assembly"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="waiting-hold"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="waiting-handover"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="database-nearly-full"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="disk-low"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="clock-drift"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="etcd-exits"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="etcd-out-of-memory"}', values: '1x20'}
      - {series: 'etcd_asg_agent_problem{job="own",instance="a",problem="leader-unstable"}', values: '1x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EtcdProblem",job="site",problem="old-site-unfenced"}', value: 1}
          - {labels: '{alertname="EtcdProblem",job="behind",problem="EtcdMemberMissing"}', value: 1}
          - {labels: '{alertname="EtcdMemberMissing",job="missing"}', value: 1}
          - {labels: '{alertname="EtcdAgentNeedsHuman",job="corrupt"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseNearlyFull",job="own"}', value: 1}
          - {labels: '{alertname="EtcdDiskLow",job="own"}', value: 1}
          - {labels: '{alertname="EtcdClockDrifts",job="own"}', value: 1}
          - {labels: '{alertname="EtcdKeepsExiting",job="own",problem="etcd-exits"}', value: 1}
          - {labels: '{alertname="EtcdKeepsExiting",job="own",problem="etcd-out-of-memory"}', value: 1}
          - {labels: '{alertname="EtcdLeaderUnstable",job="own"}', value: 1}

  - name: snapshots get three intervals, and a defragmentation two hours
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_snapshot_interval_seconds{job="5m",instance="a"}', values: '300x120'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="5m",instance="a"}', values: '1x120'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="5m",instance="a"}', values: '1x120'}
      - {series: 'etcd_asg_agent_snapshot_interval_seconds{job="30m",instance="a"}', values: '1800x120'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="30m",instance="a"}', values: '1x120'}
      - {series: 'etcd_asg_agent_snapshot_behind_since_timestamp_seconds{job="30m",instance="a"}', values: '1x120'}
      - {series: 'up{job="sparse"}', values: '0x120'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="sparse-etcd",instance="a"}', values: '500000000x120'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="sparse-etcd",instance="a"}', values: '200000000x120'}
    promql_expr_test:
      - expr: *fired
        eval_time: 70m
        exp_samples: []
      - expr: *fired
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld",job="5m"}', value: 1}
      - expr: *fired
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="EtcdSnapshotOld",job="5m"}', value: 1}
          - {labels: '{alertname="EtcdSnapshotOld",job="30m"}', value: 1}
          - {labels: '{alertname="EtcdDatabaseFragmented",job="sparse"}', value: 1}

  - name: a defragmentation that waits for its window raises no alert, until it has missed one
    interval: 1m
    input_series:
      # One agent that reports the wait is enough, here the one on `b`. The one on `c` cannot reach the leader's.
      - {series: 'up{job="waits",instance="a"}', values: '1x150'}
      - {series: 'etcd_asg_agent_defragmentation_waits{job="waits",instance="b"}', values: '1x150'}
      - {series: 'etcd_asg_agent_defragmentation_waits{job="waits",instance="c"}', values: '0x150'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="waits-etcd",instance="a"}', values: '500000000x150'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="waits-etcd",instance="a"}', values: '200000000x150'}
      - {series: 'up{job="missed",instance="a"}', values: '1x150'}
      - {series: 'etcd_asg_agent_defragmentation_waits{job="missed",instance="a"}', values: '1x19 0x130'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="missed-etcd",instance="a"}', values: '500000000x150'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="missed-etcd",instance="a"}', values: '200000000x150'}
      - {series: 'up{job="starting",instance="a"}', values: '1x150'}
      - {series: 'etcd_asg_agent_defragmentation_waits{job="starting",instance="a"}', values: 'NaN+0x150'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="starting-etcd",instance="a"}', values: '500000000x150'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="starting-etcd",instance="a"}', values: '200000000x150'}
    promql_expr_test:
      - expr: &fragmented group by (job) (ALERTS{alertstate="firing",alertname="EtcdDatabaseFragmented"})
        eval_time: 139m
        exp_samples:
          - {labels: '{job="starting"}', value: 1}
      - expr: *fragmented
        eval_time: 140m
        exp_samples:
          - {labels: '{job="starting"}', value: 1}
          - {labels: '{job="missed"}', value: 1}

  - name: a failure ends the metric that showed it
    interval: 1m
    input_series:
      - {series: 'up{job="hangs",instance="a"}', values: '1x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="hangs-etcd",instance="a",le="1.024"}', values: '0+90x14 1260x15'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="hangs-etcd",instance="a",le="+Inf"}', values: '0+100x14 1400x15'}
      - {series: 'etcd_asg_agent_voter_stalled{job="hangs",instance="b",voter="a"}', values: '_x15 1x10 stale'}
      - {series: 'up{job="files",instance="a"}', values: '1x30'}
      - {series: 'up{job="files-etcd",instance="a"}', values: '1x25 stale'}
      - {series: 'process_open_fds{job="files-etcd",instance="a"}', values: '90x2 stale'}
      - {series: 'process_max_fds{job="files-etcd",instance="a"}', values: '100x2 stale'}
      - {series: 'up{job="tls",instance="a"}', values: '1x5 0x19 1x5'}
      - {series: 'etcd_asg_agent_tls_failing{job="tls",instance="a",port="client"}', values: '1x5 stale'}
      - {series: 'etcd_asg_agent_tls_failing{job="tls",instance="a",port="peer"}', values: '1x5 stale'}
      - {series: 'etcd_asg_agent_snapshot_newest_timestamp_seconds{job="unsaved",instance="a"}', values: '0x32 stale'}
      - {series: 'etcd_asg_agent_build_info{job="unsaved",instance="a"}', values: '1x32 stale'}
      - {series: 'etcd_asg_agent_generation{job="away",instance="a"}', values: '1 stale'}
      - {series: 'etcd_asg_agent_generation{job="away",instance="b"}', values: '_x70 2x5'}
    promql_expr_test:
      - expr: &outlasting >-
          group by (alertname) (ALERTS{alertstate="firing",
            alertname=~"Etcd(DiskVerySlow|FileDescriptorsLow|ClientTlsFails|PeerTlsFails|NoSnapshot|NewGeneration)"})
        eval_time: 24m
        exp_samples:
          - {labels: '{alertname="EtcdDiskVerySlow"}', value: 1}
          - {labels: '{alertname="EtcdFileDescriptorsLow"}', value: 1}
          - {labels: '{alertname="EtcdClientTlsFails"}', value: 1}
          - {labels: '{alertname="EtcdPeerTlsFails"}', value: 1}
      - {expr: *outlasting, eval_time: 28m, exp_samples: []}
      - expr: *outlasting
        eval_time: 72m
        exp_samples:
          - {labels: '{alertname="EtcdNoSnapshot"}', value: 1}
          - {labels: '{alertname="EtcdNewGeneration"}', value: 1}

  - name: a lost quorum names the members' faults
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_build_info{job="prod",instance="a:9379"}', values: '1x5'}
      - {series: 'etcd_asg_agent_needs_human_reason{job="prod",instance="b",reason="etcd-crashes"}', values: '1x5'}
      - {series: 'etcd_asg_agent_tls_failing{job="prod",instance="c",port="peer"}', values: '1x5'}
      - {series: 'etcd_asg_agent_needs_human_reason{job="other",instance="d",reason="disk-fails"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 2m
        alertname: EtcdNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: "No member of prod sees a leader: writes fail; b has etcd-crashes; c has EtcdPeerTlsFails."
              description: "No member sees a leader."
              impact: "Without a quorum, clients can neither write nor read current data."
              first_step: "Run `etcd-asg-agent status`: it names the missing members, and what a recovery waits for. Restart no etcd."
              runbook: "docs/operate.md#etcdnoquorum"
              runbook_url: "http://a:9379/runbook#etcdnoquorum"
              cloudwatch: no-quorum

  # The job `often` has short intervals, so the minimums apply: a minute, and two days.
  - name: the log archive gets three intervals, and a restore test two
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_archive_interval_seconds{job="rare",instance="a"}', values: '300x61'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="rare",instance="a"}', values: '290x61'}
      - {series: 'etcd_asg_agent_log_archive_state{job="rare",instance="a",state="shipping"}', values: '1x61'}
      - {series: 'etcd_asg_agent_drill_interval_seconds{job="rare",instance="a"}', values: '604800x61'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="rare",instance="a"}', values: '-600000x61'}
      - {series: 'etcd_asg_agent_archive_interval_seconds{job="late",instance="a"}', values: '300x61'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="late",instance="a"}', values: '910x61'}
      - {series: 'etcd_asg_agent_log_archive_state{job="late",instance="a",state="shipping"}', values: '1x61'}
      - {series: 'etcd_asg_agent_drill_interval_seconds{job="late",instance="a"}', values: '604800x61'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="late",instance="a"}', values: '-1300000x61'}
      - {series: 'etcd_asg_agent_drill_interval_seconds{job="off",instance="a"}', values: '0x61'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="off",instance="a"}', values: '-1300000x61'}
      - {series: 'etcd_asg_agent_archive_interval_seconds{job="often",instance="a"}', values: '1x61'}
      - {series: 'etcd_asg_agent_drill_interval_seconds{job="often",instance="a"}', values: '3600x61'}
      - {series: 'etcd_asg_agent_unsaved_seconds{job="often",instance="a"}', values: '290x61'}
      - {series: 'etcd_asg_agent_log_archive_state{job="often",instance="a",state="shipping"}', values: '1x61'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="often",instance="a"}', values: '-600000x61'}
    promql_expr_test:
      - expr: *fired
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="EtcdLogArchiveBehind",job="late"}', value: 1}
          - {labels: '{alertname="EtcdDrillOld",job="late"}', value: 1}
          - {labels: '{alertname="EtcdLogArchiveBehind",job="often"}', value: 1}
          - {labels: '{alertname="EtcdDrillOld",job="often"}', value: 1}
