# In the cluster's account: the replication rules, and the role with which S3 replicates, live and in a batch job.

data "aws_caller_identity" "source" {
  provider = aws.source

  lifecycle {
    postcondition {
      condition     = self.account_id == var.cluster.account
      error_message = "aws.source is the account ${self.account_id}, but the cluster is in ${var.cluster.account}. Pass the cluster's provider as aws.source."
    }
  }
}

locals {
  source_arn = "arn:${var.cluster.partition}:s3:::${var.cluster.bucket}"

  # What a restore reads. Reports, the hold and restore tests belong to their site.
  folders  = ["generations", "snapshots", "log"]
  rule_ids = { for each in local.folders : each => "etcd-asg-agent-${each}" }

  # One name for each bucket, so IAM refuses a second copy before that replaces the first one's rules.
  role_name = "${var.cluster.name}-etcd-copy-${substr(sha256(var.cluster.bucket), 0, 12)}"

  # Across accounts, both the role's policy and the bucket's or the key's must allow these.
  write_replicas = [
    {
      Sid       = "WriteReplicas"
      Effect    = "Allow"
      Action    = ["s3:ReplicateDelete", "s3:ReplicateObject"]
      Resource  = [for each in local.folders : "${local.bucket_arn}/${var.cluster.root}${each}/*"]
      Condition = { StringEquals = { "s3:ResourceAccount" = local.account } }
    },
    {
      Sid      = "SeeCopy"
      Effect   = "Allow"
      Action   = ["s3:GetBucketVersioning", "s3:ListBucket"]
      Resource = [local.bucket_arn]
    },
  ]

  # S3 decrypts a bucket key to verify it, and generates a data key for an object that had no KMS key.
  encrypt_replicas = {
    Sid       = "EncryptReplicas"
    Effect    = "Allow"
    Action    = ["kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey"]
    Condition = local.through_s3
  }
}

resource "aws_iam_role" "this" {
  provider = aws.source

  name                 = local.role_name
  path                 = var.iam_role_path
  permissions_boundary = var.iam_role_permissions_boundary
  tags                 = var.tags

  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { Service = ["batchoperations.s3.amazonaws.com", "s3.amazonaws.com"] }
    }]
  })

  depends_on = [data.aws_caller_identity.source, data.aws_partition.copy, terraform_data.made_for]

  # A new path would replace the role, and S3 does not retry an object that it failed to replicate meanwhile.
  lifecycle {
    ignore_changes = [path]

    postcondition {
      condition     = self.path == var.iam_role_path
      error_message = "iam_role_path cannot be changed any more, because that would replace the role while it is in use. Set it back to \"${self.path}\"."
    }
  }
}

resource "aws_iam_role_policy" "this" {
  provider = aws.source

  name = "replication"
  role = aws_iam_role.this.name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(local.write_replicas, [
      {
        Sid      = "SeeSource" # a batch job lists the objects by an inventory
        Effect   = "Allow"
        Action   = ["s3:GetReplicationConfiguration", "s3:ListBucket", "s3:PutInventoryConfiguration"]
        Resource = [local.source_arn]
      },
      {
        Sid    = "ReadSource"
        Effect = "Allow"
        Action = [
          "s3:GetObjectLegalHold",
          "s3:GetObjectRetention",
          "s3:GetObjectVersionAcl",
          "s3:GetObjectVersionForReplication",
          "s3:GetObjectVersionTagging",
          "s3:InitiateReplication",
        ]
        Resource = [for each in local.folders : "${local.source_arn}/${var.cluster.root}${each}/*"]
      },
      {
        Sid       = "DecryptSource" # not through SSM: this key also encrypts the certificate authority
        Effect    = "Allow"
        Action    = ["kms:Decrypt", "kms:GenerateDataKey"] # AWS's "Troubleshooting replication" asks for both
        Resource  = [var.cluster.kms_key_arn]
        Condition = local.through_s3
      },
      {
        Sid       = "WriteReports"
        Effect    = "Allow"
        Action    = ["s3:PutObject"]
        Resource  = ["${aws_s3_bucket.reports.arn}/*"]
        Condition = { StringEquals = { "s3:ResourceAccount" = var.cluster.account } }
      },
      merge(local.encrypt_replicas, { Resource = [aws_kms_key.this.arn] }),
    ])
  })
}

# This replaces any other replication of the bucket. The provider 5 shows one only in a deprecated attribute, which warns in every plan.
resource "aws_s3_bucket_replication_configuration" "this" {
  provider = aws.source

  bucket = var.cluster.bucket
  role   = aws_iam_role.this.arn

  dynamic "rule" {
    for_each = local.folders

    content {
      id       = local.rule_ids[rule.value]
      priority = rule.key + 1
      status   = "Enabled"

      filter {
        prefix = "${var.cluster.root}${rule.value}/"
      }

      delete_marker_replication {
        status = "Enabled"
      }

      source_selection_criteria {
        sse_kms_encrypted_objects {
          status = "Enabled"
        }
      }

      destination {
        bucket = local.bucket_arn

        encryption_configuration {
          replica_kms_key_id = aws_kms_key.this.arn
        }

        dynamic "replication_time" {
          for_each = var.replication_time_control ? [15] : []

          content {
            status = "Enabled"

            time {
              minutes = replication_time.value
            }
          }
        }

        # For the alarms in failures.tf. The threshold belongs to Replication Time Control.
        metrics {
          status = "Enabled"

          dynamic "event_threshold" {
            for_each = var.replication_time_control ? [15] : []

            content {
              minutes = event_threshold.value
            }
          }
        }
      }
    }
  }

  # S3 does not retry an object that it failed to replicate, so the rights and the lock come first.
  depends_on = [aws_iam_role_policy.this, aws_s3_bucket_policy.this]
}
