# The copy's bucket and its key. Only replication writes here, so the copy is a source of restores and never an arbiter.

data "aws_caller_identity" "copy" {
  provider = aws.copy
}

data "aws_partition" "copy" {
  provider = aws.copy

  lifecycle {
    postcondition {
      condition     = self.partition == var.cluster.partition
      error_message = "S3 does not replicate from the partition ${var.cluster.partition} to ${self.partition}. Give aws.copy a region of the cluster's partition."
    }
  }
}

locals {
  account     = data.aws_caller_identity.copy.account_id
  region      = split(":", aws_kms_key.this.arn)[3]
  bucket_name = var.bucket_name != "" ? var.bucket_name : "${var.cluster.name}-etcd-copy-${local.account}"
  bucket_arn  = "arn:${var.cluster.partition}:s3:::${local.bucket_name}"
  url         = "s3://${local.bucket_name}/${trimsuffix(var.cluster.root, "/")}"
  origin      = "${var.cluster.account}/${var.cluster.region}/${var.cluster.bucket}"

  through_s3 = { StringLike = { "kms:ViaService" = "s3.*.amazonaws.com" } } # also in China
}

# Another cluster's records would cover this one's, and `recover --from-copy` would fence the wrong site.
resource "terraform_data" "made_for" {
  input = "${local.url} is the copy of ${local.origin}"

  lifecycle {
    ignore_changes = [input]

    postcondition {
      condition     = self.input == "${local.url} is the copy of ${local.origin}"
      error_message = "${self.input}: cluster and bucket_name cannot be changed any more. For another cluster, add another module block."
    }
  }
}

check "elsewhere" {
  assert {
    condition     = local.account != var.cluster.account || local.region != var.cluster.region
    error_message = "The copy is in the cluster's own account and region, so it is lost with either. Give aws.copy another region or account."
  }
}

resource "aws_kms_key" "this" {
  provider = aws.copy

  description             = "etcd cluster ${var.cluster.name}: the copy of its backups"
  enable_key_rotation     = true
  deletion_window_in_days = 30
  tags                    = var.tags

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [
        {
          Sid       = "IamPoliciesApply" # as in KMS's default policy: the account can always manage the key
          Effect    = "Allow"
          Principal = { AWS = "arn:${var.cluster.partition}:iam::${local.account}:root" }
          Action    = "kms:*"
          Resource  = "*"
        },
        merge(local.encrypt_replicas, { Principal = { AWS = aws_iam_role.this.arn }, Resource = "*" }),
      ],
      [for each in local.for_readers : merge(local.decrypt_copy, each, { Resource = "*" })],
    )
  })
}

resource "aws_s3_bucket" "this" {
  #checkov:skip=CKV_AWS_18:Access logs need a bucket of yours. No variable sets them: add an aws_s3_bucket_logging for the bucket in the output url.
  #checkov:skip=CKV_AWS_144:This bucket is the replica. No variable changes this.
  #checkov:skip=CKV2_AWS_62:Nothing consumes the bucket's events. No variable changes this.

  provider = aws.copy

  bucket              = local.bucket_name
  object_lock_enabled = true
  force_destroy       = var.force_destroy
  tags                = merge(var.tags, { "etcd-asg-agent:copy-of" = local.origin })

  # If `terraform destroy` cannot delete the bucket, its key must remain too.
  depends_on = [aws_kms_key.this, terraform_data.made_for]

  lifecycle {
    # A replica of a locked version gets that version's lock, and not this bucket's default.
    precondition {
      condition     = var.cluster.object_lock_days == 0 || var.cluster.object_lock_days >= var.object_lock_days
      error_message = "The copy would be locked for only ${var.cluster.object_lock_days} days, because a replica inherits its source's lock. Lower the copy's object_lock_days to that, or raise the cluster's to ${var.object_lock_days}."
    }
  }
}

resource "aws_s3_bucket_versioning" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket.this.id

  versioning_configuration {
    status = "Enabled"
  }
}

# Governance mode, as in the cluster's bucket: a flood of uploads is replicated too, and must remain removable.
resource "aws_s3_bucket_object_lock_configuration" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket_versioning.this.bucket

  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = var.object_lock_days
    }
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket.this.id

  rule {
    bucket_key_enabled = true

    apply_server_side_encryption_by_default {
      sse_algorithm     = "aws:kms"
      kms_master_key_id = aws_kms_key.this.arn
    }
  }
}

resource "aws_s3_bucket_public_access_block" "this" {
  provider = aws.copy
  count    = var.attach_public_policy ? 1 : 0

  bucket = aws_s3_bucket.this.id

  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

# With this the copy's account owns each replica, and the replication rules need no change of owner.
resource "aws_s3_bucket_ownership_controls" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket.this.id

  rule {
    object_ownership = "BucketOwnerEnforced"
  }
}

# The agents' deletions arrive as delete markers. No current version expires: an idle cluster's last snapshot may be needed at any age.
resource "aws_s3_bucket_lifecycle_configuration" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket_versioning.this.bucket

  dynamic "rule" {
    for_each = ["snapshots", "log"]

    content {
      id     = "${rule.value}: old versions, broken uploads"
      status = "Enabled"

      filter {
        prefix = "${var.cluster.root}${rule.value}/"
      }

      expiration {
        expired_object_delete_marker = true
      }

      noncurrent_version_expiration {
        noncurrent_days = var.object_lock_days
      }

      abort_incomplete_multipart_upload {
        days_after_initiation = 2
      }
    }
  }
}

locals {
  denials = [
    {
      Sid       = "EncryptedConnectionsOnly"
      Action    = ["s3:*"]
      Resource  = [local.bucket_arn, "${local.bucket_arn}/*"]
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    },
    # The role is allowed only the replication's own actions, so no principal can put or delete an object.
    {
      Sid       = "OnlyReplicationWrites"
      Action    = ["s3:DeleteObject", "s3:PutObject", "s3:ReplicateDelete", "s3:ReplicateObject"]
      Resource  = ["${local.bucket_arn}/*"]
      Condition = { ArnNotEquals = { "aws:PrincipalArn" = aws_iam_role.this.arn } }
    },
    {
      Sid      = "VersionsStay"
      Action   = ["s3:BypassGovernanceRetention", "s3:DeleteObjectVersion"]
      Resource = ["${local.bucket_arn}/*"]
    },
    # PutBucketPolicy stays allowed, so an apply with force_destroy can take this statement out.
    {
      Sid      = "StaysWithoutForceDestroy"
      Action   = ["s3:DeleteBucketPolicy"]
      Resource = [local.bucket_arn]
    },
  ]
}

# Terraform destroys a bucket's settings before it finds that the bucket is not empty. It stops at this policy instead,
# and leaves everything that the policy depends on.
resource "aws_s3_bucket_policy" "this" {
  provider = aws.copy

  bucket = aws_s3_bucket.this.id

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [
        for each in local.denials : merge(each, { Effect = "Deny", Principal = "*" })
        if !(var.force_destroy && each.Sid == "StaysWithoutForceDestroy")
      ],
      [for each in local.write_replicas : merge(each, { Principal = { AWS = aws_iam_role.this.arn } })],
      flatten([for readers in local.for_readers : [for each in local.read_copy : merge(each, readers)]]),
    )
  })

  depends_on = [
    aws_s3_bucket_lifecycle_configuration.this,
    aws_s3_bucket_object_lock_configuration.this,
    aws_s3_bucket_ownership_controls.this,
    aws_s3_bucket_public_access_block.this,
    aws_s3_bucket_server_side_encryption_configuration.this,
  ]
}
