"""Object Lock on a bucket of the lab."""

from lab.client import Lab


def lock(lab: Lab, bucket: str) -> None:
    """Do what the Terraform module does for `object_lock_days = 1`."""
    s3, rule = lab.aws("s3"), {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object_lock_configuration(
        Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule}
    )
