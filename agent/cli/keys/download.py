"""Downloads and indexes the snapshot that an operator names, for the commands that read keys.

The snapshot goes into a temporary file, and is verified against its manifest. A `KeyIndex` then sorts its keys, and
reads their values from that file. So an index can be used only inside the `with` block that provides it.

`wanted` is always a test of a key. Only the keys that pass it are indexed, which saves time and disk space.
"""

import argparse
import base64
import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from typing import IO, NamedTuple

from agent.cli.keys.index import KeyIndex
from agent.cli.shared import console, scratch
from agent.cli.shared.progress import progress
from agent.cli.shared.snapshot_names import resolve_name
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.faults import Refused
lazy from agent.wiring.clients import Wiring


class NamedSnapshot(NamedTuple):
    """A snapshot as the operator names it: NAME or NAME@REVISION. The name may be `latest`, and is not checked yet."""

    name: str
    revision: int | None = None  # an earlier state within the snapshot's history; None: the snapshot's last revision
    lacks: tuple[str, ...] = ()  # if it stands in for a time: why it may lack writes from before that time

    def __str__(self) -> str:
        return self.name if self.revision is None else f"{self.name}@{self.revision}"


def add_base64_argument(parser: argparse.ArgumentParser) -> None:
    """Add `--base64`, for a key that a command line cannot carry, such as one with a zero byte."""
    parser.add_argument("--base64", action="store_true", help="the key or prefix is in base64, as for a zero byte")


def key_bytes(text: str, args: argparse.Namespace) -> bytes:
    """Return a key or prefix as the shell passed it, or decoded if `--base64` is set."""
    try:
        return base64.b64decode(text, validate=True) if args.base64 else os.fsencode(text)
    except ValueError as error:
        raise Refused(f"{text!r} is not valid base64: correct it, or leave out --base64") from error


class Snapshots:
    """The bucket's snapshots, listed once. It needs nothing but read access to the bucket."""

    def __init__(self, clients: Wiring) -> None:
        self.bucket = clients.bucket
        self._store = clients.store
        self.head = self.bucket.head()
        self.listed = self.bucket.snapshots()

    def resolve(self, source: NamedSnapshot) -> SnapshotName:
        """Return the snapshot that the name stands for. Raise Refused if there is none."""
        return resolve_name(source.name, self.head, self.listed)

    @contextmanager
    def open(self, source: NamedSnapshot, wanted: Callable[[bytes], bool]) -> Iterator[KeyIndex]:
        """Provide an index of the wanted keys in this snapshot. Its downloaded file is removed on exit."""
        with (
            self.download(self.resolve(source)) as (manifest, file),
            indexed(manifest, file, source.revision, wanted) as index,
        ):
            yield index

    @contextmanager
    def download(self, name: SnapshotName) -> Iterator[tuple[Manifest, IO[bytes]]]:
        """Provide the snapshot's manifest, and its verified data in a file that is removed on exit.

        A snapshot that is marked as bad gets only a warning. Its data must match its manifest like any other's.
        """
        manifest = self.bucket.manifest(name)
        if manifest is None:
            raise Refused(f"{name} is unfinished, so it cannot be verified: use another one from `snapshot list`")
        if any(snapshot.name == name and snapshot.bad for snapshot in self.listed):
            console.note(f"warning: {name} is marked as bad: {self.bucket.why_bad(name)}")

        with scratch.temporary_file(manifest.size_bytes) as file:
            self._download_and_verify(manifest, file)
            yield manifest, file

    def _download_and_verify(self, manifest: Manifest, file: IO[bytes]) -> None:
        """Fill the file. `fetch_into` does the verifying, and `scratch.refusing` turns a failed write into Refused."""
        with scratch.refusing(), progress("downloading", manifest.size_bytes) as on_bytes:
            self._store.fetch_into(manifest, file, on_bytes)


@contextmanager
def indexed(
    manifest: Manifest,
    file: IO[bytes],
    revision: int | None,
    wanted: Callable[[bytes], bool],
    replayed_until: datetime | None = None,
) -> Iterator[KeyIndex]:
    """Provide an index of the wanted keys in a database, at this revision or else its newest.

    Normally `file` is the snapshot that `manifest` describes. If the caller has replayed the log archive on that
    snapshot, `file` is the result, and `replayed_until` is the time that the replay reached.
    """
    with closing(KeyIndex(manifest, file.fileno(), revision, replayed_until)) as index:
        with progress("reading keys", index.database.size_bytes) as on_bytes:
            index.build(wanted, on_bytes)
        yield index


def starting_with(*prefixes: bytes) -> Callable[[bytes], bool]:
    """Return a `wanted` test for the keys with one of these prefixes."""
    return lambda key: key.startswith(prefixes)
