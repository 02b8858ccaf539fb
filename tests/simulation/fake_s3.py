"""S3's requests on a simulated bucket, for commands that build the real bucket clients themselves.

Its methods take and return what botocore's do. A listing has one page.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from email.utils import format_datetime
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from botocore import xform_name
from botocore.exceptions import ClientError

from agent.bucket import chunk_format
from agent.bucket.chunk_store import chunk_key

if TYPE_CHECKING:
    from tests.simulation.sites import Site

ROOT = "etcd/prod/"
Contents = dict[str, tuple[Callable[[], bytes], datetime]]
Answer = dict[str, Any]


def s3_error(code: str, status: int) -> ClientError:
    return ClientError({"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "")


class SimS3:
    """A site's bucket. With `tags`, it is a copy of that bucket, which gets nothing more."""

    def __init__(self, site: Site, tags: dict[str, str] | None = None) -> None:
        self.site, self._tags = site, tags
        self._saved, self._saved_at = self._present() if tags else {}, site.now

    def delete_backups(self) -> None:
        """Delete the snapshots and the log archive. Their versions stay."""
        self._saved = {key: each for key, each in self._present().items() if "/snapshots/" in key or "/log/" in key}
        self._saved_at = self.site.now
        self.site.empty_bucket("snapshots/")
        for generation, chunks in self.site.archive.chunks.items():
            for number in list(chunks):
                self.site.archive.harm(generation, number, "missing")

    def answer(self, operation: str, asked: Answer) -> Answer:
        headers = {"RequestId": "1", "HTTPHeaders": {"date": format_datetime(self.site.now)}}
        return {"ResponseMetadata": headers, **getattr(self, xform_name(operation))(asked)}

    def _present(self) -> Contents:
        found = {ROOT + key: (text.encode, at) for key, (text, at) in self.site.objects.items()}
        for generation, chunks in self.site.archive.chunks.items():
            for number, each in chunks.items():
                found[ROOT + chunk_key(generation, number)] = (partial(chunk_format.encode, each.chunk), each.at)
        return found

    def _contents(self, version: str | None = None) -> Contents:
        return self._saved if self._tags or version == "deleted" else self._present()

    def _entries(self, prefix: str, version: str = "present") -> list[Answer]:
        return [
            {"Key": key, "VersionId": version, "Size": 1, "LastModified": at.replace(microsecond=0)}
            for key, (_, at) in sorted(self._contents(version).items())
            if key.startswith(prefix)
        ]

    def get_object(self, asked: Answer) -> Answer:
        found = self._contents(asked.get("VersionId")).get(asked["Key"])
        if found is None:
            raise s3_error("NoSuchKey", 404)
        body = found[0]()
        return {"Body": body, "ETag": sha256(body).hexdigest(), "LastModified": found[1].replace(microsecond=0)}

    def put_object(self, asked: Answer) -> Answer:
        assert not self._tags, "a command writes to the copy"
        is_taken = "IfNoneMatch" in asked and asked["Key"] in self._contents()
        if is_taken or ("IfMatch" in asked and asked["IfMatch"] != self.get_object(asked)["ETag"]):
            raise s3_error("PreconditionFailed", 412)
        self.site.store(asked["Key"].removeprefix(ROOT), asked["Body"].decode())
        return {"ETag": self.get_object(asked)["ETag"]}

    def delete_object(self, asked: Answer) -> Answer:
        assert not self._tags, "a command deletes in the copy"
        self.site.objects.pop(asked["Key"].removeprefix(ROOT), None)
        return {}

    def list_objects_v2(self, asked: Answer) -> Answer:
        prefix, found, folders = asked["Prefix"], [], {}
        for each in self._entries(prefix):
            name, slash, _ = each["Key"].removeprefix(prefix).partition("/")
            if slash and "Delimiter" in asked:
                folders[name] = {"Prefix": f"{prefix}{name}/"}
            elif each["Key"] > asked.get("StartAfter", ""):
                found.append(each)
        return {"Prefix": prefix, "IsTruncated": False, "Contents": found, "CommonPrefixes": [*folders.values()]}

    def list_object_versions(self, asked: Answer) -> Answer:
        prefix = asked["Prefix"]
        deleted = self._entries(prefix, "deleted")
        markers = [{"Key": each["Key"], "VersionId": "marker", "LastModified": self._saved_at} for each in deleted]
        versions = self._entries(prefix) + deleted
        return {"Prefix": prefix, "IsTruncated": False, "Versions": versions, "DeleteMarkers": markers}

    def get_bucket_tagging(self, _: Answer) -> Answer:
        return {"TagSet": [{"Key": key, "Value": value} for key, value in self._tags.items()]}

    def get_bucket_versioning(self, _: Answer) -> Answer:
        return {"Status": "Enabled"}

    def get_bucket_lifecycle_configuration(self, _: Answer) -> Answer:
        return {}
