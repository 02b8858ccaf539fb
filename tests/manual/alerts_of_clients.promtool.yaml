# The alerts about clients' certificates. Time begins at 0, and an expiry of 259500 is three days away after 5 minutes.
rule_files: [../../docs/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a warning, then a page, which only a renewal or `tls forget` ends
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_client_certificates_unknown{job="prod",instance="a"}', values: '0x20'}
      - {series: 'etcd_asg_agent_client_certificate_expires_soon{job="prod",instance="a",client="app/renewed"}', values: '1x9 0x10'}
      - {series: 'etcd_asg_agent_client_certificate_expiry_timestamp_seconds{job="prod",instance="a",client="app/renewed"}', values: '259500x9 2592000x10'}
      - {series: 'etcd_asg_agent_client_certificate_expires_soon{job="prod",instance="a",client="app/forgotten"}', values: '1x9 stale'}
      - {series: 'etcd_asg_agent_client_certificate_expiry_timestamp_seconds{job="prod",instance="a",client="app/forgotten"}', values: '259500x9 stale'}
      - {series: 'etcd_asg_agent_client_certificate_expires_soon{job="prod",instance="a",client="app/expired"}', values: '1x20'}
      - {series: 'etcd_asg_agent_client_certificate_expiry_timestamp_seconds{job="prod",instance="a",client="app/expired"}', values: '60x20'}
      - {series: 'etcd_asg_agent_client_certificate_expires_soon{job="prod",instance="a",client="app/two-days"}', values: '0x20'}
      - {series: 'etcd_asg_agent_client_certificate_expiry_timestamp_seconds{job="prod",instance="a",client="app/two-days"}', values: '172800x20'}
    promql_expr_test:
      - expr: &alerts count by (client) (ALERTS{alertstate="firing",alertname=~"EtcdClientCertificate.+"})
        eval_time: 2m
        exp_samples:
          - {labels: '{client="app/renewed"}', value: 1}
          - {labels: '{client="app/forgotten"}', value: 1}
          - {labels: '{client="app/expired"}', value: 2}
      - expr: *alerts
        eval_time: 8m
        exp_samples:
          - {labels: '{client="app/renewed"}', value: 2}
          - {labels: '{client="app/forgotten"}', value: 2}
          - {labels: '{client="app/expired"}', value: 2}
      - expr: *alerts
        eval_time: 11m
        exp_samples: [{labels: '{client="app/expired"}', value: 2}]

  - name: neither a missing agent nor a new one that cannot read the records resolves them
    interval: 1m
    input_series:
      - {series: 'etcd_asg_agent_client_certificates_unknown{job="prod",instance="a"}', values: '0x4 stale _x9 1x14 0x5'}
      - {series: 'etcd_asg_agent_client_certificate_expires_soon{job="prod",instance="a",client="app/web-1"}', values: '1x4 stale'}
      - {series: 'etcd_asg_agent_client_certificate_expiry_timestamp_seconds{job="prod",instance="a",client="app/web-1"}', values: '60x4 stale'}
    promql_expr_test:
      - {expr: *alerts, eval_time: 13m, exp_samples: [{labels: '{client="app/web-1"}', value: 2}]}
      - {expr: *alerts, eval_time: 28m, exp_samples: [{labels: '{client="app/web-1"}', value: 2}]}
      - {expr: *alerts, eval_time: 32m, exp_samples: []}
