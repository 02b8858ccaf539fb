"""The names of the CloudWatch metric behind the alarm `needs-operator`. Users' own alarms rely on them."""

ALARM_TAG = "etcd-asg-agent:alarm"
ALARM_ON = "on"
"""The agents send the metric only if one of their Auto Scaling groups has this tag, with this value.

It is no setting: that would change the launch template, and so replace every instance of an existing cluster.
"""

NAMESPACE = "etcd-asg-agent"
METRIC = "NeedsOperator"
DIMENSION = "Cluster"
