# The policies of a viewer, an operator and an issuer, for the outputs and for operators.tf. Their templates are
# rendered from the agent's table, like the role's.

locals {
  policy_with_an_authority = {
    for holder in ["viewer", "operator", "issuer"] : holder => jsondecode(templatefile("${path.module}/iam-policy-${holder}.json.tftpl", {
      partition   = data.aws_partition.this.partition
      region      = local.region
      account     = local.account
      bucket      = local.bucket_name
      prefix      = local.prefix
      cluster     = var.name
      kms_key_arn = local.kms_key_arn
    }))
  }

  whole_policy_for = {
    for holder, policy in local.policy_with_an_authority : holder => jsonencode({
      Version   = policy.Version
      Statement = [for each in policy.Statement : each if local.has_authority || !strcontains(each.Sid, "Authority")]
    })
  }

  sid = "/,\"Sid\":\"\\w+\"/" # matches in the output of jsonencode

  # A managed policy has at most 6,144 characters. With long names it fits only without its Sids, which grant nothing,
  # or also with plain strings for lists of one, and a wildcard for each family of actions that it has in full.
  policy_without_sids = {
    for holder, policy in local.whole_policy_for : holder => length(policy) <= 6144 ? policy : replace(policy, local.sid, "")
  }

  short_policy_for = {
    for holder, policy in local.policy_without_sids : holder => length(policy) <= 6144 ? policy : replace(
      replace(policy, "/\\[(\"[^\"]*\")\\]/", "$1"),
      "/\"(autoscaling:(?:Cancel|Complete|Record|Resume|Suspend|Terminate)|cloudwatch:DescribeAlarms|ec2:Describe(?:ApplicationStatus|Volumes))\\w*\"(?:,\"(?:cloudwatch:DescribeAlarms|ec2:Describe(?:ApplicationStatus|Volumes))\\w+\")*/", "\"$1*\""
    )
  }

  # If even that is too long, the rights to open the dashboard go, because no command needs them.
  policy_for = {
    for holder, policy in local.short_policy_for : holder => length(policy) <= 6144 ? policy : replace(
      policy, "/\"(cloudwatch:(Get|List)\\w+|arn:[\\w-]+:cloudwatch::[^\"]*)\",/", ""
    )
  }
}
