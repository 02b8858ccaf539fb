"""The KMS key with which Parameter Store encrypts if it is given none."""

SSM_KEY = "alias/aws/ssm"
"""Every principal of the account that may read a parameter may also decrypt with it."""


def is_ssm_key(kms_key_id: str) -> bool:
    """Return whether a value of `tls.kms_key_id` means that key. The key's own ID or ARN is not recognised."""
    return kms_key_id.rpartition(":")[2] in ("", SSM_KEY)


def is_same_key(one: str, other: str) -> bool | None:
    """Return whether two values of `tls.kms_key_id` name one key. None: only KMS knows which ID an alias has."""
    if is_ssm_key(one) or is_ssm_key(other):
        return is_ssm_key(one) == is_ssm_key(other)
    first, second = (key.rpartition(":")[2].removeprefix("key/") for key in (one, other))  # an ID, or `alias/NAME`
    return first == second if first.startswith("alias/") == second.startswith("alias/") else None
