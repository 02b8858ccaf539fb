output "fetch_commands" {
  description = "For each of `clients`, the command that writes its files into a folder of its name. Run it on the client's machine, with the AWS CLI and jq, and then daily."
  value       = module.etcd.fetch_commands
}

output "client_policies" {
  description = "For each of `clients`, an IAM policy, as JSON, that reads its files and nothing else. The client's `roles` have it already."
  value       = module.etcd.client_policies
}

output "first_client" {
  description = "For a cluster without `clients`: the command that writes a certificate for a year into the folder app. Nothing renews it. Run it with an operator's credentials. Null unless the TLS mode is ca."
  value       = module.etcd.first_client
}

output "etcdctl" {
  description = "Commands that set etcdctl's variables and wait for the endpoint. They use the files of the first of `clients` by name that has no gateway, or else of first_client. Paste them in the folder where you fetched those."
  value       = module.etcd.etcdctl
}

output "endpoint" {
  description = "Where clients connect; null without a load balancer. It has the name in zone_id, unless that is new and may not be in the certificates yet: `plan` then warns."
  value       = module.etcd.endpoint
}

output "dashboard" {
  description = "The address of the cluster's CloudWatch dashboard in AWS's console. The operator policy can open it."
  value       = module.etcd.dashboard
}

output "bucket" {
  description = "The bucket with the generation records, the snapshots and the log archive."
  value       = module.etcd.bucket
}

output "groups" {
  description = "The Auto Scaling groups."
  value       = module.etcd.groups
}

output "role" {
  description = "The instances' role."
  value       = module.etcd.role
}

output "security_group_id" {
  description = "The members' security group."
  value       = module.etcd.security_group_id
}

output "config_toml" {
  description = "The instances' config.toml: `settings`, and the module's other sections. Also use it with `etcd-asg-agent --config` on an operator's machine."
  value       = module.etcd.config_toml
}

output "config_optional_toml" {
  description = "The instances' config.optional.toml: the module's values for the sections that `settings` has too. For `--config`, save it beside config.toml if `settings` has a section tls or http."
  value       = module.etcd.config_optional_toml
}

output "viewer_policy" {
  description = "An IAM policy, as JSON, to look at the cluster: what `etcd-asg-agent iam-policy --for viewer` prints."
  value       = module.etcd.viewer_policy
}

output "operator_policy" {
  description = "An IAM policy, as JSON, to run every command: what `etcd-asg-agent iam-policy --for operator` prints."
  value       = module.etcd.operator_policy
}

output "issuer_policy" {
  description = "An IAM policy, as JSON, for a job that only runs `tls issue`: what `etcd-asg-agent iam-policy --for issuer` prints. It is root on etcd. With `tls_operators`, add the job's role there. Null without the agents' CA."
  value       = module.etcd.issuer_policy
}
