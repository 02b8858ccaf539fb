"""Compares values of `tls.kms_key_id` without asking KMS.

A value is a key's ID, `alias/NAME`, or the ARN of either, which ends in `:key/ID` or `:alias/NAME`. An empty value
means `SSM_KEY`, but serves only a cluster that has a CA already.
"""

SSM_KEY = "alias/aws/ssm"
"""Parameter Store's default key. Every principal of the account that may read a parameter may also decrypt with it."""

NAME_A_KEY = (
    f"set tls.kms_key_id to a KMS key of your own, or to {SSM_KEY}, with which every principal that may read "
    "parameters can sign certificates"
)
"""The advice for a cluster that has neither a CA nor a key for one."""


def is_ssm_key(kms_key_id: str) -> bool:
    """Return whether the value means `SSM_KEY`. That key's own ID, or the ARN with that ID, is not recognised."""
    return kms_key_id.rpartition(":")[2] in ("", SSM_KEY)


def is_same_key(one: str, other: str) -> bool | None:
    """Return whether two values name one key. None: one is an alias and the other an ID, so only KMS could tell."""
    if is_ssm_key(one) or is_ssm_key(other):
        return is_ssm_key(one) == is_ssm_key(other)

    first, second = (key.rpartition(":")[2].removeprefix("key/") for key in (one, other))  # an ID, or `alias/NAME`
    return first == second if first.startswith("alias/") == second.startswith("alias/") else None
