output "url" {
  description = "The copy, for `recover --from-copy` and for `--cluster`: s3://COPY/PREFIX/NAME."
  value       = local.url
}

output "region" {
  description = "The copy's region."
  value       = local.region
}

output "copy_older_objects" {
  description = "The command that replicates the objects from before the replication began, and those that failed. Run it in the cluster's account."
  value = join(" ", [
    "aws s3control create-job --account-id ${var.cluster.account} --region ${var.cluster.region}",
    "--role-arn ${aws_s3_bucket_replication_configuration.this.role} --priority 1 --no-confirmation-required",
    "--operation '${jsonencode({ S3ReplicateObject = {} })}'",
    "--report '${jsonencode({
      Enabled     = true
      Bucket      = aws_s3_bucket.reports.arn
      Prefix      = "failures"
      Format      = "Report_CSV_20180820"
      ReportScope = "FailedTasksOnly"
    })}'",
    "--manifest-generator '${jsonencode({
      S3JobManifestGenerator = {
        ExpectedBucketOwner  = var.cluster.account
        SourceBucket         = local.source_arn
        EnableManifestOutput = false
        Filter               = { EligibleForReplication = true, ObjectReplicationStatuses = ["NONE", "FAILED"] }
      }
    })}'",
  ])
}

output "failure_reports" {
  description = "Where that command's job lists each object that it could not copy, with S3's reason."
  value       = "s3://${aws_s3_bucket.reports.bucket}/failures/"
}

output "reader_policy" {
  description = "An IAM policy, as JSON, to read the copy. A principal outside the copy's account must also be in readers."
  value       = local.reader_policy
}

output "fence_policy" {
  description = "An IAM policy, as JSON, for a principal of the cluster's account: it may fence the cluster, and read its records and log archive."
  value       = local.fence_policy
}
