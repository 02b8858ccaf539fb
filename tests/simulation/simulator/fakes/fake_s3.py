"""S3's requests on a simulated bucket, under the real bucket clients.

Its methods take and return what botocore's do. A listing has one page. Times are whole seconds, as in S3.
"""

from collections.abc import Mapping
from datetime import datetime
from email.utils import formatdate
from functools import lru_cache
from hashlib import sha256
from typing import Any

from botocore import xform_name
from botocore.exceptions import ClientError

from agent.bucket import chunk_format
from agent.bucket.chunk_store import LOG, chunk_key
from agent.model.aws.archived_objects import ARCHIVE_CLASSES
from agent.model.bucket.log_archive import Chunk
lazy from tests.simulation.simulator.sim import Sim

CLUSTER = "prod"
PREFIX = "etcd"
ROOT = f"{PREFIX}/{CLUSTER}/"

Contents = Mapping[str, tuple[str | Chunk, datetime]]
"""Each object with the time of its write, by its key below `ROOT`."""

Answer = dict[str, Any]


def s3_error(code: str, status: int) -> ClientError:
    return ClientError({"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "")


def key_of(asked: Answer) -> str:
    return asked["Key"].removeprefix(ROOT)


@lru_cache(4096)
def _to_the_second(time: datetime) -> datetime:
    return time.replace(microsecond=0)


@lru_cache(1)
def _http_date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)


@lru_cache(512)
def _etag(body: bytes) -> str:
    return sha256(body).hexdigest()


class SimS3:
    """A site's bucket. With `tags`, it is a copy of that bucket, which gets nothing more."""

    def __init__(self, site: Sim, tags: dict[str, str] | None = None) -> None:
        self.site, self._tags = site, tags
        self._saved, self._saved_at = self._present() if tags else {}, site.now

    @property
    def objects(self) -> dict[str, tuple[str, datetime]]:
        return self.site.objects

    def store(self, key: str, text: str) -> None:
        self.site.store(key, text)

    def delete(self, key: str) -> None:
        del self.objects[key]

    def delete_backups(self) -> None:
        """Delete the snapshots and the log archive. Their versions stay."""
        self._saved = {key: each for key, each in self._present().items() if key.startswith(("snapshots/", LOG))}
        self._saved_at = self.site.now
        self.site.empty_bucket("snapshots/")
        for generation, chunks in self.site.archive.chunks.items():
            for number in list(chunks):
                self.site.archive.harm(generation, number, "missing")

    def answer(self, operation: str, asked: Answer) -> Answer:
        headers = {"RequestId": "1", "HTTPHeaders": {"date": _http_date(int(self.site.now.timestamp()))}}
        return {"ResponseMetadata": headers, **getattr(self, xform_name(operation))(asked)}

    def _present(self) -> Contents:
        found = dict(self.objects)
        for generation, chunks in self.site.archive.chunks.items():
            found |= {chunk_key(generation, number): (each.chunk, each.at) for number, each in chunks.items()}
        return found

    def _contents(self, prefix: str, version: str | None = None) -> Contents:
        """Return at least the objects below the prefix."""
        if self._tags or version == "deleted":
            return self._saved
        may_have_chunks = prefix.startswith(LOG) or LOG.startswith(prefix)
        return self._present() if may_have_chunks else self.objects

    def _entries(self, prefix: str, version: str = "present") -> list[Answer]:
        prefix = prefix.removeprefix(ROOT)
        contents = self._contents(prefix, version)
        return [self._entry(key, contents[key][1], version) for key in sorted(contents) if key.startswith(prefix)]

    def _entry(self, key: str, stored_at: datetime, version: str = "present") -> Answer:
        entry = {"Key": ROOT + key, "VersionId": version, "Size": 1, "LastModified": _to_the_second(stored_at)}
        if key in self.site.archived:
            assert self.site.archived[key].tier in ARCHIVE_CLASSES, "Intelligent-Tiering is not simulated"
            entry["StorageClass"] = self.site.archived[key].tier
        return entry

    def _find(self, asked: Answer) -> tuple[str | Chunk, datetime]:
        key = key_of(asked)
        found = self._contents(key, asked.get("VersionId")).get(key)
        if found is None:
            raise s3_error("NoSuchKey", 404)
        return found

    def head_object(self, asked: Answer) -> Answer:
        answer = self._entry(key_of(asked), self._find(asked)[1])
        archived = self.site.archived.get(key_of(asked))
        if archived is not None and archived.restoring:
            answer["Restore"] = 'ongoing-request="true"'
        return answer

    def get_object(self, asked: Answer) -> Answer:
        content, stored_at = self._find(asked)
        if key_of(asked) in self.site.archived:
            raise s3_error("InvalidObjectState", 403)
        body = content.encode() if isinstance(content, str) else chunk_format.encode(content)
        return {"Body": body, "ETag": _etag(body), "LastModified": _to_the_second(stored_at)}

    def put_object(self, asked: Answer) -> Answer:
        assert not self._tags, "a command writes to the copy"
        if self.site.honours_preconditions and not self._meets_preconditions(asked):
            raise s3_error("PreconditionFailed", 412)
        self.store(key_of(asked), asked["Body"].decode())
        return {"ETag": _etag(asked["Body"])}

    def _meets_preconditions(self, asked: Answer) -> bool:
        if "IfMatch" in asked:
            return asked["IfMatch"] == self.get_object(asked)["ETag"]
        return "IfNoneMatch" not in asked or key_of(asked) not in self._contents(key_of(asked))

    def delete_object(self, asked: Answer) -> Answer:
        assert not self._tags, "a command deletes in the copy"
        if key_of(asked) in self.objects:
            self.delete(key_of(asked))
        return {}

    def list_objects_v2(self, asked: Answer) -> Answer:
        prefix, after = asked["Prefix"].removeprefix(ROOT), asked.get("StartAfter", "").removeprefix(ROOT)
        contents, found, folders = self._contents(prefix), [], {}
        for key in sorted([each for each in contents if each.startswith(prefix)]):
            name, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and "Delimiter" in asked:
                folders[name] = {"Prefix": f"{ROOT}{prefix}{name}/"}
            elif key > after:
                found.append(self._entry(key, contents[key][1]))
        page = {"Contents": found, "CommonPrefixes": [*folders.values()]}
        return {"Prefix": asked["Prefix"], "IsTruncated": False, **page}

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
        if self.site.lifecycle_rules is None:
            raise s3_error("AccessDenied", 403)
        return {"Rules": self.site.lifecycle_rules}
