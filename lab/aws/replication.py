"""S3's part in replication, which moto lacks. A lab replicates nothing by itself: a client carries each version.

As in S3, a replica keeps the ID and the time of its version, so an older version that arrives late is not the current
one. A version from before `begin` has no replication status.
"""

import base64
from collections.abc import Callable
from contextlib import AbstractContextManager
from datetime import datetime
from typing import Any

from moto.core.utils import utcnow
from moto.s3 import models

from lab.spec import LabError

KEPT = ("_storage_class", "checksum_algorithm", "checksum_value", "checksum_type", "checksum_parts")
"""The attributes of moto's object that a replica has too."""


class Replication:
    """The replication status of each version in the emulated S3."""

    def __init__(self, s3: Any, lock_of: Callable[[str], AbstractContextManager[Any]]) -> None:
        """`lock_of` returns the lock that S3's calls hold for a path."""
        self._s3 = s3
        self._lock_of = lock_of
        self._rules: dict[str, tuple[str, datetime]] = {}
        """By source bucket: the prefix, and when its replication began."""
        self._settled: dict[str, str] = {}
        """By version ID."""

    def install(self) -> None:
        """Add `x-amz-replication-status` to moto's responses. It affects the whole process."""
        plain: Any = models.FakeKey.response_dict

        def headers(key: Any) -> dict[str, Any]:
            status = self._status(key.bucket_name, key)
            return {**plain.fget(key), **({"x-amz-replication-status": status} if status else {})}

        models.FakeKey.response_dict = property(headers)  # type: ignore[assignment, method-assign]

    def act(self, bucket: str, verb: str, wanted: dict[str, Any]) -> dict[str, Any]:
        """Apply a verb of the control API to a bucket."""
        if bucket not in self._s3.buckets:
            raise LabError(f"there is no bucket {bucket}")
        match verb:
            case "begin":
                self._rules[bucket] = wanted["prefix"], utcnow()
            case "pending":
                return {"versions": self._pending(bucket)}
            case "read":
                return self._read(bucket, wanted["key"], wanted["id"])
            case "receive":
                self._receive(bucket, wanted)
            case "settle":
                self._settled[wanted["id"]] = wanted["status"]
            case _:
                raise LabError(f"no verb {verb!r}; there are begin, pending, read, receive, settle")
        return {}

    def _status(self, bucket: str, version: Any) -> str:
        prefix, since = self._rules.get(bucket, ("", None))
        is_covered = since is not None and version.last_modified >= since and version.name.startswith(prefix)
        return self._settled.get(version.version_id, "PENDING" if is_covered else "")

    def _pending(self, bucket: str) -> list[dict[str, str]]:
        found = (
            version for _, versions in self._s3.buckets[bucket].keys.iterlists() for version in tuple(versions or ())
        )
        return [
            {"key": each.name, "id": each.version_id}
            for each in sorted(found, key=lambda each: each.last_modified)
            if self._status(bucket, each) == "PENDING"
        ]

    def _read(self, bucket: str, key: str, version_id: str) -> dict[str, Any]:
        """Return all that `_receive` needs, or nothing if the version was deleted. A delete marker has no `body`."""
        with self._lock_of(f"/{bucket}/{key}"):
            versions = self._s3.buckets[bucket].keys.getlist(key, [])
            found = next((version for version in versions if version.version_id == version_id), None)
            if found is None:
                return {}
            named = {"key": key, "id": version_id, "at": found.last_modified.isoformat()}
            if isinstance(found, models.FakeDeleteMarker):
                return named
            kept = {name: getattr(found, name) for name in KEPT} | {"_etag": found.etag.strip('"')}
            body = base64.b64encode(found.value).decode()
            return named | {"body": body, "metadata": dict(found.metadata), "kept": kept}

    def _receive(self, bucket: str, sent: dict[str, Any]) -> None:
        s3 = self._s3
        key = sent["key"]
        body = base64.b64decode(sent.get("body", ""))
        stored = models.FakeKey(key, body, s3.account_id, s3.region_name, is_versioned=True, bucket_name=bucket)
        stored.set_metadata(sent.get("metadata", {}))
        replica: Any = stored if "body" in sent else models.FakeDeleteMarker(stored)
        vars(replica).update(sent.get("kept", {}), _version_id=sent["id"])
        replica.last_modified = datetime.fromisoformat(sent["at"])
        self._settled[sent["id"]] = "REPLICA"
        with self._lock_of(f"/{bucket}/{key}"):
            keys = s3.buckets[bucket].keys
            keys.setlist(key, sorted([*keys.getlist(key, []), replica], key=lambda each: each.last_modified))
