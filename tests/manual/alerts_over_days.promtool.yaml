# Cases of alerts.promtool.yaml that take days. Evaluating every rule each minute would take half a minute.
rule_files: [../../docs/alerts.yaml]
evaluation_interval: 10m

tests:
  - name: a cluster that has never had a restore test
    interval: 10m
    input_series:
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="fine",instance="a"}', values: '0x144 86400x200'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="fine",instance="b"}', values: '0x344'}
      - {series: 'etcd_asg_agent_drill_last_timestamp_seconds{job="never",instance="a"}', values: '0x344'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="EtcdDrillOld"})
        eval_time: 2950m
        exp_samples: [{labels: '{job="never"}', value: 1}]
