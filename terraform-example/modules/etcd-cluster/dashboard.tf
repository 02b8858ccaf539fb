# One CloudWatch dashboard: the alarms, what the agents send, and AWS's own metrics of the instances and the load balancer.
# Its format: https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/CloudWatch-Dashboard-Body-Structure.html

locals {
  console = lookup(
    { aws-cn = "console.amazonaws.cn", aws-us-gov = "console.amazonaws-us-gov.com" },
    data.aws_partition.this.partition, "console.aws.amazon.com"
  )

  alarm_arns = concat(
    [aws_cloudwatch_metric_alarm.urgent.arn, aws_cloudwatch_metric_alarm.needs_operator.arn, aws_cloudwatch_metric_alarm.old_image.arn],
    aws_cloudwatch_metric_alarm.no_quorum[*].arn,
    aws_cloudwatch_metric_alarm.member_missing[*].arn,
    [for alarm in aws_cloudwatch_metric_alarm.group : alarm.arn],
  )

  # A graph has a line for each of its `metrics` and each of its `sources`. A source is a list of dimensions' names and values.
  of_agents   = { namespace = "etcd-asg-agent", sources = [["Cluster", var.name]] }
  of_groups   = { namespace = "AWS/AutoScaling", sources = [for group in aws_autoscaling_group.this : ["AutoScalingGroupName", group.name]] }
  of_machines = { namespace = "AWS/EC2", sources = local.of_groups.sources }
  of_balancer = { namespace = "AWS/NetworkELB", sources = [for balancer in aws_lb.this : ["LoadBalancer", balancer.arn_suffix]] }
  of_targets = {
    namespace = "AWS/NetworkELB"
    sources   = [for balancer in aws_lb.this : ["TargetGroup", aws_lb_target_group.this[0].arn_suffix, "LoadBalancer", balancer.arn_suffix]]
  }

  # Every agent sends its own values, so their graphs show the worst one, and never a sum.
  graphs = [
    { title = "Needs an operator (1: warning, 2: urgent)", of = local.of_agents, metrics = ["NeedsOperator"], stat = "Maximum" },
    { title = "Largest database, % of its quota", of = local.of_agents, metrics = ["QuotaUsedPercent"], stat = "Maximum" },
    { title = "Voters that may fail", of = local.of_agents, metrics = ["VotersThatMayFail"], stat = "Minimum" },
    { title = "Seconds of writes that no backup has", of = local.of_agents, metrics = ["SecondsAtRisk"], stat = "Maximum" },
    { title = "Leader's mean time to sync, ms", of = local.of_agents, metrics = ["LeaderSyncMilliseconds"], stat = "Maximum" },
    { title = "Instances", of = local.of_groups, metrics = ["GroupInServiceInstances", "GroupPendingInstances", "GroupTerminatingInstances"], stat = "Average" },
    { title = "CPU of the busiest instance, %", of = local.of_machines, metrics = ["CPUUtilization"], stat = "Maximum" },
    { title = "Network of the busiest instance, bytes a minute", of = local.of_machines, metrics = ["NetworkIn", "NetworkOut"], stat = "Maximum" },
    { title = "EBS operations of the busiest instance, a minute", of = local.of_machines, metrics = ["EBSWriteOps", "EBSReadOps"], stat = "Maximum" },
    { title = "Failed status checks", of = local.of_machines, metrics = ["StatusCheckFailed"], stat = "Maximum" },
    { title = "Load balancer's targets", of = local.of_targets, metrics = ["HealthyHostCount", "UnHealthyHostCount"], stat = "Maximum" },
    { title = "Clients' new and reset connections", of = local.of_balancer, metrics = ["NewFlowCount", "TCP_ELB_Reset_Count", "TCP_Target_Reset_Count"], stat = "Sum" },
  ]

  alarm_widget = {
    type       = "alarm"
    width      = 24
    height     = 3
    properties = { title = "Alarms", alarms = local.alarm_arns, sortBy = "stateUpdatedTimestamp" }
  }

  graph_widgets = [
    for graph in local.graphs : {
      type   = "metric"
      width  = 8
      height = 6
      properties = {
        title   = graph.title
        region  = local.region
        view    = "timeSeries"
        stat    = graph.stat
        period  = 60
        yAxis   = { left = { min = 0, showUnits = false } }
        metrics = [for pair in setproduct(graph.metrics, graph.of.sources) : concat([graph.of.namespace, pair[0]], pair[1])]
      }
    } if length(graph.of.sources) > 0
  ]
}

# An account's dashboards have no region, and a new one overwrites another of its name, such as that of a second site.
resource "aws_cloudwatch_dashboard" "this" {
  dashboard_name = "${var.name}-${local.region}-etcd"
  dashboard_body = jsonencode({ widgets = concat([local.alarm_widget], local.graph_widgets) })
}
