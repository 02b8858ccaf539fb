# Four alarms on CloudWatch's own metrics, which need no agent, and three on metrics that the agents send.
# docs/alerts.yaml includes the four with the same names and durations; a test keeps them equal.

locals {
  alarm_topic_arns = concat(aws_sns_topic.alarms[*].arn, var.alarm_topic_arns == null ? [] : var.alarm_topic_arns)

  # Each load balancer node counts targets separately, and AWS does not document whether it counts those of other zones.
  # So the alarms do not compare counts with the size. They test only whether any target is healthy, or any unhealthy.
  load_balancer_alarms = {
    no-quorum = {
      description = "The load balancer has no healthy member. Run etcd-asg-agent status: the quorum is lost, or if it shows a leader, the target group is detached or cut off. See docs/operate.md#etcdnoquorum"
      minutes     = 2
    }
    member-missing = {
      description = "For a quarter of an hour a member has not served new clients, or its agent has not worked: etcd-asg-agent status names it. See docs/operate.md#etcdmembermissing"
      minutes     = 15
    }
  }

  targets = var.load_balancer ? {
    LoadBalancer = aws_lb.this[0].arn_suffix
    TargetGroup  = aws_lb_target_group.this[0].arn_suffix
  } : {}

  in_service = { for index, group in keys(local.groups) : "group${index}" => group }

  group_alarms = {
    for pair in setproduct(keys(local.groups), keys(local.stuck)) : "${pair[0]} ${pair[1]}" => { group = pair[0], alarm = pair[1] }
  }

  stuck = {
    cannot-join = {
      description = "An instance has waited half an hour to join: etcd-asg-agent plan on it says why. See docs/operate.md#etcdinstancecannotjoin"
      metric      = "GroupPendingInstances"
      minutes     = 30
    }
    cannot-leave = {
      description = "An instance has been terminating for half an hour: etcd-asg-agent plan on it says what depends on it. See docs/operate.md#etcdinstancecannotleave"
      metric      = "GroupTerminatingInstances"
      minutes     = 30
    }
  }
}

resource "aws_sns_topic" "alarms" {
  #checkov:skip=CKV_AWS_26:CloudWatch cannot publish to a topic that has AWS's own key for SNS. For an encrypted topic, use alarm_topic_arns.

  count = var.alarm_email == null ? 0 : 1

  name = "${var.name}-etcd-alarms"
  tags = var.tags
}

# It delivers nothing until AWS's first email is confirmed: docs/tasks/monitoring.md#confirm-the-email.
resource "aws_sns_topic_subscription" "email" {
  count = var.alarm_email == null ? 0 : 1

  topic_arn = aws_sns_topic.alarms[0].arn
  protocol  = "email"
  endpoint  = var.alarm_email
}

resource "aws_cloudwatch_metric_alarm" "no_quorum" {
  count = var.load_balancer && var.size > 0 ? 1 : 0

  alarm_name          = "${var.name}-etcd-no-quorum"
  alarm_description   = local.load_balancer_alarms.no-quorum.description
  namespace           = "AWS/NetworkELB"
  metric_name         = "HealthyHostCount"
  statistic           = "Maximum"
  comparison_operator = "LessThanThreshold"
  threshold           = 1
  period              = 60
  evaluation_periods  = local.load_balancer_alarms.no-quorum.minutes
  treat_missing_data  = "breaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags
  dimensions          = local.targets
}

# Instances in service, minus those whose agent is not ready. A standby learner is not ready, and does not count in the size.
resource "aws_cloudwatch_metric_alarm" "member_missing" {
  count = var.load_balancer && var.size > 0 ? 1 : 0

  alarm_name          = "${var.name}-etcd-member-missing"
  alarm_description   = local.load_balancer_alarms.member-missing.description
  comparison_operator = "LessThanThreshold"
  threshold           = var.size
  evaluation_periods  = local.load_balancer_alarms.member-missing.minutes
  treat_missing_data  = "breaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags

  metric_query {
    id          = "serving"
    label       = "members that serve"
    expression  = "${join(" + ", keys(local.in_service))} - unready"
    return_data = true
  }

  metric_query {
    id = "unready"

    metric {
      namespace   = "AWS/NetworkELB"
      metric_name = "UnHealthyHostCount"
      stat        = "Maximum"
      period      = 60
      dimensions  = merge(local.targets, { TargetGroup = aws_lb_target_group.agents[0].arn_suffix })
    }
  }

  dynamic "metric_query" {
    for_each = local.in_service
    content {
      id = metric_query.key

      metric {
        namespace   = "AWS/AutoScaling"
        metric_name = "GroupInServiceInstances"
        stat        = "Minimum"
        period      = 60
        dimensions  = { AutoScalingGroupName = aws_autoscaling_group.this[metric_query.value].name }
      }
    }
  }
}

resource "aws_cloudwatch_metric_alarm" "group" {
  for_each = local.group_alarms

  alarm_name          = "${each.value.group}-etcd-${each.value.alarm}"
  alarm_description   = local.stuck[each.value.alarm].description
  namespace           = "AWS/AutoScaling"
  metric_name         = local.stuck[each.value.alarm].metric
  statistic           = "Minimum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = 60
  evaluation_periods  = local.stuck[each.value.alarm].minutes
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags
  dimensions          = { AutoScalingGroupName = aws_autoscaling_group.this[each.value.group].name }
}

# Each agent sends a value in every minute: 1 if `status` has a problem for an operator, 2 if such a problem also degrades
# the cluster, and otherwise 0.
# Twelve minutes outlast the ten that a group may take to notice a hung instance. The other three allow for gaps.
resource "aws_cloudwatch_metric_alarm" "needs_operator" {
  alarm_name          = "${var.name}-etcd-needs-operator"
  alarm_description   = "The cluster needs an operator. Run etcd-asg-agent status --cluster ${var.name} --region ${local.region}, or status on an instance: it says what is wrong, and what to do. See docs/operate.md#the-alarm-needs-operator"
  namespace           = "etcd-asg-agent"
  metric_name         = "NeedsOperator"
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = 60
  evaluation_periods  = 15
  datapoints_to_alarm = 12
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags
  dimensions          = { Cluster = var.name }

  lifecycle {
    precondition {
      condition     = var.alarm_email != null || var.alarm_topic_arns != null
      error_message = "The cluster's alarms would have no recipient, so failing backups could go unnoticed. Add one of these lines to the module's arguments:\n\n  alarm_email      = \"oncall@example.com\"\n  alarm_topic_arns = [\"ARN of your SNS topic\"]\n  alarm_topic_arns = [] # none, on purpose"
    }
  }
}

# An alarm sends a message only when its state changes, and a warning may keep needs-operator standing for months.
# Missing data counts here, because agents that are stopped or cut off from AWS store no backup, and cannot say so.
resource "aws_cloudwatch_metric_alarm" "urgent" {
  alarm_name          = "${var.name}-etcd-urgent"
  alarm_description   = "The cluster is degraded and needs an operator now, or no agent can be heard. Run etcd-asg-agent status --cluster ${var.name} --region ${local.region}, or status on an instance. If no data points arrive, backups may have stopped: check that the instances and their agents run, and run etcd-asg-agent doctor on one, which tests its route to AWS and its role. See docs/operate.md#the-alarm-urgent"
  namespace           = "etcd-asg-agent"
  metric_name         = "NeedsOperator"
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 1
  period              = 60
  evaluation_periods  = 15
  datapoints_to_alarm = 12
  treat_missing_data  = var.size > 0 ? "breaching" : "notBreaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags
  dimensions          = { Cluster = var.name }
}

# An agent sends 1 each hour while its instance's image is older than 90 days. One data point in a day keeps the alarm
# standing, so it sends one message, also if calls fail or the instances are replaced from the same image.
resource "aws_cloudwatch_metric_alarm" "old_image" {
  alarm_name          = "${var.name}-etcd-old-image"
  alarm_description   = "The instances' image is older than 90 days, so they lack security updates. Nothing is urgent. Run etcd-asg-agent status --cluster ${var.name} --region ${local.region}: it says how to get a new image. See docs/operate.md#etcdimageold"
  namespace           = "etcd-asg-agent"
  metric_name         = "OldImage"
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = 3600
  evaluation_periods  = 24
  datapoints_to_alarm = 1
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_topic_arns
  ok_actions          = local.alarm_topic_arns
  tags                = var.tags
  dimensions          = { Cluster = var.name }
}
