"""Checks that the image's encryption allows its sharing. EC2 would refuse that only after the build."""

from collections.abc import Mapping

from deploy.programs import Aws, Failed

ADVICE = "pass a key of your own as --var kms_key_id=ARN, as in docs/tasks/image.md#share-it-with-another-account"


def require_shareable(aws: Aws, variables: Mapping[str, str | None]) -> None:
    """Raise Failed if Packer's variables ask to share an image that would have AWS's own key."""
    if not (variables.get("share_with") or "").strip("[] "):
        return
    key = variables.get("kms_key_id")
    if variables.get("encrypted") == "false":
        if not aws("ec2", "get-ebs-encryption-by-default", query="EbsEncryptionByDefault"):
            return
        raise Failed(f"this account encrypts every volume, so to share the image, set encrypted=true and {ADVICE}")
    if not key or aws("kms", "describe-key", "--key-id", key, query="KeyMetadata.KeyManager") != "CUSTOMER":
        raise Failed(f"an image under AWS's own KMS key cannot be shared: {ADVICE}")
