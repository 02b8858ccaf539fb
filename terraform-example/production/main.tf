# An etcd cluster for production. Copy this file into your own repository, and add your backend for the state.
# docs/get-started/production.md explains each choice.

terraform {
  required_version = ">= 1.7"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.60, < 7.0"
    }
  }
}

variable "name" { type = string }
variable "region" { type = string }
variable "vpc_id" { type = string }
variable "subnets" { type = map(string) }
variable "image_id" { type = string } # deploy/image writes it to image.auto.tfvars
variable "alarm_email" { type = string }
variable "tls_operators" { type = list(string) }
variable "operator_roles" {
  type    = set(string) # names of IAM roles
  default = []
}
variable "client_security_groups" { type = map(string) }
variable "metrics_security_groups" { type = map(string) }
variable "force_destroy" { default = false }
variable "root_device" { default = "" } # "/dev/xvda" lets you plan or destroy once the image is deregistered

# The provider's default_tags reach no instance and no volume. These do.
variable "tags" {
  type    = map(string)
  default = {}
}

provider "aws" {
  region = var.region
}

module "etcd" {
  source = "git::REPOSITORY_URL//terraform-example/modules/etcd-cluster?ref=REVISION"

  name          = var.name
  vpc_id        = var.vpc_id
  subnets       = var.subnets
  image_id      = var.image_id
  root_device   = var.root_device
  instance_type = "m6i.large"
  check_account = true
  force_destroy = var.force_destroy
  tags          = var.tags

  tls                     = "ca"
  tls_operators           = concat(var.tls_operators, [for role in data.aws_iam_role.operators : role.arn])
  client_security_groups  = var.client_security_groups
  metrics_security_groups = var.metrics_security_groups
  session_manager         = true
  alarm_topic_arns        = [aws_sns_topic.alarms.arn]

  # replace_unhealthy acts only while the other members have a quorum, so it loses no acknowledged write.
  # hung_grace lets a hung majority be terminated with its disks. Writes that only those disks have are lost.
  # It counts once for each hung instance, after EC2's minutes. The terminating hook then waits ten more.
  # "5m" leaves more time to reboot them, but adds 8 to 12 minutes to a hang that lasts.
  settings = <<-TOML
    [autoscaling]
    replace_unhealthy = true
    hung_grace = "1m"

    [http]
    tls = true
  TOML
}

# An operator needs this policy, and a place in tls_operators.
resource "aws_iam_policy" "operator" {
  name   = "${var.name}-${var.region}-etcd-operator"
  policy = module.etcd.operator_policy
  tags   = var.tags
}

data "aws_iam_role" "operators" {
  for_each = var.operator_roles

  name = each.value
}

resource "aws_iam_role_policy_attachment" "operators" {
  for_each = var.operator_roles

  role       = each.value
  policy_arn = aws_iam_policy.operator.arn
}

resource "aws_sns_topic" "alarms" {
  #checkov:skip=CKV_AWS_26:CloudWatch cannot publish to a topic that has AWS's own key for SNS. To encrypt it, set kms_master_key_id here to a key of yours that CloudWatch may use.

  name = "${var.name}-etcd-alarms"
  tags = var.tags
}

# It delivers nothing until the recipient follows the link in AWS's first email.
resource "aws_sns_topic_subscription" "email" {
  topic_arn = aws_sns_topic.alarms.arn
  protocol  = "email"
  endpoint  = var.alarm_email
}

output "endpoint" { value = module.etcd.endpoint }
output "first_client" { value = module.etcd.first_client }
output "groups" { value = module.etcd.groups }
output "viewer_policy" { value = module.etcd.viewer_policy }
output "operator_policy" { value = module.etcd.operator_policy }
output "issuer_policy" { value = module.etcd.issuer_policy }
