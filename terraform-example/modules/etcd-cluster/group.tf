locals {
  zones = sort(keys(var.subnets))

  # One group across all zones, or one per zone with its share of the members, larger shares first.
  groups = var.one_group_per_zone ? {
    for index, zone in local.zones : "${var.name}-${zone}" => {
      subnets = [var.subnets[zone]]
      size    = floor(var.size / length(local.zones)) + (index < var.size % length(local.zones) ? 1 : 0)
    }
    } : {
    (var.name) = { subnets = [for zone in local.zones : var.subnets[zone]], size = var.size }
  }

  # A termination proceeds with either result. With ABANDON, a group can retain the instance: docs/tasks/terraform.md.
  hooks = {
    launching   = { transition = "autoscaling:EC2_INSTANCE_LAUNCHING", timeout = var.launch_timeout_s, result = "ABANDON" }
    terminating = { transition = "autoscaling:EC2_INSTANCE_TERMINATING", timeout = var.leave_timeout_s, result = "ABANDON" }
  }

  max_healthy_percentage = 110

  # `etcd-asg-agent clusters` and `--cluster` find the groups by these. A tag's value has at most 256 characters.
  cluster_tags = length(local.bucket_tag) > 256 ? {} : {
    "etcd-asg-agent:cluster" = var.name
    "etcd-asg-agent:bucket"  = local.bucket_tag
  }

  keeps_volumes = var.data_volumes == "kept"

  # Any change of the template, even of a comment in it, makes the next apply replace every instance.
  user_data = templatefile("${path.module}/user-data.sh.tftpl", {
    config_toml          = local.config_toml
    config_optional_toml = local.config_optional_toml
    boot_script          = var.boot_script == "" ? "" : "(\n${var.boot_script}\n)\n"
    data_volume          = local.keeps_volumes ? "kept" : var.data_volume.device
  })
}

data "aws_subnet" "this" {
  for_each = var.subnets

  id = each.value
}

locals {
  ipv6_only = anytrue([for each in data.aws_subnet.this : each.ipv6_native])

  # The data source aws_region has no attribute for it that the provider 5 knows and 6 does not deprecate.
  region = split(":", data.aws_subnet.this[local.zones[0]].arn)[3]
}

resource "aws_launch_template" "this" {
  name_prefix            = "${var.name}-etcd-"
  image_id               = var.image_id
  instance_type          = var.instance_type
  ebs_optimized          = true
  update_default_version = true
  key_name               = var.key_name == "" ? null : var.key_name
  vpc_security_group_ids = [aws_security_group.members.id]
  user_data              = base64encode(local.user_data)
  tags                   = var.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.this.arn
  }

  # IMDSv2 only, and not from containers, because the metadata includes the role's credentials. The agent reads no tags
  # there. With metadata tags on, EC2 would refuse to launch with a tag like "Cost Center" or "team/name".
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
    instance_metadata_tags      = "disabled"
    http_protocol_ipv6          = local.ipv6_only ? "enabled" : null
  }

  # Use the AMI's name for the root disk. Any other name would add a second disk and leave the root disk unencrypted.
  block_device_mappings {
    device_name = local.root_device

    ebs {
      volume_type           = "gp3"
      volume_size           = local.root_volume_gib
      encrypted             = true
      delete_on_termination = true
    }
  }

  # The user data passes this name to the image, which formats the volume only if it is blank and mounts it at data_root.
  # A kept volume is not part of the launch: the instance attaches or creates it at boot.
  dynamic "block_device_mappings" {
    for_each = local.keeps_volumes ? [] : [var.data_volume.device]
    content {
      device_name = block_device_mappings.value

      ebs {
        volume_type           = "gp3"
        volume_size           = var.data_volume.size_gib
        iops                  = var.data_volume.iops
        throughput            = var.data_volume.throughput
        encrypted             = true
        delete_on_termination = true
      }
    }
  }

  monitoring {
    enabled = true
  }

  dynamic "tag_specifications" {
    for_each = toset(["instance", "volume"])
    content {
      resource_type = tag_specifications.value
      tags          = merge(var.tags, { Name = "${var.name}-etcd", etcd-cluster = var.name })
    }
  }

  lifecycle {
    create_before_destroy = true

    precondition {
      condition     = length(local.misplaced_settings) == 0
      error_message = "settings has values that the module must know. Take them out, and give them to the module's variables:\n\n  ${join("\n  ", local.misplaced_settings)}"
    }

    # A value that is still in settings gets the error above, which keeps the cluster as it is.
    precondition {
      condition     = var.http_tls != null || local.http_tls == local.first_http_tls || length(local.misplaced_settings) > 0
      error_message = "The default of http_tls is ${local.http_tls} here, but this cluster may run with the other value. A change would cut Prometheus off from the agents' port, 9379. To keep the cluster as it is, add `http_tls = true` or `http_tls = false` to the module's arguments: `etcd-asg-agent config show --cluster ${var.name}` prints the present value as http.tls. To change it afterwards, see docs/tasks/tls.md#the-agents-port."
    }

    precondition {
      condition     = !local.http_tls || local.tls != "off"
      error_message = "http_tls needs a certificate, and with tls = \"off\" there is none. Set http_tls = false."
    }

    precondition {
      condition     = var.tls_also == "" || !contains(["off", var.tls_also], local.tls)
      error_message = "tls_also needs tls = \"files\" or \"ca\", and must differ from it: docs/tasks/tls.md."
    }

    # After the end of all instances, one group may give its uneven shares to other zones, and no volume can follow.
    precondition {
      condition     = !local.keeps_volumes || var.one_group_per_zone || var.size % length(local.zones) == 0
      error_message = "data_volumes = \"kept\" needs one_group_per_zone, or a size that is a multiple of the number of subnets."
    }
  }
}

# max_size has room for a replacement of each member, because hung instances in their hooks may count towards it.
resource "aws_autoscaling_group" "this" {
  for_each = local.groups

  name                      = each.key
  min_size                  = 0 # scaling to zero stops the cluster: the last member saves its raft log to the bucket
  max_size                  = max(1, 2 * each.value.size)
  desired_capacity          = each.value.size
  vpc_zone_identifier       = each.value.subnets
  wait_for_capacity_timeout = var.adopt ? "0" : var.wait_for_capacity_timeout # the launching hooks wait for the adoption
  target_group_arns         = concat(aws_lb_target_group.this[*].arn, aws_lb_target_group.agents[*].arn)
  enabled_metrics           = ["GroupDesiredCapacity", "GroupInServiceInstances", "GroupPendingInstances", "GroupTerminatingInstances"]

  # Auto Scaling retries a failed launch. Terraform would taint the new group instead, and replace it on the next apply.
  ignore_failed_scaling_activities = true

  # EC2's checks only. /readyz must not decide terminations: without a quorum no member is ready, and terminating all of
  # them would turn an outage into data loss.
  health_check_type = "EC2"

  # The launching hook already holds an instance until it is ready. The provider's default of 300 s may only delay the end
  # of each hung instance. A single member keeps it, so that its successor is a target before it loses its clients.
  # So does a group whose image is a parameter: its refreshes are started by hand, and take their warm-up from here.
  health_check_grace_period = var.load_balancer && (var.size == 1 || local.image_is_a_parameter) ? 300 : 0

  launch_template {
    id      = aws_launch_template.this.id
    version = aws_launch_template.this.latest_version
  }

  # Launch first, then terminate, one at a time: 110 % of up to ten instances is one more, even if AWS rounds up. A
  # group with a policy does not depend on the account's setting launchBeforeTerminate. The launching hook holds each new
  # instance until its member is in sync, so that a refresh cannot outrun the quorum.
  # With kept volumes too: terminating first would move each volume, but leave the cluster one voter short meanwhile.
  instance_maintenance_policy {
    min_healthy_percentage = 100
    max_healthy_percentage = local.max_healthy_percentage
  }

  instance_refresh {
    strategy = "Rolling"

    preferences {
      min_healthy_percentage       = 100
      max_healthy_percentage       = local.max_healthy_percentage
      instance_warmup              = local.instance_warmup_s
      skip_matching                = !local.image_is_a_parameter # AWS refuses both together
      scale_in_protected_instances = "Wait"
      standby_instances            = "Wait"
    }
  }

  # Inline hooks exist before the first instance and until the last is gone. A terminating hook that is a separate
  # resource is destroyed before its group, and then nothing holds the members while the group drains.
  dynamic "initial_lifecycle_hook" {
    for_each = local.hooks
    content {
      name                 = initial_lifecycle_hook.key
      lifecycle_transition = initial_lifecycle_hook.value.transition
      heartbeat_timeout    = initial_lifecycle_hook.value.timeout
      default_result       = initial_lifecycle_hook.value.result
    }
  }

  dynamic "tag" {
    for_each = merge(var.tags, { Name = "${var.name}-etcd", etcd-cluster = var.name })
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = true
    }
  }

  dynamic "tag" {
    for_each = local.cluster_tags
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = false
    }
  }

  # It asks the agents for the metrics of the alarms. Unlike a setting, it starts no instance refresh.
  tag {
    key                 = "etcd-asg-agent:alarm"
    value               = "on"
    propagate_at_launch = false
  }

  # Commands advise only this login.
  tag {
    key                 = "etcd-asg-agent:login"
    value               = var.session_manager ? "session-manager" : var.key_name != "" && length(var.ssh_cidr_blocks) > 0 ? "ssh" : "none"
    propagate_at_launch = false
  }

  # It names the image, so that the agents can warn if it is deleted, or tells them that they may read the launch
  # template. A parameter's image can change without an apply, so the tag cannot name it.
  dynamic "tag" {
    for_each = var.see_launches || !local.image_is_a_parameter ? [var.image_id] : []
    content {
      key                 = "etcd-asg-agent:image"
      value               = var.see_launches ? "template" : "${aws_launch_template.this.id}:${aws_launch_template.this.latest_version}=${tag.value}"
      propagate_at_launch = false
    }
  }

  # This hold lapses once the cluster is adopted. On an instance, the same tag would hold that instance for good.
  dynamic "tag" {
    for_each = var.adopt ? ["adopt"] : []
    content {
      key                 = "etcd-asg-agent:hold"
      value               = tag.value
      propagate_at_launch = false
    }
  }

  # An instance that starts before these exist would refuse the bucket, or have a role without permissions.
  depends_on = [
    aws_iam_role_policy.agent,
    aws_iam_role_policy.authority,
    aws_iam_role_policy.replace_unhealthy,
    aws_iam_role_policy.session_manager,
    aws_iam_role_policy.volumes,
    aws_s3_bucket_lifecycle_configuration.this,
    aws_s3_bucket_policy.this,
    aws_s3_bucket_server_side_encryption_configuration.this,
    aws_vpc_security_group_egress_rule.members,
    aws_vpc_security_group_egress_rule.members_ipv6,
    aws_vpc_security_group_egress_rule.to_blocks,
    aws_vpc_security_group_egress_rule.to_dns_and_time,
    aws_vpc_security_group_egress_rule.to_members,
    aws_vpc_security_group_egress_rule.to_s3,
    aws_vpc_security_group_ingress_rule.members,
  ]

  # The provider can change these hooks only by replacing the group, which would terminate every member.
  # An operator suspends processes to keep the members through an outage, and an apply must not resume them.
  lifecycle {
    ignore_changes = [initial_lifecycle_hook, suspended_processes]
  }

  timeouts {
    delete = "60m" # every member leaves through its hook first
  }
}

# Only a warning: the prefix of a formed cluster cannot change.
check "found_by_name" {
  assert {
    condition     = length(local.cluster_tags) > 0
    error_message = "BUCKET/PREFIX is longer than the 256 characters of a tag, so `etcd-asg-agent clusters` and `--cluster` cannot find this cluster. Use the output config_toml with --config."
  }
}

# Lets launch_timeout_s change on a live group. For leave_timeout_s, see docs/tasks/terraform.md.
resource "aws_autoscaling_lifecycle_hook" "launching" {
  for_each = local.groups

  name                   = "launching"
  autoscaling_group_name = aws_autoscaling_group.this[each.key].name
  lifecycle_transition   = local.hooks.launching.transition
  heartbeat_timeout      = local.hooks.launching.timeout
  default_result         = local.hooks.launching.result
}
