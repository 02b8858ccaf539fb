"""The cluster's objects in S3: generation records, reports and snapshots."""
