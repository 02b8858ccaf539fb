"""Writes keys and their differences as JSON, each as one line.

The text is what `json.dumps` would write, but it is put together by hand for speed. `json.dumps` searches base64 for
characters to escape, which takes twice as long as the encoding.
"""

import json
from binascii import b2a_base64
from json.encoder import encode_basestring_ascii

from agent.cli.keys.diff import Difference
from agent.etcd.key_value import KeyValue, lease_text


def pair_line(pair: KeyValue) -> str:
    """Return the line of `snapshot export` for one key, with its newline."""
    return f"{{{_bytes_fields('key', pair.key)}, {_version_fields(pair)}}}\n"


def difference_line(difference: Difference, dropped: tuple[int, int] | None) -> str:
    """Return the line of `snapshot diff --json` for one key, with its newline.

    `dropped` is the range of revisions since the first snapshot that the second has lost to compaction. It is shown
    for a deletion whose revision is unknown.
    """
    revision = difference.deleted_at if difference.after is None else difference.after.mod_revision
    before, after = (
        "null" if pair is None else f"{{{_version_fields(pair)}}}" for pair in (difference.before, difference.after)
    )
    return (
        f'{{"change": "{difference.kind}", {_bytes_fields("key", difference.key)}, "revision": {json.dumps(revision)},'
        f' "deleted_within": {json.dumps(dropped if revision is None else None)},'
        f' "before": {before}, "after": {after}}}\n'
    )


def _version_fields(pair: KeyValue) -> str:
    lease = f'"{lease_text(pair.lease)}"' if pair.lease else "null"  # as a number, most parsers would round it
    return (
        f'{_bytes_fields("value", pair.value)}, "create_revision": {pair.create_revision},'
        f' "mod_revision": {pair.mod_revision}, "version": {pair.version}, "lease": {lease}'
    )


def _bytes_fields(name: str, data: bytes) -> str:
    """Return the fields `NAME` and `NAME_base64`, as `quoting.as_json` has them. `NAME` is null unless it is UTF-8."""
    try:
        text = encode_basestring_ascii(data.decode())
    except UnicodeDecodeError:
        text = "null"
    return f'"{name}": {text}, "{name}_base64": "{b2a_base64(data, newline=False).decode()}"'
