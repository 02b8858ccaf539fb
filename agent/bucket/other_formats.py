"""Refuses an operator's file that is no database of etcd, by its first pages, so that it is never unpacked whole.

For the backups of other tools, the refusal says how to get at the snapshot in them.
"""

import re
import shlex
from collections.abc import Iterable, Iterator

from agent.etcd.files.btree import HEAD_BYTES, newest_meta
from agent.model.commands import command_line
from agent.model.faults import Refused
from agent.model.known import UnknownReason

NAME_ANOTHER = "name a data directory, a `db` file, or a file from `etcdctl snapshot save`"

# The ends of the advice below. `_RESULT` also closes the backtick that its advice has opened.
_INSIDE = "and name the snapshot or the data directory in it"
_RESULT = "> snapshot.db`, and name that file"
FORMATS = (
    (rb"PK\x03\x04", "a zip archive, as k3s and RKE save them", f"unpack it with `unzip FILE`, {_INSIDE}"),
    (rb".{257}ustar", "a tar archive", f"unpack it with `tar -xf FILE`, {_INSIDE}"),
    (rb"7z\xbc\xaf", "a 7z archive", f"unpack it with `7z x FILE`, {_INSIDE}"),
    (rb"\xfd7zXZ", "compressed with xz", f"run `xz -dc < FILE {_RESULT}"),
    (rb"BZh", "compressed with bzip2", f"run `bzip2 -dc < FILE {_RESULT}"),
    (rb"\x04\x22\x4d\x18", "compressed with lz4", f"run `lz4 -dc < FILE {_RESULT}"),
    (rb"\x78[\x01\x5e\x9c\xda]", "compressed with zlib", f"run `pigz -dc < FILE {_RESULT}"),
    (rb"\x1f\x8b|\x28\xb5\x2f\xfd", "compressed twice", f"run `zstd -dc < FILE {_RESULT}"),  # zstd reads gzip too
    (rb"age-encryption|-----BEGIN AGE", "encrypted with age", f"run `age -d -i KEY < FILE {_RESULT}"),
    (rb"-----BEGIN PGP M|\x8c\x0d\x04|(\x84|\x85.).\x03", "encrypted with GnuPG", f"run `gpg -d < FILE {_RESULT}"),
    (rb"Salted__", "encrypted with OpenSSL", "decrypt it with `openssl enc -d`, and name the result"),
    (rb"SQLite format 3", "an SQLite database, as k3s has without etcd", "migrate k3s to etcd, and save a snapshot"),
    (
        rb'\s*(\[\s*)?\{\s*"',
        "JSON, such as an export of keys, a delta snapshot or a backup's metadata",
        "name the full snapshot. Only a client can write exported keys, into a running cluster",
    ),
)
"""Each row has a pattern for a file's first bytes, the name of that format, and advice in which FILE is the path.

The caller has already unpacked one layer of gzip or zstd, so their patterns match only a file that was compressed
twice. No pattern matches a database of etcd, which begins with zeros.
"""


def of_a_database(source: str, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the bytes of the file at this path or URL. Raise Refused unless they begin as etcd's database does."""
    rest = iter(pieces)
    head = b""
    for piece in rest:
        head += piece
        if len(head) >= HEAD_BYTES:
            break

    if newest_meta(head) is None:
        _refuse_known_format(source, head)
        why = "it is no snapshot of etcd, or its first pages are damaged" if head else "it is empty"
        raise Refused(f"{source} cannot be used ({why}): {NAME_ANOTHER}", UnknownReason.MALFORMED)
    yield head
    yield from rest


def _refuse_known_format(source: str, beginning: bytes) -> None:
    """Raise Refused if the file at this path or URL begins as one of the `FORMATS`."""
    for pattern, what, todo in FORMATS:
        if re.match(pattern, beginning, re.DOTALL):
            file = shlex.quote(source)
            fetch = ""
            if source.startswith("s3://") and "FILE" in todo:  # the advised tools cannot read from S3
                file, fetch = "backup", f"download it with `{command_line('aws', 's3', 'cp', source, 'backup')}`, "
            raise Refused(f"{source} is {what}: {fetch}{todo.replace('FILE', file)}", UnknownReason.MALFORMED)
