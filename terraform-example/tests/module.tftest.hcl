# Tests of the module without AWS: `terraform test` with all resources mocked.

mock_provider "aws" {
  mock_data "aws_caller_identity" {
    defaults = { account_id = "123456789012" }
  }

  mock_data "aws_partition" {
    defaults = { partition = "aws", dns_suffix = "amazonaws.com" }
  }

  mock_data "aws_iam_policy_document" {
    defaults = { json = "{\"Version\":\"2012-10-17\",\"Statement\":[]}" }
  }

  mock_data "aws_route53_zone" {
    defaults = { name = "example.internal." }
  }

  mock_data "aws_ami" {
    defaults = { root_device_name = "/dev/xvda", architecture = "x86_64" }
  }

  mock_data "aws_subnet" {
    defaults = { ipv6_native = false, availability_zone = "eu-west-1a", arn = "arn:aws:ec2:eu-west-1:123456789012:subnet/subnet-0" }
  }

  mock_data "aws_ec2_instance_type" {
    defaults = { default_vcpus = 2, supported_architectures = ["x86_64"] }
  }

  mock_data "aws_ec2_instance_type_offerings" {
    defaults = { locations = ["eu-west-1a", "eu-west-1b"] }
  }

  mock_data "aws_servicequotas_service_quota" {
    defaults = { value = 14 }
  }

  mock_resource "aws_iam_role" {
    defaults = { arn = "arn:aws:iam::123456789012:role/prod-etcd-1" }
  }

  mock_resource "aws_iam_instance_profile" {
    defaults = { arn = "arn:aws:iam::123456789012:instance-profile/prod-etcd-1" }
  }

  mock_resource "aws_kms_key" {
    defaults = { arn = "arn:aws:kms:eu-west-1:123456789012:key/11111111-2222-3333-4444-555555555555" }
  }

  mock_resource "aws_s3_bucket" {
    defaults = { arn = "arn:aws:s3:::prod-etcd-123456789012", id = "prod-etcd-123456789012" }
  }

  mock_resource "aws_sns_topic" {
    defaults = { arn = "arn:aws:sns:eu-west-1:123456789012:prod-etcd-alarms" }
  }

  mock_resource "aws_iam_policy" {
    defaults = { arn = "arn:aws:iam::123456789012:policy/prod-eu-west-1-etcd-operator" }
  }

  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0", latest_version = 1 }
  }

  mock_resource "aws_lb" {
    defaults = {
      arn        = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:loadbalancer/net/prod-etcd/0123456789abcdef"
      arn_suffix = "net/prod-etcd/0123456789abcdef"
      dns_name   = "prod-etcd-0123.elb.eu-west-1.amazonaws.com"
    }
  }

  mock_resource "aws_lb_target_group" {
    defaults = {
      arn        = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/prod-etcd/0123456789abcdef"
      arn_suffix = "targetgroup/prod-etcd/0123456789abcdef"
    }
  }

  override_resource {
    target = aws_lb_target_group.agents
    values = {
      arn        = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/prod-etcd-ag/1"
      arn_suffix = "targetgroup/prod-etcd-ag/1"
    }
  }
}

variables {
  name               = "prod"
  vpc_id             = "vpc-0123456789abcdef0"
  image_id           = "ami-0123456789abcdef0"
  client_cidr_blocks = ["10.0.0.0/16"]
  alarm_topic_arns   = []
  subnets = {
    eu-west-1a = "subnet-0000000000000000a"
    eu-west-1b = "subnet-0000000000000000b"
    eu-west-1c = "subnet-0000000000000000c"
  }
}

# First, because a formed cluster refuses another prefix.
run "a_prefix_too_long_for_a_tag_only_warns" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    prefix       = format("%0234d", 0) # with the bucket and a slash, 257 characters
    see_launches = true                # so the group's tag does not name the template, whose ID a plan does not know
  }

  expect_failures = [check.found_by_name]

  assert {
    condition     = [for each in aws_autoscaling_group.this["prod"].tag : each.key if startswith(each.key, "etcd-asg-agent:")] == ["etcd-asg-agent:alarm", "etcd-asg-agent:image", "etcd-asg-agent:login"]
    error_message = "AWS would refuse the tag, and with it every apply"
  }
}

run "a_single_member_keeps_the_health_check_grace" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    size = 1
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].health_check_grace_period == 300
    error_message = "its successor must be a target before it loses its clients"
  }
}

run "the_policies_fit_with_long_names" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    name        = format("%024d", 0)
    bucket_name = format("%063d", 0)
    prefix      = format("%040d", 0)
    kms_key_arn = "arn:aws:kms:eu-west-1:123456789012:key/11111111-2222-3333-4444-555555555555"
    tls         = "ca"

    data_volumes    = "kept"
    session_manager = true
    see_launches    = true
  }

  assert {
    condition = length(join("", concat(
      [aws_iam_role_policy.agent.policy], aws_iam_role_policy.authority[*].policy,
      aws_iam_role_policy.volumes[*].policy, aws_iam_role_policy.session_manager[*].policy,
    ))) <= 10240
    error_message = "IAM limits a role's inline policies together"
  }

  assert {
    condition     = length(output.operator_policy) <= 6144 && strcontains(jsonencode(jsondecode(output.operator_policy)), "ssm.*.amazonaws.com")
    error_message = "it must fit into a managed policy, and cover the authority's key"
  }

  assert {
    condition     = !strcontains(lower(output.operator_policy), "dashboard")
    error_message = "with such names it has no room for the dashboard"
  }
}

# Before the first apply, because an existing role refuses another path.
run "a_companys_rules" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    kms_key_arn                   = "arn:aws:kms:eu-west-1:123456789012:key/11111111-2222-3333-4444-555555555555"
    iam_role_path                 = "/platform/etcd/"
    iam_role_permissions_boundary = "arn:aws:iam::123456789012:policy/boundary"
    operators                     = { roles = ["on-call"] }
    see_launches                  = true
    attach_public_policy          = false
    enable_deletion_protection    = true
  }

  assert {
    condition     = aws_iam_role.this.path == "/platform/etcd/" && aws_iam_instance_profile.this.path == "/platform/etcd/"
    error_message = "the role and its profile have the path"
  }

  assert {
    condition     = aws_iam_role.this.permissions_boundary == "arn:aws:iam::123456789012:policy/boundary"
    error_message = "the role has the boundary"
  }

  assert {
    condition     = one([for each in jsondecode(aws_iam_role_policy.agent.policy).Statement : each.Condition if each.Sid == "ReadTemplates"]).StringEquals["aws:RequestedRegion"] == "eu-west-1"
    error_message = "with see_launches, the role may read user data, but only in its region"
  }

  assert {
    condition     = one([for each in aws_autoscaling_group.this["prod"].tag : each.value if each.key == "etcd-asg-agent:image"]) == "template"
    error_message = "with see_launches, the group's tag tells the agents to read the template"
  }

  assert {
    condition     = length(aws_s3_bucket_public_access_block.this) == 0 && aws_lb.this[0].enable_deletion_protection
    error_message = "no public access block is set, and the load balancer is protected"
  }
}

run "limited_egress" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    egress_cidr_blocks = ["10.0.0.0/16", "2001:db8::/56"]
    unmanaged_members  = { cidr_blocks = ["10.0.0.0/16"], security_group_ids = ["sg-1"], ports = [443, 2380] }
  }

  assert {
    condition     = length(aws_vpc_security_group_egress_rule.members) + length(aws_vpc_security_group_egress_rule.members_ipv6) == 0
    error_message = "no rule may allow everything"
  }

  assert {
    condition     = toset([for each in aws_vpc_security_group_egress_rule.to_members : each.to_port]) == toset([2379, 2380, 9379])
    error_message = "members and agents must reach each other"
  }

  assert {
    condition     = data.aws_ec2_managed_prefix_list.s3[0].name == "com.amazonaws.eu-west-1.s3" && aws_vpc_security_group_egress_rule.to_s3[0].to_port == 443
    error_message = "the agents must reach S3 through a gateway endpoint"
  }

  assert {
    condition     = keys(aws_vpc_security_group_egress_rule.to_blocks) == ["10.0.0.0/16 2380", "10.0.0.0/16 443", "2001:db8::/56 443"]
    error_message = "AWS's endpoints and the unmanaged members must be reachable, by one rule each"
  }

  assert {
    condition = [for each in aws_vpc_security_group_egress_rule.to_dns_and_time : "${coalesce(each.cidr_ipv4, each.cidr_ipv6)} ${each.ip_protocol} ${each.to_port}"] == [
      "10.0.0.0/16 tcp 53", "10.0.0.0/16 udp 123", "10.0.0.0/16 udp 53", "2001:db8::/56 tcp 53", "2001:db8::/56 udp 123", "2001:db8::/56 udp 53",
    ]
    error_message = "a VPC's own DNS and time servers must be reachable"
  }

  assert {
    condition     = keys(aws_vpc_security_group_egress_rule.to_unmanaged) == ["sg-1 2380", "sg-1 443"]
    error_message = "so must the unmanaged members of a security group"
  }
}

run "a_companys_values_are_checked" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    iam_role_path                 = "platform"
    iam_role_permissions_boundary = "boundary"
    egress_cidr_blocks            = ["pl-0abc"]
  }

  expect_failures = [var.iam_role_path, var.iam_role_permissions_boundary, var.egress_cidr_blocks]
}

run "one_group_per_zone" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    one_group_per_zone = true
    size               = 5
  }

  assert {
    condition     = [for zone in ["a", "b", "c"] : aws_autoscaling_group.this["prod-eu-west-1${zone}"].desired_capacity] == [2, 2, 1]
    error_message = "five over three zones are 2, 2, 1"
  }

  assert {
    condition     = length(aws_autoscaling_lifecycle_hook.launching) == 3 && alltrue([for each in aws_autoscaling_group.this : length(each.initial_lifecycle_hook) == 2])
    error_message = "two hooks per group"
  }
}

run "the_check_follows_the_metrics_port" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    metrics_port = 12381
  }

  assert {
    condition     = aws_lb_target_group.this[0].health_check[0].port == "12381" && aws_vpc_security_group_ingress_rule.from_load_balancer["health"].from_port == 12381 && local.own_sections.etcd == "\n[etcd]\nmetrics_port = 12381\n"
    error_message = "a check of another port than etcd's fails on every member"
  }
}

run "without_a_load_balancer" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    load_balancer = false
  }

  assert {
    condition     = length(aws_lb.this) == 0 && output.endpoint == null && length(aws_cloudwatch_metric_alarm.no_quorum) + length(aws_cloudwatch_metric_alarm.member_missing) == 0
    error_message = "no load balancer resource may remain"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].instance_warmup == "0" && local.own_sections.timing == ""
    error_message = "without a load balancer there must be no warmup or drain"
  }

  assert {
    condition     = strcontains(output.etcdctl, "describe-instances")
    error_message = "the output must still show how to find the members"
  }
}

run "the_agents_alarm_needs_no_load_balancer" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    load_balancer    = false
    alarm_topic_arns = ["arn:aws:sns:eu-west-1:123456789012:pager"]
  }

  assert {
    condition     = aws_cloudwatch_metric_alarm.needs_operator.treat_missing_data == "notBreaching" && aws_cloudwatch_metric_alarm.needs_operator.statistic == "Maximum"
    error_message = "one agent's 0 must not hide another's 1"
  }

  assert {
    condition     = aws_cloudwatch_metric_alarm.urgent.treat_missing_data == "breaching" && aws_cloudwatch_metric_alarm.urgent.threshold == 1
    error_message = "silence must raise the urgent alarm, and a warning must not"
  }

  assert {
    condition     = aws_cloudwatch_metric_alarm.needs_operator.alarm_actions == toset(var.alarm_topic_arns) && aws_cloudwatch_metric_alarm.needs_operator.ok_actions == toset(var.alarm_topic_arns)
    error_message = "the operator must hear of its start and of its end"
  }

  assert {
    condition     = strcontains(aws_cloudwatch_metric_alarm.needs_operator.alarm_description, "etcd-asg-agent status --cluster prod --region ")
    error_message = "its email must send the operator to status"
  }
}

run "ipv6" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    load_balancer       = false
    client_cidr_blocks  = ["10.0.0.0/16", "2001:db8:1::/48"]
    ssh_cidr_blocks     = ["2001:db8:2::/48"]
    metrics_cidr_blocks = ["2001:db8:3::/48"]
  }

  override_data {
    target = data.aws_subnet.this
    values = { ipv6_native = true, arn = "arn:aws:ec2:eu-west-1:123456789012:subnet/subnet-0" }
  }

  assert {
    condition     = aws_vpc_security_group_ingress_rule.clients["10.0.0.0/16"].cidr_ipv4 == "10.0.0.0/16" && aws_vpc_security_group_ingress_rule.clients["2001:db8:1::/48"].cidr_ipv6 == "2001:db8:1::/48"
    error_message = "clients of both families"
  }

  assert {
    condition     = alltrue([for each in concat(values(aws_vpc_security_group_ingress_rule.ssh), values(aws_vpc_security_group_ingress_rule.metrics)) : each.cidr_ipv4 == null && strcontains(each.cidr_ipv6, "2001:db8:")])
    error_message = "operators and Prometheus, too"
  }

  assert {
    condition     = toset([for each in aws_vpc_security_group_egress_rule.members_ipv6 : each.cidr_ipv6]) == toset(["::/1", "8000::/1"]) && aws_launch_template.this.metadata_options[0].http_protocol_ipv6 == "enabled"
    error_message = "instances without IPv4 must reach AWS and their metadata"
  }
}

run "a_new_cluster_has_its_zones_name_at_once" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    zone_id = "Z0123456789"
  }

  assert {
    condition     = local.host == "prod.example.internal"
    error_message = "its first certificates have that name"
  }
}

run "instances" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = aws_launch_template.this.metadata_options[0].http_tokens == "required" && aws_launch_template.this.metadata_options[0].http_put_response_hop_limit == 1
    error_message = "IMDSv2 must be required, and not be reachable from containers"
  }

  assert {
    condition     = aws_launch_template.this.metadata_options[0].instance_metadata_tags == "disabled"
    error_message = "with tags in the metadata a key with a space or a slash would keep every instance from being launched"
  }

  assert {
    condition     = alltrue([for each in aws_launch_template.this.block_device_mappings : tobool(each.ebs[0].encrypted)])
    error_message = "every volume must be encrypted"
  }

  assert {
    condition     = strcontains(base64decode(aws_launch_template.this.user_data), "bucket = \"prod-etcd-123456789012\"")
    error_message = "user data must write the bucket into config.toml"
  }

  assert {
    condition     = strcontains(base64decode(aws_launch_template.this.user_data), "echo 'DEVICE=/dev/xvdb' >/etc/etcd-asg-agent/data-volume") && contains([for each in aws_launch_template.this.block_device_mappings : each.device_name], "/dev/xvdb")
    error_message = "user data must name the volume that is attached"
  }
}

run "login_is_off_by_default" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.ssh) == 0
    error_message = "SSH must be closed"
  }
}

run "operators_can_log_in" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    key_name        = "operators"
    ssh_cidr_blocks = ["10.9.0.0/24"]
  }

  assert {
    condition     = aws_launch_template.this.key_name == "operators" && one([for each in aws_vpc_security_group_ingress_rule.ssh : each.from_port]) == 22
    error_message = "a key and CIDR blocks must open SSH"
  }
}

run "mutual_tls_is_the_default" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = output.first_client == "etcd-asg-agent tls issue --cluster prod --region eu-west-1 --client app --life 365d --out app"
    error_message = "the first client must take one command, and last a year"
  }

  assert {
    condition     = strcontains(output.config_toml, "[http]\ntls = true\n") && strcontains(output.config_toml, "replace_unhealthy = true\n") && length(aws_iam_role_policy.replace_unhealthy) == 1
    error_message = "a new cluster's agents must serve HTTPS, and may have a broken instance replaced"
  }

  assert {
    condition     = length(aws_iam_role_policy.authority) == 1 && strcontains(aws_iam_role_policy.authority[0].policy, "parameter/etcd-asg-agent/prod/000001/authority")
    error_message = "the role must be allowed to make the first authority"
  }

  assert {
    condition     = strcontains(output.config_toml, "mode = \"ca\"") && startswith(output.endpoint, "https://")
    error_message = "the agents must issue their own certificates, and clients must speak TLS"
  }
}

run "own_certificates" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls         = "files"
    boot_script = "fetch-certificates"
  }

  assert {
    condition     = length(aws_iam_role_policy.authority) == 0 && strcontains(output.config_toml, "peer_key = ") && !strcontains(output.config_toml, "names = ")
    error_message = "own certificates need their paths, and no authority"
  }

  assert {
    condition     = can(regex("(?s)\nfetch-certificates\n.*echo .DEVICE=", base64decode(aws_launch_template.this.user_data)))
    error_message = "the certificates must be there before the agent can start"
  }
}

run "from_own_certificates_to_the_authority" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls      = "files"
    tls_also = "ca"
  }

  assert {
    condition     = length(aws_iam_role_policy.authority) == 1 && strcontains(output.config_toml, "mode = \"files\"") && strcontains(output.config_toml, "also = \"ca\"")
    error_message = "the agents must be able to read the authority that they trust too"
  }
}

run "plain_text_has_no_second_mode" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls      = "off"
    http_tls = false
    tls_also = "ca"
  }

  expect_failures = [aws_launch_template.this]
}

run "plain_text_is_written_too" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls      = "off"
    http_tls = false
  }

  assert {
    condition     = strcontains(output.config_toml, "[tls]\nmode = \"off\"\n") && startswith(output.endpoint, "http://") && output.first_client == null
    error_message = "the agents form no cluster without a mode"
  }

  assert {
    condition     = !strcontains(output.viewer_policy, "ssm:") && !strcontains(output.operator_policy, "Parameter") && strcontains(output.operator_policy, "$${aws:userid}")
    error_message = "without an authority, no policy may name a parameter"
  }

  assert {
    condition     = output.issuer_policy == null
    error_message = "without an authority, there is nothing to issue from"
  }
}

run "an_adoption_must_name_its_mode" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    adopt = true
  }

  expect_failures = [aws_s3_bucket.this]
}

run "adopt" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    adopt    = true
    tls      = "off"
    http_tls = false
    unmanaged_members = {
      cidr_blocks        = ["10.0.0.0/16", "2001:db8::/48"]
      security_group_ids = ["sg-0old"]
      ports              = [4001, 2380]
    }
  }

  assert {
    condition     = [for each in aws_autoscaling_group.this["prod"].tag : "${each.value} ${each.propagate_at_launch}" if each.key == "etcd-asg-agent:hold"] == ["adopt false"]
    error_message = "the group must be on hold, and its instances must not inherit that"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].wait_for_capacity_timeout == "0"
    error_message = "apply must not wait for instances that wait for the adoption"
  }

  assert {
    condition     = keys(aws_vpc_security_group_ingress_rule.clients) == ["10.0.0.0/16", "2001:db8::/48"] && [for each in aws_vpc_security_group_ingress_rule.unmanaged_peers : each.from_port] == [2380, 2380]
    error_message = "each block must reach both ports, through one rule for each"
  }

  assert {
    condition     = [for each in aws_vpc_security_group_ingress_rule.from_unmanaged : "${each.referenced_security_group_id} ${each.from_port}"] == ["sg-0old 2379", "sg-0old 2380"]
    error_message = "the old members must reach the group"
  }

  assert {
    condition     = [for each in aws_vpc_security_group_ingress_rule.to_unmanaged : "${each.security_group_id} ${each.from_port}"] == ["sg-0old 2380", "sg-0old 4001"]
    error_message = "the group must reach the old members on their own ports"
  }
}

run "found_by_name" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition = { for each in aws_autoscaling_group.this["prod"].tag : each.key => "${each.value} ${each.propagate_at_launch}" if startswith(each.key, "etcd-asg-agent:") } == {
      "etcd-asg-agent:alarm"   = "on false"
      "etcd-asg-agent:cluster" = "prod false"
      "etcd-asg-agent:bucket"  = "prod-etcd-123456789012/etcd false"
      "etcd-asg-agent:image"   = "lt-0123456789abcdef0:1=${var.image_id} false"
      "etcd-asg-agent:login"   = "none false"
    }
    error_message = "the group must name its cluster and bucket, and its instances must not inherit that"
  }

  assert {
    condition     = length(coalesce(aws_autoscaling_group.this["prod"].instance_refresh[0].triggers, [])) == 0
    error_message = "a new tag must start no refresh"
  }

  assert {
    condition     = length(aws_iam_role_policy.session_manager) == 0
    error_message = "no login unasked"
  }
}

run "sessions" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    session_manager = true
    tls             = "ca"
  }

  assert {
    condition     = [for each in jsondecode(aws_iam_role_policy.session_manager[0].policy).Statement[0].Action : each if !can(regex("^ssmmessages:[A-Za-z]+Channel$", each))] == ["ssm:UpdateInstanceInformation"] && length(aws_iam_role_policy_attachment.more) == 0
    error_message = "a session must need no access to parameters, and no managed policy"
  }

  assert {
    condition     = !strcontains(output.viewer_policy, "ssm:") && strcontains(output.operator_policy, "arn:aws:ssm:eu-west-1:*:parameter/etcd-asg-agent/prod/*")
    error_message = "only an operator may read the authority"
  }

  assert {
    condition     = strcontains(output.issuer_policy, "arn:aws:ssm:eu-west-1:*:parameter/etcd-asg-agent/prod/*") && !strcontains(output.issuer_policy, "Delete")
    error_message = "an issuer reads the authority, and deletes nothing"
  }
}

run "no_adoption_unasked" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = !contains([for each in aws_autoscaling_group.this["prod"].tag : each.key], "etcd-asg-agent:hold") && aws_autoscaling_group.this["prod"].wait_for_capacity_timeout == "20m"
    error_message = "the group must form its cluster, and apply must wait for that"
  }

  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.unmanaged_peers) + length(aws_vpc_security_group_ingress_rule.from_unmanaged) + length(aws_vpc_security_group_ingress_rule.to_unmanaged) == 0
    error_message = "only members may reach the peer port"
  }
}

run "group" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = length(aws_autoscaling_group.this) == 1 && aws_autoscaling_group.this["prod"].desired_capacity == 3
    error_message = "one group of three over all zones"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].max_size == 6
    error_message = "three hung instances in their hooks must leave room for three replacements"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].health_check_type == "EC2"
    error_message = "readiness must never decide which instance is terminated"
  }

  assert {
    condition     = toset([for each in aws_autoscaling_group.this["prod"].initial_lifecycle_hook : each.lifecycle_transition]) == toset(["autoscaling:EC2_INSTANCE_LAUNCHING", "autoscaling:EC2_INSTANCE_TERMINATING"])
    error_message = "both hooks must be there before the first instance"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].instance_maintenance_policy[0].min_healthy_percentage == 100 && aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].min_healthy_percentage == 100
    error_message = "launch one before terminating one"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].skip_matching
    error_message = "a refresh must leave instances that are up to date"
  }

  assert {
    condition     = alltrue([for size in [1, 3, 5, 7] : ceil(aws_autoscaling_group.this["prod"].instance_maintenance_policy[0].max_healthy_percentage * size / 100) == size + 1 && ceil(aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].max_healthy_percentage * size / 100) == size + 1])
    error_message = "one at a time, also where AWS rounds up"
  }

  assert {
    condition     = one([for each in aws_autoscaling_group.this["prod"].tag : each.value if each.key == "etcd-cluster"]) == "prod"
    error_message = "the group must carry the tag by which instances and groups are found"
  }
}

run "bucket" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = aws_s3_bucket_versioning.this.versioning_configuration[0].status == "Enabled"
    error_message = "versions must be kept"
  }

  assert {
    condition     = one([for each in aws_s3_bucket_server_side_encryption_configuration.this.rule : each.apply_server_side_encryption_by_default[0].sse_algorithm]) == "aws:kms"
    error_message = "the bucket must be encrypted with KMS"
  }

  assert {
    condition     = aws_s3_bucket_public_access_block.this[0].block_public_acls && aws_s3_bucket_public_access_block.this[0].block_public_policy && aws_s3_bucket_public_access_block.this[0].ignore_public_acls && aws_s3_bucket_public_access_block.this[0].restrict_public_buckets
    error_message = "nothing may be public"
  }

  assert {
    condition     = alltrue([for rule in aws_s3_bucket_lifecycle_configuration.this.rule : alltrue([for each in rule.filter : startswith(each.prefix, "etcd/prod/") && !startswith("etcd/prod/generations/", each.prefix)])])
    error_message = "no lifecycle rule may touch generations/"
  }

  assert {
    condition     = toset([for each in data.aws_iam_policy_document.bucket.statement : each.sid]) == toset(["EncryptedConnectionsOnly", "WhatDecidesIsWrittenOnce", "ChunksAreWrittenOnce", "WhatDecidesStays", "StaysWithoutForceDestroy"])
    error_message = "TLS only, written once, undeletable"
  }

  assert {
    condition     = alltrue([for each in data.aws_iam_policy_document.bucket.statement : each.effect == "Deny"])
    error_message = "the bucket's policy grants nothing"
  }
}

run "role" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = one([for each in jsondecode(aws_iam_role_policy.agent.policy).Statement : each.Condition if each.Sid == "WriteOnce"]).Null["s3:if-none-match"] == "false"
    error_message = "the role may write generation records only once"
  }

  assert {
    condition     = !strcontains(aws_iam_role_policy.agent.policy, "DescribeLaunchTemplateVersions") && strcontains(aws_iam_role_policy.agent.policy, "DescribeImages")
    error_message = "by default the role may read no user data, but may check the image"
  }

  assert {
    condition     = length(aws_iam_role_policy_attachment.more) == 0
    error_message = "the agent needs no other policy"
  }
}

run "clients" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = aws_lb.this[0].internal && aws_lb_target_group.this[0].health_check[0].path == "/readyz"
    error_message = "an internal load balancer that checks /readyz"
  }

  assert {
    condition     = aws_lb_target_group.this[0].health_check[0].port == "2381" && aws_lb_listener.this[0].default_action[0].target_group_arn == aws_lb_target_group.this[0].arn
    error_message = "clients must follow etcd's own check, or a stopped agent cuts them"
  }

  assert {
    condition = alltrue([
      for rules in [aws_vpc_security_group_egress_rule.load_balancer, aws_vpc_security_group_ingress_rule.from_load_balancer] :
      toset([for each in rules : each.from_port]) == toset([2379, 2381, 9379])
    ])
    error_message = "the load balancer must reach the clients' port and both checks"
  }

  assert {
    condition = (
      aws_lb_target_group.agents[0].health_check[0].port == "9379"
      && aws_lb_target_group.agents[0].health_check[0].path == "/readyz?agent"
      && aws_lb_listener.agents[0].default_action[0].target_group_arn == aws_lb_target_group.agents[0].arn
      && contains(aws_autoscaling_group.this["prod"].target_group_arns, aws_lb_target_group.agents[0].arn)
      && one(flatten([for each in aws_cloudwatch_metric_alarm.member_missing[0].metric_query : each.metric if each.id == "unready"])).dimensions.TargetGroup == "targetgroup/prod-etcd-ag/1"
      && aws_cloudwatch_metric_alarm.no_quorum[0].dimensions.TargetGroup == aws_lb_target_group.this[0].arn_suffix
    )
    error_message = "a stopped agent must raise member-missing, and not no-quorum"
  }

  assert {
    condition     = aws_cloudwatch_metric_alarm.no_quorum[0].threshold == 1 && aws_cloudwatch_metric_alarm.member_missing[0].threshold == 3
    error_message = "without a quorum no member is ready, and the target is three"
  }
}

run "the_check_of_the_agents_follows_http_tls" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = aws_lb_target_group.agents[0].health_check[0].protocol == "HTTPS" && aws_lb_target_group.this[0].health_check[0].protocol == "HTTP"
    error_message = "only the agent's port has TLS: etcd's metrics port has none"
  }
}

run "also_when_that_is_off" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    http_tls = false
  }

  assert {
    condition     = aws_lb_target_group.agents[0].health_check[0].protocol == "HTTP"
    error_message = "a check with TLS fails on every agent that has none"
  }
}

run "an_even_size_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    size = 4
  }

  expect_failures = [var.size]
}

run "a_site_that_is_not_needed_yet_has_no_instances_and_no_alarm_about_them" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    size  = 0
    adopt = true
    tls   = "ca"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].desired_capacity == 0 && aws_autoscaling_group.this["prod"].wait_for_capacity_timeout == "0"
    error_message = "apply must launch nothing, and wait for nothing"
  }

  assert {
    condition     = length(aws_cloudwatch_metric_alarm.no_quorum) + length(aws_cloudwatch_metric_alarm.member_missing) == 0
    error_message = "both would fire for good"
  }

  assert {
    condition     = aws_cloudwatch_metric_alarm.urgent.treat_missing_data == "notBreaching"
    error_message = "no agent runs, so silence is good"
  }
}

run "another_name_of_the_data_volume" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    data_volume         = { device = "/dev/sdf", size_gib = 50 }
    metrics_cidr_blocks = ["10.1.0.0/16"]
  }

  assert {
    condition     = strcontains(base64decode(aws_launch_template.this.user_data), "echo 'DEVICE=/dev/sdf' >") && one([for each in aws_launch_template.this.block_device_mappings : each.ebs[0].volume_size if each.device_name == "/dev/sdf"]) == 50
    error_message = "the volume must be attached under the name in the user data"
  }

  assert {
    condition     = toset([for each in aws_vpc_security_group_ingress_rule.metrics : each.from_port]) == toset([9379, 2381, 9100])
    error_message = "Prometheus reads the agent, etcd and the machine"
  }
}

run "the_root_disk_has_the_name_that_the_ami_gives_it" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  override_data {
    target = data.aws_ami.this
    values = { root_device_name = "/dev/sda1" }
  }

  assert {
    condition     = toset([for each in aws_launch_template.this.block_device_mappings : each.device_name]) == toset(["/dev/sda1", "/dev/xvdb"])
    error_message = "any other name would be a second disk"
  }
}

run "an_image_that_a_parameter_names_is_not_looked_up" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    image_id = "resolve:ssm:/images/etcd"
  }

  assert {
    condition     = aws_launch_template.this.image_id == "resolve:ssm:/images/etcd" && [for each in data.aws_ami.this[0].filter : each.name] == ["name"]
    error_message = "AWS knows no AMI with that ID"
  }

  assert {
    condition     = !aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].skip_matching
    error_message = "AWS refuses a refresh that skips matching instances for such an image"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].health_check_grace_period == 300
    error_message = "a refresh that is started by hand takes its warm-up from the grace period"
  }
}

run "an_ami_that_is_gone_is_not_looked_up" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    root_device = "/dev/sda1"
  }

  assert {
    condition     = length(data.aws_ami.this) == 0 && contains([for each in aws_launch_template.this.block_device_mappings : each.device_name], "/dev/sda1")
    error_message = "with a given name the AMI need not exist"
  }
}

run "a_load_balancer_gets_its_minutes" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].instance_warmup == "300"
    error_message = "a refresh must wait until the new target gets clients"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].health_check_grace_period == 0
    error_message = "the launching hook makes a grace needless"
  }

  assert {
    condition     = strcontains(output.config_toml, "[timing]\ndrain = \"180s\"")
    error_message = "a member that leaves must serve until the load balancer sends no more clients"
  }
}

run "no_load_balancer_without_ipv4" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  override_data {
    target = data.aws_subnet.this
    values = { ipv6_native = true, arn = "arn:aws:ec2:eu-west-1:123456789012:subnet/subnet-0" }
  }

  expect_failures = [aws_lb.this]
}

run "volumes_are_not_kept_unasked" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = !strcontains(output.config_toml, "[volumes]") && length(aws_iam_role_policy.volumes) == 0
    error_message = "the settings and the role must know nothing of kept volumes"
  }
}

run "kept_volumes" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    data_volumes = "kept"
    data_volume  = { size_gib = 50, iops = 6000, throughput = 250 }
  }

  assert {
    condition     = [for each in aws_launch_template.this.block_device_mappings : each.device_name] == ["/dev/xvda"]
    error_message = "the launch template must have the root disk only"
  }

  assert {
    condition     = strcontains(base64decode(aws_launch_template.this.user_data), "echo 'DEVICE=kept' >/etc/etcd-asg-agent/data-volume")
    error_message = "user data must select the kept volume"
  }

  assert {
    condition     = strcontains(output.config_toml, "[volumes]\niops = 6000\nkept = true\nkms_key_id = \"${output.kms_key_arn}\"\nsize = \"50GiB\"\nthroughput = 250\ntype = \"gp3\"\n")
    error_message = "the settings must describe the volume"
  }

  assert {
    condition     = strcontains(aws_iam_role_policy.volumes[0].policy, "\"prod-etcd-123456789012/etcd\"")
    error_message = "the role must be limited to the volumes of this cluster's bucket and prefix"
  }

  assert {
    condition     = aws_autoscaling_group.this["prod"].instance_refresh[0].preferences[0].min_healthy_percentage == 100
    error_message = "a refresh must launch first, so that no voter is missing"
  }
}

run "a_misspelt_way_of_keeping_volumes_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    data_volumes = "keep"
  }

  expect_failures = [var.data_volumes]
}

run "volumes_cannot_be_kept_through_the_settings" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    settings = "[volumes]\nkept = true"
  }

  expect_failures = [aws_launch_template.this]
}

run "the_root_disk_is_no_data_volume" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    data_volume = { device = "/dev/xvda" }
  }

  expect_failures = [var.data_volume]
}

run "a_zone_adds_its_name_and_the_endpoint_waits" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    zone_id   = "Z0123456789"
    tls_names = ["Etcd.example.com"]
  }

  assert {
    condition     = strcontains(output.config_toml, "names = \"prod-etcd-0123.elb.eu-west-1.amazonaws.com,prod.example.internal,etcd.example.com\"")
    error_message = "clients of the old endpoint still need its name"
  }

  assert {
    condition     = output.endpoint == "https://prod-etcd-0123.elb.eu-west-1.amazonaws.com:2379"
    error_message = "the old members' certificates lack the zone's name"
  }

  expect_failures = [check.certificates_have_the_new_name]
}

run "until_the_operator_confirms_the_refresh" {
  command = apply

  plan_options {
    replace = [terraform_data.names]
  }

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    zone_id = "Z0123456789"
  }

  assert {
    condition     = output.endpoint == "https://prod.example.internal:2379"
    error_message = "clients get the zone's name"
  }
}

run "and_back" {
  command = apply

  plan_options {
    replace = [terraform_data.names]
  }

  module {
    source = "./modules/etcd-cluster"
  }

  assert {
    condition     = output.endpoint == "https://prod-etcd-0123.elb.eu-west-1.amazonaws.com:2379"
    error_message = "the zone's name is gone"
  }
}

run "a_running_cluster_keeps_its_vpc" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    vpc_id = "vpc-0fedcba9876543210"
  }

  expect_failures = [terraform_data.layout]
}

run "and_its_subnets" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    subnets = { eu-west-1a = "subnet-0000000000000000a" }
  }

  expect_failures = [terraform_data.layout]
}

run "and_its_groups" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    one_group_per_zone = true
  }

  expect_failures = [terraform_data.layout]
}

run "and_the_port_of_its_health_check" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    metrics_port = 12381
  }

  expect_failures = [terraform_data.layout]
}

run "but_may_get_a_further_subnet" {
  command = plan

  plan_options {
    replace = [terraform_data.layout]
  }

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    subnets = { for zone in ["a", "b", "c", "d"] : "eu-west-1${zone}" => "subnet-0000000000000000${zone}" }
  }

  assert {
    condition     = length(aws_autoscaling_group.this["prod"].vpc_zone_identifier) == 4
    error_message = "the group must use it"
  }
}

run "a_living_cluster_keeps_its_name" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    name = "another"
  }

  expect_failures = [aws_s3_bucket.this]
}

run "and_its_bucket" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    bucket_name = "another"
  }

  expect_failures = [aws_s3_bucket.this]
}

run "and_its_place_in_it" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    prefix = "another"
  }

  expect_failures = [aws_s3_bucket.this]
}

run "and_its_key" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    kms_key_arn = "arn:aws:kms:eu-west-1:123456789012:key/another"
  }

  expect_failures = [terraform_data.first_key]
}

run "and_the_path_of_its_role" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    iam_role_path = "/another/"
  }

  expect_failures = [aws_iam_role.this]
}

run "days_and_operators_are_checked" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    old_version_days = { log = 0 }
    object_lock_days = 1.5
    tls_operators    = ["arn:aws:sts::123456789012:assumed-role/ops/alice"]
  }

  expect_failures = [var.old_version_days, var.object_lock_days, var.tls_operators]
}

run "a_slash_at_either_end_names_the_same_place" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    prefix = "/etcd/"
  }

  assert {
    condition     = local.root == "etcd/prod/" && strcontains(local.config_toml, "prefix = \"etcd\"")
    error_message = "the policy and the agents must get the prefix without slashes"
  }
}

run "kept_volumes_need_fixed_zones" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    data_volumes = "kept"
    size         = 5
  }

  expect_failures = [aws_launch_template.this]
}

run "a_name_that_is_too_long_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    name = "a-name-that-no-load-balancer-may-have"
  }

  expect_failures = [var.name]
}

run "a_quota_for_twice_the_members_and_the_operators_machine_is_enough" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  assert {
    condition     = length(data.aws_servicequotas_service_quota.vcpus) == 1
    error_message = "the quota must be read"
  }
}

run "a_quota_without_the_operators_machine_warns" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  override_data {
    target = data.aws_servicequotas_service_quota.vcpus
    values = { value = 13 }
  }

  expect_failures = [check.quota_has_room_to_replace_all_members]
}

run "a_smaller_quota_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  override_data {
    target = data.aws_servicequotas_service_quota.vcpus
    values = { value = 7 }
  }

  expect_failures = [data.aws_servicequotas_service_quota.vcpus]
}

run "a_family_with_its_own_quota_is_not_measured_by_that_one" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
    instance_type = "inf2.xlarge"
  }

  assert {
    condition     = length(data.aws_servicequotas_service_quota.vcpus) == 0
    error_message = "Inf is not of the family I"
  }
}

run "a_type_that_a_zone_lacks_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  override_data {
    target = data.aws_ec2_instance_type_offerings.this
    values = { locations = ["eu-west-1b"] }
  }

  expect_failures = [data.aws_ec2_instance_type_offerings.this]
}

run "a_type_of_another_architecture_is_refused" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  override_data {
    target = data.aws_ec2_instance_type.this
    values = { default_vcpus = 2, supported_architectures = ["arm64"] }
  }

  expect_failures = [data.aws_ec2_instance_type.this]
}

run "a_type_without_nitro_gets_a_warning" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
  }

  override_data {
    target = data.aws_ec2_instance_type.this
    values = { default_vcpus = 2, supported_architectures = ["x86_64"], hypervisor = "xen" }
  }

  expect_failures = [check.instance_type_has_nitro]
}

run "the_architecture_behind_a_parameter_is_not_guessed" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    check_account = true
    image_id      = "resolve:ssm:/images/etcd"
  }

  override_data {
    target = data.aws_ec2_instance_type.this
    values = { default_vcpus = 2, supported_architectures = ["arm64"] }
  }

  assert {
    condition     = local.image_architecture == ""
    error_message = "Amazon Linux stands in only for the name of the root disk"
  }
}

run "an_image_without_the_login_and_with_an_old_etcd_warns" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    session_manager = true
  }

  override_data {
    target = data.aws_ami.this
    values = { root_device_name = "/dev/xvda", description = "etcd and etcd-asg-agent on Debian 12: session_manager=false agent=0.7.0 etcd=3.5.16" }
  }

  expect_failures = [check.image_has_the_login, check.image_has_the_health_check]
}

run "an_image_that_fits_does_not_warn" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    session_manager = true
  }

  override_data {
    target = data.aws_ami.this
    values = { root_device_name = "/dev/xvda", description = "etcd and etcd-asg-agent on Debian 12: session_manager=true agent=0.7.0 etcd=3.5.19" }
  }

  assert {
    condition     = data.aws_ami.this[0].owners == null
    error_message = "another account may own the image"
  }
}

run "the_root_disk_is_as_large_as_the_images" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  override_data {
    target = data.aws_ami.this
    values = {
      root_device_name = "/dev/sda1"
      description      = "a company's copy of the image"
      block_device_mappings = [
        { device_name = "/dev/sda1", ebs = { volume_size = "30" }, no_device = "", virtual_name = "" },
        { device_name = "/dev/sdf", ebs = { volume_size = "50" }, no_device = "", virtual_name = "" },
        { device_name = "/dev/sdc", ebs = {}, no_device = "", virtual_name = "ephemeral0" },
      ]
    }
  }

  assert {
    condition     = aws_launch_template.this.block_device_mappings[0].ebs[0].volume_size == 30
    error_message = "EC2 launches no instance with a smaller disk"
  }
}

run "an_image_of_another_maker_does_not_warn" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    session_manager = true
  }

  override_data {
    target = data.aws_ami.this
    values = { root_device_name = "/dev/xvda", description = "hardened etcd: session_manager=false etcd=3.5.16" }
  }
}

run "an_image_without_a_description_does_not_warn" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    session_manager = true
  }

  override_data {
    target = data.aws_ami.this
    values = { root_device_name = "/dev/xvda", description = "" }
  }
}

run "a_client_group_that_has_unmanaged_members_gets_each_rule_once" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    client_security_groups = { kubernetes = "sg-1" }
    unmanaged_members      = { security_group_ids = ["sg-1", "sg-2"] }
    replace_unhealthy      = false
  }

  assert {
    condition     = keys(aws_vpc_security_group_ingress_rule.from_unmanaged) == ["sg-1 2380", "sg-2 2379", "sg-2 2380"]
    error_message = "AWS rejects a second rule for the same group and port"
  }

  assert {
    condition     = length(aws_iam_role_policy.replace_unhealthy) == 0
    error_message = "the role may have instances replaced only if the setting is on"
  }
}

run "the_alarms_need_a_recipient_or_an_explicit_none" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    alarm_topic_arns = null
  }

  expect_failures = [aws_cloudwatch_metric_alarm.needs_operator]
}

run "an_address_gets_a_topic" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    alarm_email      = "oncall@example.com"
    alarm_topic_arns = ["arn:aws:sns:eu-west-1:123456789012:pager"]
  }

  assert {
    condition     = aws_sns_topic.alarms[0].name == "prod-etcd-alarms" && aws_sns_topic_subscription.email[0].endpoint == "oncall@example.com"
    error_message = "the address must be subscribed to the topic"
  }

  assert {
    condition = alltrue([
      for alarm in concat(aws_cloudwatch_metric_alarm.no_quorum, aws_cloudwatch_metric_alarm.member_missing, values(aws_cloudwatch_metric_alarm.group), [aws_cloudwatch_metric_alarm.needs_operator, aws_cloudwatch_metric_alarm.urgent]) :
      alarm.alarm_actions == toset([aws_sns_topic.alarms[0].arn, var.alarm_topic_arns[0]]) && alarm.ok_actions == alarm.alarm_actions
    ])
    error_message = "each alarm must go to both topics"
  }

  assert {
    condition     = toset(output.for_copy.alarm_topic_arns) == aws_cloudwatch_metric_alarm.needs_operator.alarm_actions
    error_message = "so must the alarm of the bucket copy"
  }
}

run "operators_get_their_policy_and_ports" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    operators              = { roles = ["on-call", "AWSReservedSSO_Ops_0123"], security_group = "sg-1", cidr_blocks = ["10.0.0.0/16"] }
    client_security_groups = { app = "sg-1" }
    metrics_cidr_blocks    = ["10.0.0.0/16"]
  }

  assert {
    condition     = aws_iam_policy.operator[0].name == "prod-eu-west-1-etcd-operator" && aws_iam_policy.operator[0].policy == output.operator_policy
    error_message = "a permission set names the policy"
  }

  assert {
    condition     = keys(aws_iam_role_policy_attachment.operators) == ["on-call"]
    error_message = "IAM refuses to change a role of Identity Center"
  }

  assert {
    condition     = length(aws_kms_key_policy.this) == 0
    error_message = "operators must lock neither the deployer nor an issuer out of the CA"
  }

  assert {
    condition = alltrue([
      for rules in [aws_vpc_security_group_ingress_rule.client_groups, aws_vpc_security_group_ingress_rule.load_balancer_groups] :
      { for label, rule in rules : label => "${rule.from_port}-${rule.to_port}" } == { app = "2379-2379", operators = "2379-2380" }
    ])
    error_message = "only operators may reach the peer port, and AWS rejects two equal rules for one group"
  }

  assert {
    condition     = aws_vpc_security_group_ingress_rule.metrics_groups["operators 9379"].referenced_security_group_id == "sg-1"
    error_message = "status asks the agents"
  }

  assert {
    condition = alltrue([
      for rules in [aws_vpc_security_group_ingress_rule.clients, aws_vpc_security_group_ingress_rule.load_balancer, aws_vpc_security_group_ingress_rule.unmanaged_peers] : keys(rules) == ["10.0.0.0/16"]
    ]) && contains(keys(aws_vpc_security_group_ingress_rule.metrics), "10.0.0.0/16 9379")
    error_message = "a VPN's block gets the same ports, each once"
  }
}

run "a_peer_port_in_plain_text_stays_closed_to_them" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls       = "ca"
    tls_also  = "off"
    operators = { security_group = "sg-1", cidr_blocks = ["10.8.0.0/16"] }
  }

  assert {
    condition     = aws_vpc_security_group_ingress_rule.client_groups["operators"].to_port == 2379 && length(aws_vpc_security_group_ingress_rule.unmanaged_peers) == 0
    error_message = "whatever reaches it could act as a member"
  }
}

run "so_their_rule_would_equal_a_clients" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls                    = "ca"
    tls_also               = "off"
    operators              = { security_group = "sg-1" }
    client_security_groups = { app = "sg-1" }
  }

  expect_failures = [aws_iam_policy.operator]
}

run "a_restricted_key_admits_the_operators" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    operators     = { roles = ["on-call"] }
    tls_operators = ["arn:aws:iam::123456789012:user/ann"]
  }

  assert {
    condition = toset(jsondecode(aws_kms_key_policy.this[0].policy).Statement[1].Condition.ArnNotLike["aws:PrincipalArn"]) == toset([
      aws_iam_role.this.arn, var.tls_operators[0], "arn:aws:iam::123456789012:role/on-call", "arn:aws:iam::123456789012:role/*/on-call",
    ])
    error_message = "a role must be admitted with any path"
  }
}

run "the_operators_label_hides_no_other_group" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    operators              = { security_group = "sg-1" }
    client_security_groups = { operators = "sg-2" }
  }

  expect_failures = [aws_iam_policy.operator]
}

run "the_operators_group_gets_no_second_rule_for_metrics" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    operators               = { security_group = "sg-1" }
    metrics_security_groups = { prometheus = "sg-1" }
  }

  expect_failures = [aws_iam_policy.operator]
}

run "recipients_operators_and_names_are_checked" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    alarm_email = "a@example.com,b@example.com"
    operators   = { role = "on-call" }
    tls_names   = ["https://etcd.example.internal"]
  }

  expect_failures = [var.alarm_email, var.operators, var.tls_names]
}

run "a_role_is_not_named_by_its_arn" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    operators = { roles = ["arn:aws:iam::123456789012:role/on-call"] }
  }

  expect_failures = [var.operators]
}

run "the_default_does_not_turn_https_off_either" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls = "off"
  }

  expect_failures = [aws_launch_template.this]
}

run "https_needs_a_certificate" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls      = "off"
    http_tls = true
  }

  expect_failures = [aws_launch_template.this]
}

run "no_line_of_the_settings_may_end_their_file" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    settings = "auth.user = '''\nEND_OF_CONFIG\n'''"
  }

  expect_failures = [var.settings]
}

run "the_example" {
  command = apply

  assert {
    condition     = strcontains(output.config_toml, "name = \"prod\"") && strcontains(output.config_toml, "mode = \"ca\"") && output.first_client != null
    error_message = "the example must pass on what clients and operators need"
  }
}

# ---- declared clients ----

run "clients_get_a_list_policies_and_commands" {
  command = apply

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    tls_operators = ["arn:aws:iam::123456789012:role/ops"]
    clients = {
      api  = { prefixes = ["/service/"], gateway = true }
      app  = { prefixes = ["/app/"], read_prefixes = ["/config/"], roles = ["web", "worker", "AWSReservedSSO_Dev_0123"] }
      kube = { admin = true, roles = ["web"] }
    }
  }

  assert {
    condition = jsonencode(jsondecode(aws_s3_object.clients.content).clients.app) == jsonencode({
      id = substr(terraform_data.client_id["app"].id, 0, 8), prefixes = ["/app/"], read_prefixes = ["/config/"], admin = false, gateway = false
    })
    error_message = "the agents refuse a list with another field"
  }

  assert {
    condition     = keys(aws_iam_role_policy.clients) == ["app/web", "app/worker", "kube/web"]
    error_message = "a role may have several clients, and IAM refuses to change a role of Identity Center"
  }

  assert {
    condition     = strcontains(output.fetch_commands.api, " user password\"") && !strcontains(output.fetch_commands.app, "password")
    error_message = "only a gateway client has a password"
  }

  assert {
    condition     = strcontains(output.etcdctl, "ETCDCTL_CACERT=app/ca.crt ETCDCTL_CERT=app/client.crt ETCDCTL_KEY=app/client.key ")
    error_message = "etcdctl needs a certificate that names a user"
  }
}

run "a_client_has_no_unknown_field" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { prefix = ["/app/"] } }
  }

  expect_failures = [var.clients]
}

run "a_clients_name_and_id_fit_a_common_name" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { "a2345678901234567890123456789012345678901234567" = {} }
  }

  expect_failures = [var.clients]
}

run "a_clients_prefixes_are_a_list" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { prefixes = "/app/" } }
  }

  expect_failures = [var.clients]
}

run "a_clients_prefix_is_not_empty" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { read_prefixes = [""] } }
  }

  expect_failures = [var.clients]
}

run "a_client_is_an_admin_or_not" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { admin = "yes" } }
  }

  expect_failures = [var.clients]
}

run "an_admin_has_no_password" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { admin = true, gateway = true } }
  }

  expect_failures = [var.clients]
}

run "a_clients_roles_are_names" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = { roles = ["arn:aws:iam::123456789012:role/app"] } }
  }

  expect_failures = [var.clients]
}

run "clients_need_the_agents_ca" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients = { app = {} }
    tls     = "files"
  }

  expect_failures = [aws_s3_object.clients]
}

run "clients_wait_for_the_end_of_a_change_of_mode" {
  command = plan

  module {
    source = "./modules/etcd-cluster"
  }

  variables {
    clients  = { app = {} }
    tls      = "ca"
    tls_also = "off"
  }

  expect_failures = [aws_s3_object.clients]
}
