"""`tools.bench.sink` with the backups of a `History`, as the agents' retention leaves them in a versioned bucket.

A chunk is made when it is read, so millions cost nothing. Each request waits as long as S3 might.
"""

import heapq
import json
import sys
import tempfile
import time
import zlib
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import astuple, replace
from email.utils import format_datetime
from functools import lru_cache
from itertools import takewhile
from typing import override

from agent import __version__
from agent.bucket.chunk_store import LAST_NUMBER, chunk_folder, chunk_key
from agent.bucket.client import record_key
from agent.model.bucket.generation import FIRST_GENERATION, Cause, Formed, GenerationRecord, Report, ReportedData
from agent.model.bucket.publication import Publication
from agent.model.bucket.retention import kept_bases, kept_for
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId, MemberId, Nonce, PeerUrl
from agent.model.policy import Policy
from agent.settings import loading, published
from lab.spec import LabSpec
from tools.bench import sink
from tools.bench.generated_history import CLUSTER_ID, DAY, HOUR, INSTANCE, SNAPSHOT_EVERY, TERM, History, Snapshots

LATENCY_S = 0.01
OLD_VERSIONS_S = 3 * DAY
LAB = LabSpec()
ROOT = f"{LAB.prefix}/{LAB.cluster}/"
MEMBER = MemberEntry(MemberId(1), INSTANCE, (PeerUrl("http://127.0.0.1:1"),))

REPLACEMENT = InstanceId("i-0fedcba9876543210")
REPORT = Report(REPLACEMENT, PeerUrl("http://127.0.0.1:2"), "boot", ReportedData.NONE)
"""The only member is gone. Its replacement keeps this report fresh, so `recover` knows that no cluster serves."""
REPORT_PATH = f"{LAB.bucket}/{ROOT}assembly/000001/{REPLACEMENT}.json"


def running(history: History, fillers: int) -> AbstractContextManager[tuple[str, int]]:
    """Provide the URL and the process ID of such a bucket. `fillers` is the number of keys that make it large."""
    return sink.process_of(__name__, json.dumps(astuple(history)), str(fillers))


def kept_snapshots(history: History) -> tuple[list[int], int]:
    """Return the seconds of the snapshots that the retention keeps, and that of the oldest chunk."""
    policy = replace(Policy(LAB.cluster), keep_hourly=history.hours)
    # Of the older ones, no other than the last of an hour can be left.
    seconds = {
        history.snapshot_name(second): second
        for second in range(SNAPSHOT_EVERY, history.end, SNAPSHOT_EVERY)
        if second > history.end - DAY or (second + SNAPSHOT_EVERY) % HOUR == 0
    }
    listed = [ListedSnapshot(name, history.end - second, 1, committed=True) for name, second in seconds.items()]
    kept = sorted(seconds[name] for name in kept_for(listed, _record(history), policy))
    return kept, seconds[kept_bases(listed, policy)[0]]


def _record(history: History) -> GenerationRecord:
    return GenerationRecord(
        generation=FIRST_GENERATION,
        cluster=LAB.cluster,
        token="bench",
        created_by=INSTANCE,
        created_at=history.time(0),
        agent=__version__,
        nonce=Nonce("0" * 32),
        founders={INSTANCE: MEMBER.peer_urls[0]},
        cause=Cause("first", {}),
    )


def _publication(history: History) -> Publication:
    flags = {
        "cluster.name": LAB.cluster,
        "storage.bucket": LAB.bucket,
        "discovery.tags": f'{{etcd-cluster = "{LAB.cluster}"}}',
        "snapshots.keep_hourly": str(history.hours),
    }
    values = published.values_of(loading.load(None, {}, flags))
    return Publication(values, "", INSTANCE, __version__, history.time(0))


@lru_cache(4)  # all snapshots share their large frame
def _piece(data: bytes) -> sink.Piece:
    return sink.Piece(len(data), zlib.crc32(data), data)


def _stored(history: History, second: int, *parts: bytes) -> sink.Stored:
    at = history.time(second)
    return sink.Stored([*map(_piece, parts)], len(parts) > 1, format_datetime(at, usegmt=True), f"{at:%FT%X}.000Z")


def _objects(history: History, fillers: int, seconds: list[int]) -> Iterator[tuple[str, sink.Stored]]:
    """Yield all objects but the chunks, by their keys below `ROOT`."""
    formed = Formed(CLUSTER_ID, {MEMBER.id: INSTANCE})
    yield record_key(FIRST_GENERATION), _stored(history, 0, _record(history).to_json().encode())
    yield "generations/000001/formed.json", _stored(history, 0, formed.to_json().encode())
    yield "generations/settings/000001.json", _stored(history, 0, _publication(history).to_json().encode())
    with tempfile.TemporaryFile() as file:
        snapshots = Snapshots(history, fillers, file)
        for second in seconds:
            snapshot, name = snapshots.at(second), history.snapshot_name(second)
            data = _stored(history, second, *snapshot.frames)
            manifest = Manifest(
                name=name,
                cluster=LAB.cluster,
                origin=Origin.SCHEDULE,
                instance=INSTANCE,
                agent=__version__,
                etcd_version=history.etcd_version,
                size_bytes=snapshot.size_bytes,
                sha256=snapshot.sha256,
                stored_bytes=data.size,
                cluster_id=CLUSTER_ID,
                member_id=MEMBER.id,
                raft_term=TERM,
                raft_index=history.index(second),
                members=(MEMBER,),
                compact_revision=name.revision,
            )
            yield name.data_key, data
            yield name.manifest_key, _stored(history, second, manifest.to_json().encode())


class Handler(sink.Handler):
    """Adds the chunks to what the sink has stored, and the listing of versions, which `--as-of` reads."""

    history: History
    oldest_chunk: int

    def parse_request(self) -> bool:
        time.sleep(LATENCY_S)
        self.store.objects[REPORT_PATH] = sink.Stored([_piece(REPORT.to_json().encode())], multipart=False)
        return super().parse_request()

    @override
    def do_GET(self) -> None:
        if "versioning" in self.query:
            return self._xml("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        if "lifecycle" in self.query:
            return self._error(404, "NoSuchLifecycleConfiguration")
        if "versions" in self.query:
            return self._list_versions()
        return super().do_GET()

    def _find(self) -> sink.Stored | None:
        name = self.key.removeprefix(f"{LAB.bucket}/{ROOT}{chunk_folder(FIRST_GENERATION)}")
        if name == self.key:
            return super()._find()
        second = LAST_NUMBER - int(name.removesuffix(".zst"))
        exists = self.oldest_chunk <= second <= self.history.end
        return _stored(self.history, second, self.history.chunk(second)) if exists else None

    def _objects(self, prefix: str, after: str) -> Iterator[tuple[str, sink.Stored]]:
        # Making each listed chunk would take longer than the commands do. So the listing has the newest one's size.
        like = self.history.chunk(self.history.end)
        chunks = self._chunks(prefix, after, range(self.history.end, self.oldest_chunk - 1, -1))
        listed = ((key, _stored(self.history, second, like)) for key, second in chunks)
        return heapq.merge(listed, super()._objects(prefix, after), key=lambda each: each[0])

    def _chunks(self, prefix: str, after: str, seconds: range) -> Iterator[tuple[str, int]]:
        """Yield the keys that a listing has of these chunks, which are newest first, each with its second."""

        def key_of(second: int) -> str:
            return ROOT + chunk_key(FIRST_GENERATION, second)

        skipped = bisect_left(seconds, max(prefix, f"{after}\0"), key=key_of)
        keys = ((key_of(second), second) for second in seconds[skipped:])
        return takewhile(lambda each: each[0].startswith(prefix), keys)

    def _list_versions(self) -> None:
        """Each object has one version. An expired chunk has a delete marker too, until both expire."""
        prefix, after = self.query.get("prefix", ""), self.query.get("key-marker", "")
        history, most = self.history, int(self.query.get("max-keys", 1000))

        def entry(kind: str, key: str, stored: sink.Stored, *, is_latest: bool = True) -> str:
            version = f"<VersionId>{kind}</VersionId><IsLatest>{str(is_latest).lower()}</IsLatest>"
            return f"<{kind}>{stored.as_listed(key)}{version}</{kind}>"

        def expired(key: str, second: int) -> list[str]:
            deleted = _stored(history, second + history.end - self.oldest_chunk, b"")
            old = entry("Version", key, _stored(history, second, b""), is_latest=False)
            return [entry("DeleteMarker", key, deleted), old]

        gone = range(self.oldest_chunk - 1, self.oldest_chunk - OLD_VERSIONS_S, -1)
        keys = heapq.merge(
            ((key, [entry("Version", key, stored)]) for key, stored in self._objects(prefix, after)),
            ((key, expired(key, second)) for key, second in self._chunks(prefix, after, gone)),
        )
        page, rest = list[str](), "<IsTruncated>false</IsTruncated>"
        for key, entries in keys:
            if len(page) >= most:
                rest = f"<IsTruncated>true</IsTruncated><NextKeyMarker>{after}</NextKeyMarker>"
                break
            page += entries
            after = key
        self._xml(f"<ListVersionsResult><Prefix>{prefix}</Prefix>{rest}{''.join(page)}</ListVersionsResult>")


def main() -> None:
    history = History(*json.loads(sys.argv[1]))
    seconds, Handler.oldest_chunk = kept_snapshots(history)
    objects = {f"{LAB.bucket}/{ROOT}{key}": each for key, each in _objects(history, int(sys.argv[2]), seconds)}
    Handler.history, Handler.store = history, sink.Store(discard=False, objects=objects)
    sink.serve(Handler)


if __name__ == "__main__":
    main()
