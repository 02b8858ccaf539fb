locals {
  host     = try(concat(local.names_are_new ? [] : aws_route53_record.this[*].name, aws_lb.this[*].dns_name)[0], null)
  endpoint = local.host == null ? null : "${local.tls == "off" ? "http" : "https"}://${local.host}:${local.client_port}"

  # A gateway client's certificate names no user, so etcdctl would need its password too.
  etcdctl_key_pair = concat([for name, client in local.clients : "${name}/client" if !client.gateway], ["app/app"])[0]
  etcdctl_files    = local.tls == "ca" ? " ETCDCTL_CACERT=${split("/", local.etcdctl_key_pair)[0]}/ca.crt ETCDCTL_CERT=${local.etcdctl_key_pair}.crt ETCDCTL_KEY=${local.etcdctl_key_pair}.key" : ""

  # `apply` returns when the members serve, but a new load balancer takes minutes more to send them clients.
  # `member list` needs no rights in etcd. `endpoint health` would warn a client that may not read the key health.
  first_request = "echo A new load balancer may need five minutes. && etcdctl --dial-timeout=5m --command-timeout=5m member list --write-out=table"
}

output "fetch_commands" {
  description = "For each of `clients`, the command that writes its files into a folder of its name. Run it on the client's machine, with the AWS CLI and jq, and then daily."
  value       = local.fetch_commands
}

output "client_policies" {
  description = "For each of `clients`, an IAM policy, as JSON, that reads its files and nothing else. The client's `roles` have it already."
  value       = local.client_policies
}

# A year, as with kubeadm: the command's default is 30 days.
output "first_client" {
  description = "For a cluster without `clients`: the command that writes a certificate for a year into the folder app. Nothing renews it. Run it with an operator's credentials. Null unless the TLS mode is ca."
  value       = local.tls == "ca" ? "etcd-asg-agent tls issue --cluster ${var.name} --region ${local.region} --client app --life 365d --out app" : null
}

output "endpoint" {
  description = "Where clients connect; null without a load balancer. It has the name in zone_id, unless that is new and may not be in the certificates yet: `plan` then warns."
  value       = local.endpoint
}

output "etcdctl" {
  description = "Commands that set etcdctl's variables and wait for the endpoint. They use the files of the first of `clients` by name that has no gateway, or else of first_client. Paste them in the folder where you fetched those."
  value = local.endpoint == null ? join(" ", [
    "aws ec2 describe-instances --filters Name=tag:etcd-cluster,Values=${var.name} Name=instance-state-name,Values=running",
    "--query 'Reservations[].Instances[].PrivateIpAddress' --output text # without a load balancer: each on port ${local.client_port}",
  ]) : "export ETCDCTL_ENDPOINTS=${local.endpoint}${local.etcdctl_files} && ${local.first_request}"
}

output "dashboard" {
  description = "The address of the cluster's CloudWatch dashboard in AWS's console. The operator policy can open it."
  value       = "https://${local.console}/cloudwatch/home?region=${local.region}#dashboards:name=${aws_cloudwatch_dashboard.this.dashboard_name}"
}

output "bucket" {
  description = "The bucket with the generation records and snapshots."
  value       = aws_s3_bucket.this.id
}

output "kms_key_arn" {
  description = "The key that the bucket is encrypted with."
  value       = local.kms_key_arn
}

output "groups" {
  description = "The Auto Scaling groups."
  value       = [for group in aws_autoscaling_group.this : group.name]
}

output "role" {
  description = "The instances' role."
  value       = aws_iam_role.this.name
}

output "security_group_id" {
  description = "The members' security group."
  value       = aws_security_group.members.id
}

output "config_toml" {
  description = "The instances' config.toml: `settings`, and the module's other sections. Also use it with `etcd-asg-agent --config` on an operator's machine."
  value       = local.config_toml
}

output "config_optional_toml" {
  description = "The instances' config.optional.toml: the module's values for the sections that `settings` has too. For `--config`, save it beside config.toml if `settings` has a section tls or http."
  value       = local.config_optional_toml
}

output "viewer_policy" {
  description = "An IAM policy, as JSON, to look at the cluster: what `etcd-asg-agent iam-policy --for viewer` prints."
  value       = local.policy_for["viewer"]
}

output "operator_policy" {
  description = "An IAM policy, as JSON, to run every command: what `etcd-asg-agent iam-policy --for operator` prints."
  value       = local.policy_for["operator"]
}

output "issuer_policy" {
  description = "An IAM policy, as JSON, for a job that only runs `tls issue`: what `etcd-asg-agent iam-policy --for issuer` prints. It is root on etcd. With `tls_operators`, add the job's role there. Null without the agents' CA."
  value       = local.has_authority ? local.policy_for["issuer"] : null
}

output "for_copy" {
  description = "What the module etcd-copy needs, as its variable cluster."
  value = {
    name             = var.name
    partition        = data.aws_partition.this.partition
    account          = local.account
    region           = local.region
    bucket           = aws_s3_bucket_versioning.this.bucket # S3 replicates only a versioned bucket
    root             = local.root
    kms_key_arn      = local.kms_key_arn
    object_lock_days = var.object_lock_days
    alarm_topic_arns = local.alarm_topic_arns
  }
}
