"""Writes keys and their differences as JSON, each as one line.

The text is what `json.dumps` would write. That is not used, because it searches base64 for characters to escape, which
takes twice as long as the encoding.
"""

from __future__ import annotations

import json
from binascii import b2a_base64
from json.encoder import encode_basestring_ascii

from agent.cli.keys.diff import Difference
from agent.etcd.key_value import KeyValue, lease_text


def pair_line(pair: KeyValue) -> str:
    return f"{{{_bytes_fields('key', pair.key)}, {_version_fields(pair)}}}\n"


def difference_line(each: Difference, dropped: tuple[int, int] | None) -> str:
    """`dropped` are the revisions since the first snapshot that the second has lost to compaction."""
    revision = each.deleted_at if each.after is None else each.after.mod_revision
    before, after = ("null" if pair is None else f"{{{_version_fields(pair)}}}" for pair in (each.before, each.after))
    return (
        f'{{"change": "{each.kind}", {_bytes_fields("key", each.key)}, "revision": {json.dumps(revision)},'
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
    """Return the two fields of `quoting.as_json`."""
    try:
        text = encode_basestring_ascii(data.decode())
    except UnicodeDecodeError:
        text = "null"
    return f'"{name}": {text}, "{name}_base64": "{b2a_base64(data, newline=False).decode()}"'
