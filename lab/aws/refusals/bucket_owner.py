"""Refuses a request that expects another owner of its bucket. moto ignores the header.

A bucket that is created with the header `x-moto-account-id` belongs to that account, and is open to all others.
"""

from collections.abc import Mapping
from typing import Any

from moto.s3.models import s3_backends

from lab.aws.calls import Call


def owner_of(call: Call) -> str | None:
    """Return the account that owns the bucket of an S3 call, or None if there is no such bucket."""
    found = s3_backends.bucket_accounts.get(call.resource.partition("?")[0].strip("/").partition("/")[0])
    return None if found is None else found[1]


def expects_another(environ: Mapping[str, Any], call: Call) -> bool:
    expected = environ.get("HTTP_X_AMZ_EXPECTED_BUCKET_OWNER")
    return expected is not None and owner_of(call) not in (None, expected)
