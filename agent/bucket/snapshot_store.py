"""Uploads, downloads and deletes snapshots. An upload streams the data, verifies it and writes the manifest last.

A new snapshot takes two calls. `upload` stores its data, and `commit` writes the manifest that makes it count. The data
is etcd's database followed by a *trailer*, the database's sha256, and is compressed with zstd.

- A manifest never exists without its data: `commit` checks the data first, and `delete` removes the manifest first.
- etcd's trailer is checked before an upload is completed. The stored object is verified before `upload` returns.
- Data is written once, with `If-None-Match: *` on the put or the completion. botocore may resend a part, with the same
  bytes and number. If the response to the completion is lost, the stored object is checked.
- An upload needs no local file. `Transfers` bounds memory use, whatever the size of the database.
- Nothing outside this cluster's `snapshots/` is listed, aborted or deleted.

Verification uses S3's own checksum. S3 computes the CRC32 of each part, and with botocore 1.36 or later HeadObject
returns their composite (`x-amz-checksum-crc32: …-N`; moto 5.2 omits the `-N`). If a store returns no checksum, or one
over the full object, the object is read back once, decompressed and compared by sha256.

IAM: s3:PutObject, s3:GetObject, s3:AbortMultipartUpload and s3:DeleteObject on PREFIX/CLUSTER/snapshots/*;
s3:ListBucket and s3:ListBucketMultipartUploads on the bucket. A KMS key needs kms:GenerateDataKey and kms:Decrypt, the
latter for multipart uploads too. An import needs s3:GetObject on the source file.
"""

import re
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from threading import Lock
from typing import IO, Any, cast

from boto3.s3.transfer import TransferConfig, create_transfer_manager

from agent.aws.errors import AlreadyExists, ApiCall, NotFound, translating_errors
from agent.aws.objects import Objects
from agent.aws.read_ahead import Source, open_stream
from agent.bucket import snapshot_download as download
from agent.bucket import snapshot_listing, stale_uploads
from agent.bucket.other_formats import of_a_database
from agent.bucket.snapshot_damage import DamagedSnapshot, proven_damage
from agent.bucket.snapshot_inspection import inspect_file
from agent.bucket.snapshot_listing import SNAPSHOTS
from agent.bucket.snapshot_stream import CompressedSnapshot, OnBytes, Uploaded, check
from agent.etcd.files import bolt
from agent.etcd.files.snapshot_digest import SnapshotDigest
from agent.model.bucket.snapshot import BackupInspection, ListedSnapshot, Manifest, SnapshotName
from agent.model.faults import CallError, Refused, Unavailable, Unusable
from agent.model.known import UnknownReason
from agent.system import durable_files, heap, temporary_folder

MIB = 1 << 20
S3_URL = re.compile(r"s3://([^/]+)/(.+)")

FILE_THREADS = 2
"""The threads that compress a database file while another reads and hashes it.

A recovery or an operator waits for such an upload. A serving member's snapshot gets none, to leave the cores to etcd.
"""


@dataclass(frozen=True, slots=True)
class Transfers:
    """The sizes, the parallelism and the timeout of transfers.

    An upload buffers `uploads` + 2 parts, a download `downloads` + 1 ranges. S3 allows 10,000 parts: 50 GB at 5 MiB.
    """

    part_bytes: int = 5 * MIB  # of one part of an upload; this is S3's minimum
    uploads: int = 4  # parts that are sent at once
    range_bytes: int = 8 * MIB  # of one request of a download
    downloads: int = 4  # ranges that are fetched at once
    silence: timedelta = timedelta(seconds=30)  # a request fails if its connection is idle for so long

    def __post_init__(self) -> None:
        assert self.part_bytes >= 5 * MIB  # the transfer manager would silently raise a smaller size


class SnapshotStore:
    """One cluster's snapshots. Thread-safe, but sized for one upload and one download at a time.

    Methods raise `Unavailable` or `Refused` with a hint. Only `Unusable`, a kind of `Refused`, is proof of bad data.
    """

    def __init__(self, objects: Objects, transfers: Transfers | None = None) -> None:
        self._objects = objects
        self._transfers = transfers or Transfers()
        self._client_lock = Lock()
        self._bulk_client: Any = None
        # The damage in each snapshot that was checked, by its digest; None: it has none. A check takes 2 to 8 s for
        # each GiB, and the same bytes would give the same answer.
        self._damage: dict[str, str | None] = {}

    # ---- upload ------------------------------------------------------------------------------------------------------

    def upload(self, name: SnapshotName, blobs: Iterable[bytes], on_bytes: OnBytes = lambda _: None) -> Uploaded:
        """Stream etcd's snapshot (its pieces, the trailer last) into the bucket and verify the stored object.

        `blobs` is read in another thread, and its first error is raised here. Raise `Unavailable` if the stream or S3
        fails; no valid snapshot is left then. Raise `Refused` if etcd's digest does not match the data, and
        `AlreadyExists` if other data has this name. A failed multipart upload is aborted if S3 is reachable.
        """
        return self._upload(name, CompressedSnapshot(blobs, self._transfers.part_bytes, on_bytes))

    def upload_database(self, name: SnapshotName, database: Path, on_bytes: OnBytes) -> Uploaded:
        """Upload a database file that no etcd has open, as a snapshot: its pages, and then etcd's trailer."""

        def blobs() -> Iterator[bytes]:
            with database.open("rb", buffering=0) as file:
                yield from bolt.pages_of(file)
            # This runs only once `stream` has read all pages, so its digest covers exactly the database. Taking the
            # trailer from there saves a second pass of SHA-256.
            yield stream.plain.trailer()

        stream = CompressedSnapshot(blobs(), self._transfers.part_bytes, on_bytes, threads=FILE_THREADS)
        return self._upload(name, stream)

    def _upload(self, name: SnapshotName, stream: CompressedSnapshot) -> Uploaded:
        """Send the stream, and return only once the stored object is verified."""
        try:
            with (
                heap.trimming(),
                closing(stream),
                translating_errors(self._objects.request("PutObject", name.data_key)),
            ):
                self._send(name.data_key, stream)
        except CallError:
            # The upload may have succeeded, with its reply lost. That is possible only if the whole stream was read.
            # `stream.passed` then has the sizes and the digest of what was sent. Until then it is None.
            sent = stream.passed
            if sent is None or not self._is_stored(name.data_key, sent, stream.stored.checksum):
                raise  # the object is missing or has other content
        else:
            sent = stream.passed
            assert sent is not None  # the transfer manager completes an upload only at the stream's end
            self._verify(name.data_key, sent, stream.stored.checksum)
        return sent

    def _send(self, key: str, stream: CompressedSnapshot) -> None:
        """Let boto3's transfer manager read the stream and upload it, in parts if it is large. Wait for the result."""
        extra_args = {"ChecksumAlgorithm": "CRC32", "ContentType": "application/zstd", **self._objects.encryption}
        client = self._client(self._objects.request("PutObject", key))
        with create_transfer_manager(client, _transfer_config(self._transfers)) as manager:
            sending = manager.upload(
                cast(IO[bytes], stream), self._objects.bucket, self._objects.root + key, extra_args
            )
            # A transfer that is done before the stream's end has failed. The stream then stops reading its source.
            stream.cancelled = sending.done
            sending.result()

    def _is_stored(self, key: str, sent: Uploaded, checksum: str) -> bool:
        """Return whether an upload that reported an error succeeded anyway, as after a lost response."""
        try:
            self._verify(key, sent, checksum)
        except CallError:
            return False
        return True

    def _verify(self, key: str, sent: Uploaded, checksum: str) -> None:
        """Raise unless S3 holds exactly what was sent. `checksum` is the CRC32 that S3 should have computed for it."""
        objects = self._objects
        request = objects.request("HeadObject", key)
        answer = objects.aws.call(request, ChecksumMode="ENABLED", **objects.address(key))
        if answer.get("ContentLength") != sent.stored_bytes:
            message = f"{key}: S3 holds {answer.get('ContentLength')} bytes of {sent.stored_bytes}"
            raise Unavailable(UnknownReason.MALFORMED, message)

        stored_checksum = _comparable_checksum(answer)
        if stored_checksum is None:
            # The store gives no checksum to compare, so read the object back. `_contents` raises if it differs.
            for _ in self._contents(key, sent):
                pass
        elif stored_checksum != checksum:
            raise Unavailable(
                UnknownReason.MALFORMED, f"{key}: the bytes in S3 differ from those sent (CRC32 {stored_checksum})"
            )

    def commit(self, manifest: Manifest) -> None:
        """Write the manifest, which makes the snapshot usable. Refuse if data is missing or another manifest exists."""
        assert manifest.cluster == self._objects.cluster
        name = manifest.name

        # `upload` has verified the content. So it is enough to see that the data is still there, with the right size.
        stored, _ = self._source(name.data_key).size_and_etag()
        if stored != manifest.stored_bytes:
            raise Refused(f"{name.data_key} has {stored} bytes, not {manifest.stored_bytes}", UnknownReason.MALFORMED)

        # An equal manifest is no conflict: it is this very one, whose reply was lost.
        existing = self._objects.put_once(name.manifest_key, manifest.to_json(), Manifest.from_json)
        if existing is not None and existing != manifest:
            why = f"{name.manifest_key}: {existing.instance} wrote another manifest there"
            raise AlreadyExists(why, UnknownReason.MALFORMED)

    def listed(self) -> tuple[ListedSnapshot, ...]:
        """Return every snapshot, complete or not."""
        return snapshot_listing.snapshots(self._objects)

    def readable_manifests(self, names: Sequence[SnapshotName]) -> list[Manifest]:
        return snapshot_listing.readable_manifests(self._objects, names)

    def mark_undone(self, name: SnapshotName, by: SnapshotName) -> None:
        """Exclude a snapshot of an abandoned history from recoveries. `by` is a snapshot of the current history."""
        snapshot_listing.mark_undone(self._objects, name, by)

    def adopt(self, url: str, name: SnapshotName, on_bytes: OnBytes = lambda _: None) -> Uploaded:
        """Import a file as a snapshot: the output of `etcdctl snapshot save` at `s3://BUCKET/KEY`.

        The file may be uncompressed, zstd or gzip. As with `upload`, the caller must then `commit` a manifest.
        This method has nothing to do with the command `adopt`.

        Raise `Refused` if the file does not exist, or if etcd's trailing digest is missing or wrong.
        """
        no_trailer_error = download.no_trailer(url)
        with self.open_url(url) as pieces:
            return self._upload(
                name,
                CompressedSnapshot(of_a_database(url, pieces), self._transfers.part_bytes, on_bytes, no_trailer_error),
            )

    @contextmanager
    def open_url(self, url: str) -> Iterator[Iterator[bytes]]:
        """Open any S3 object by URL, as decompressed pieces."""
        match = S3_URL.fullmatch(url)
        if match is None:
            raise Refused(f"{url}: expected s3://BUCKET/KEY", UnknownReason.OURS)
        arn = f"arn:aws:s3:::{match[1]}/{match[2]}"
        # `is_foreign`: the object need not be in the cluster's bucket.
        request = ApiCall("s3", "GetObject", url, arn, is_foreign=True, by_a_person=self._objects.aws.by_a_person)
        source = Source(self._client(request), request, match[1], match[2])
        size, etag = source.size_and_etag()
        with open_stream(source, size, etag, self._transfers.range_bytes, self._transfers.downloads) as stream:
            yield download.unpacked_by_magic(stream, url)

    # ---- download ----------------------------------------------------------------------------------------------------

    def fetch(
        self, manifest: Manifest, into: Path, on_bytes: OnBytes = lambda _: None, *, is_checked: bool = False
    ) -> None:
        """Download the snapshot to `into`, in the format of `etcdctl snapshot save`: verified, or not at all.

        Raise `Unusable` if the data is missing, does not match the manifest, or is damaged. Any other `Refused` is a
        fault of this machine or its rights. With `is_checked`, the caller knows that the data with this digest is
        undamaged.

        The folder must exist. A `.partial` file beside `into` is patched (`download.atomic_file`).
        """

        def check_pages(file: Path) -> None:
            if not is_checked and manifest.sha256 not in self._damage:
                self._damage[manifest.sha256] = proven_damage(file, manifest)
            self._refuse_known_damage(manifest)

        self._refuse_known_damage(manifest)
        with download.atomic_file(into, check_pages) as write:
            self.stream_to(manifest, write, on_bytes)

    def _refuse_known_damage(self, manifest: Manifest) -> None:
        if (damage := self._damage.get(manifest.sha256)) is not None:
            raise DamagedSnapshot(manifest.name, damage)

    def fetch_into(self, manifest: Manifest, file: IO[bytes], on_bytes: OnBytes = lambda _: None) -> None:
        """Download the snapshot to an open file, which is unusable if this raises. A failed write raises OSError.

        Only the digest is checked, so that the keys of a damaged snapshot can still be read.
        """
        self.stream_to(manifest, partial(durable_files.write_fully, file), on_bytes)

    def stream_to(self, manifest: Manifest, write: download.Write, on_bytes: OnBytes) -> None:
        """Pass the snapshot's pieces to `write`, on another thread. They are verified only once this returns."""
        with heap.trimming(), closing(self._contents_of(manifest, on_bytes)) as pieces:
            download.write_all(write, pieces)

    def verify(self, manifest: Manifest, on_bytes: OnBytes = lambda _: None) -> None:
        """Check the snapshot as `fetch` does, in a temporary file. Raise NoRoom if only its digest could be checked."""
        try:
            with temporary_folder.for_file(manifest.size_bytes) as file:
                self.fetch(manifest, file, on_bytes)
        except temporary_folder.NoRoom as no_room:
            self.check_digest(manifest, on_bytes)
            why = f"{manifest.name} has the right digest, but its pages were not checked: {no_room}"
            raise temporary_folder.NoRoom(why, UnknownReason.OURS) from no_room

    def check_digest(self, manifest: Manifest, on_bytes: OnBytes = lambda _: None) -> None:
        """Read the whole snapshot without writing a file. Raise `Unusable` unless it matches its manifest."""
        with closing(self._contents_of(manifest, on_bytes)) as pieces:
            for _ in pieces:
                pass

    def fetch_url(self, url: str, into: Path, on_bytes: OnBytes = lambda _: None) -> None:
        """Download a file that `adopt` would import: decompressed and verified, or not at all. May raise Damage."""
        digest = SnapshotDigest()
        with self.open_url(url) as pieces, download.atomic_file(into, bolt.check_pages) as write:
            download.write_all(write, download.counted(of_a_database(url, pieces), digest, on_bytes))
            check(digest, download.no_trailer(url))

    def inspect(self, backup: Manifest | str, on_bytes: OnBytes = lambda _: None) -> BackupInspection:
        """Return what a backup contains. `backup` is a stored snapshot's manifest, or the URL of an operator's file.

        The result names the KMS key that the instance role needs for a restore. A file's key does not matter, and is
        left out: the instances never read the file, but only the snapshot that `adopt` imports from it.
        """

        def while_there_is_room(done_bytes: int) -> None:
            # A file's size is not known in advance, and etcd may be using the same disk.
            temporary_folder.require_room(0)
            on_bytes(done_bytes)

        if isinstance(backup, str):
            return inspect_file(
                backup, BackupInspection(), partial(self.fetch_url, backup, on_bytes=while_there_is_room)
            )

        # What the manifest tells is reported even if the download cannot be inspected on this machine.
        known = BackupInspection(backup.size_bytes, backup.name.revision)
        inspection = inspect_file(str(backup.name), known, lambda file: self.fetch(backup, file, on_bytes))

        objects = self._objects
        key = backup.name.data_key
        answer = objects.aws.call(objects.request("HeadObject", key), **objects.address(key))
        return replace(inspection, kms_key=answer.get("SSEKMSKeyId", ""))

    def _contents_of(self, manifest: Manifest, on_bytes: OnBytes) -> Generator[bytes]:
        """Return the decompressed pieces of this manifest's snapshot, which are verified while they are read."""
        if manifest.cluster != self._objects.cluster:
            raise Unusable(f"{manifest.name} belongs to cluster {manifest.cluster!r}")
        wanted = Uploaded(manifest.size_bytes, manifest.sha256, manifest.stored_bytes)
        return self._contents(manifest.name.data_key, wanted, on_bytes)

    def _contents(self, key: str, wanted: Uploaded, on_bytes: OnBytes = lambda _: None) -> Generator[bytes]:
        """Yield the decompressed snapshot. Raise `Refused` unless it matches `wanted`."""
        what = f"s3://{self._objects.bucket}/{self._objects.root}{key}"
        try:
            source = self._source(key)
            size, etag = source.size_and_etag()
        except NotFound as error:
            raise download.InvalidSnapshot(what, "its data is missing") from error
        if size != wanted.stored_bytes:
            raise download.InvalidSnapshot(what, f"it has {size} bytes; its manifest says {wanted.stored_bytes}")

        with open_stream(source, size, etag, self._transfers.range_bytes, self._transfers.downloads) as stream:
            yield from download.verified(download.unpacked(stream, what), wanted, what, on_bytes)

    # ---- deletion ----------------------------------------------------------------------------------------------------

    def delete(self, names: Iterable[SnapshotName]) -> None:
        """Delete each snapshot's manifest, then its data, then its markers. Idempotent."""
        snapshot_listing.expire(self._objects, names)

    def abort_stale_uploads(self, older_than: timedelta) -> int:
        """Abort the multipart uploads that began more than `older_than` ago, by S3's clock. Return their number.

        The parts that a killed agent leaves are billed, but appear in no listing of objects.
        """
        return stale_uploads.abort(self._objects, SNAPSHOTS, older_than)

    # ---- the client --------------------------------------------------------------------------------------------------

    def _source(self, key: str) -> Source:
        """Return the means to download one of this cluster's objects. In a view of the past, it names a version."""
        objects = self._objects
        request = objects.request("GetObject", key)
        version = objects.address(key).get("VersionId")
        confirming_absence = partial(objects.confirming_absence, key)
        return Source(self._client(request), request, objects.bucket, objects.root + key, version, confirming_absence)

    def _client(self, request: ApiCall) -> Any:
        """Return the S3 client for large transfers, created on first use because most agents transfer no snapshot.

        `request` serves only to name the call in an error message, if the client cannot be created.
        """
        with translating_errors(request), self._client_lock:
            if self._bulk_client is None:
                threads = self._transfers.uploads + self._transfers.downloads  # a restore test may overlap an upload
                self._bulk_client = self._objects.aws.bulk_s3(threads, self._transfers.silence)
                # Every upload of this client writes once, so that no snapshot's data is ever overwritten.
                for operation in ("PutObject", "CompleteMultipartUpload"):
                    self._bulk_client.meta.events.register(f"provide-client-params.s3.{operation}", _if_none_match)
            return self._bulk_client


def _if_none_match(params: Mapping[str, Any], **_: object) -> Mapping[str, Any]:
    """Add `If-None-Match: *` through a botocore event, because the transfer manager supports no preconditions."""
    return {**params, "IfNoneMatch": "*"}


def _transfer_config(transfers: Transfers) -> Any:
    config = TransferConfig(
        multipart_threshold=transfers.part_bytes,
        multipart_chunksize=transfers.part_bytes,
        max_concurrency=transfers.uploads,
        preferred_transfer_client="classic",  # the CRT client would bypass the request counter
    )
    config.max_in_memory_upload_chunks = transfers.uploads + 1  # queued or in flight; the default is 10
    return config


def _comparable_checksum(answer: Mapping[str, Any]) -> str | None:
    """Return the CRC32 in an answer to HeadObject, or None if it cannot be compared with the one computed here.

    For a multipart upload, `MultipartChecksum` computes only the composite of the parts' CRC32s. So a CRC32 over the
    full object is of no use then.
    """
    checksum = answer.get("ChecksumCRC32")
    in_parts = "-" in str(answer.get("ETag", ""))  # a multipart ETag ends in `-N`, the number of parts
    if checksum is None or (in_parts and answer.get("ChecksumType") == "FULL_OBJECT"):
        return None
    return str(checksum).partition("-")[0]
