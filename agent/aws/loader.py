"""Loads botocore's descriptions of services and endpoints, in a quarter of the memory that its own loader takes.

botocore builds each client from JSON files that describe the service's API, and keeps them in memory. `Aws` replaces
its loader by `LeanLoader`, which saves memory in four ways:
- EC2's description takes 18 MB. The one in `service_descriptions` has only the operations and fields that the agent
  uses, and is found first.
- The other services keep everything but their documentation.
- `endpoints.json` covers 300 services and takes 7 MB. A service's part is parsed when a client asks for it.
- Each file is parsed once for all sessions of a process.
"""

import gzip
import json
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
from botocore.loaders import JSONFileLoader, Loader

DESCRIPTIONS = Path(__file__).with_name("service_descriptions")

API_VERSIONS = {"ec2": "2016-11-15"}
"""The API versions in `DESCRIPTIONS`, pinned so that a newer description in botocore does not take precedence."""

DOCUMENTATION = re.compile(rb'"documentation" ?: ?"[^"\\]*(?:\\.[^"\\]*)*"')
"""A JSON field `documentation` with its whole text, which may have escaped quotes."""


class LeanLoader(Loader):
    """botocore's loader, reading files through `_parsed`.

    It searches `DESCRIPTIONS` first, then `extra_paths` (the folders of `AWS_DATA_PATH`), then botocore's own folders.
    """

    def __init__(self, extra_paths: Iterable[str] = ()) -> None:
        super().__init__([str(DESCRIPTIONS), *map(os.path.expanduser, extra_paths)], _Files())

    def list_available_services(self, type_name: str) -> list[str]:  # noqa: ARG002
        """Return the services without botocore's scan of all their 400 folders.

        botocore scans them to list only the services that have a file of the kind `type_name`. The services that the
        agent uses have every kind, so the names of the folders are enough.
        """
        return os.listdir(self.BUILTIN_DATA_PATH)  # noqa: PTH208 - returns names


class _Files(JSONFileLoader):
    """The part of the loader that reads one file."""

    def load_file(self, file_path: str) -> Any:
        """Return the content of the file, whose path botocore gives without a suffix."""
        return _parsed(file_path)


@cache
def _parsed(stem: str) -> Any:
    """Return the content of `STEM.json` or `STEM.json.gz`, or None if neither exists.

    The result is cached, so all sessions share the same object.
    """
    plain = f"{stem}.json"
    compressed = f"{stem}.json.gz"
    if os.path.isfile(plain):  # noqa: PTH113 - `Path.is_file` raises in a home folder that may not be read
        text = Path(plain).read_bytes()
    elif os.path.isfile(compressed):  # noqa: PTH113
        text = gzip.decompress(Path(compressed).read_bytes())
    else:
        return None

    if Path(stem).name == "endpoints":
        return _endpoints(text)
    # Blank the documentation before parsing, so that its texts never become Python objects.
    return json.loads(DOCUMENTATION.sub(b'"documentation":""', text))


def _endpoints(text: bytes) -> dict[str, Any]:
    """Return the content of `endpoints.json`, in which the services of each partition are still unparsed.

    The file has the form `{"partitions": [{"services": {"s3": …, "ec2": …}, …}, …], …}`, and nearly all of it is in
    `services`. So each `services` becomes an `_Unparsed`, and everything around them becomes plain dicts and lists.
    """
    document = _Unparsed(msgspec.json.format(text, indent=-1))  # without white space, because this text stays in memory
    partitions = map(_Unparsed, msgspec.json.decode(document.texts["partitions"], type=list[msgspec.Raw]))
    parsed = [partition.parsed_except(services=_Unparsed(partition.texts["services"])) for partition in partitions]
    return document.parsed_except(partitions=parsed)


class _Unparsed(Mapping[str, Any]):
    """A JSON object that keeps each value as JSON text, in `texts`, and parses a value each time that it is read."""

    def __init__(self, text: bytes | msgspec.Raw) -> None:
        self.texts = msgspec.json.decode(text, type=dict[str, msgspec.Raw])

    def __getitem__(self, name: str) -> Any:
        return msgspec.json.decode(self.texts[name])

    def __iter__(self) -> Iterator[str]:
        return iter(self.texts)

    def __len__(self) -> int:
        return len(self.texts)

    def parsed_except(self, **values: object) -> dict[str, Any]:
        """Return the object as a dict. The keys in `values` get these values, and all other keys are parsed."""
        return {name: values[name] if name in values else self[name] for name in self}
