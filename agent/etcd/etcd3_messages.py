"""Builds python-etcd3's messages with protobuf's native backend.

Its three generated modules date from 2020, and only the pure-Python backend can run them. That backend is slow, and a
process has only one. But each module contains its `.proto` file in compiled form, which is all that a module of today
consists of. So the modules are built from that, and are in place before python-etcd3 imports them.
"""

from __future__ import annotations

import ast
import re
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType

from google.protobuf import descriptor_pool
from google.protobuf.internal import builder

PACKAGE = "etcd3.etcdrpc"
GENERATED = ("kv_pb2", "auth_pb2", "rpc_pb2")  # the last depends on the others
COMPILED_PROTO = re.compile(r"^  serialized_pb=_b\(('.*')\)$", re.MULTILINE)


def import_etcd3() -> None:
    """Import python-etcd3 with native messages. Raise ImportError if it is missing, or is another release."""
    spec = find_spec("etcd3")
    if spec is None or spec.origin is None:
        raise ModuleNotFoundError("No module named 'etcd3'", name="etcd3")
    built = {name: _built_from(Path(spec.origin).with_name("etcdrpc") / f"{name}.py") for name in GENERATED}
    sys.modules.update({each.__name__: each for each in built.values()})
    vars(import_module(PACKAGE)).update(built)


def _built_from(source: Path) -> ModuleType:
    try:
        found = COMPILED_PROTO.search(source.read_text(encoding="utf-8"))
    except OSError as error:
        raise ImportError(f"python-etcd3 is incomplete: {error}") from error
    if found is None:
        raise ImportError(f"{source} is not that of python-etcd3 0.12.0")
    module = ModuleType(f"{PACKAGE}.{source.stem}")
    names = vars(module)
    names["DESCRIPTOR"] = descriptor_pool.Default().AddSerializedFile(ast.literal_eval(f"b{found[1]}"))
    builder.BuildTopDescriptorsAndMessages(names["DESCRIPTOR"], module.__name__, names)
    return module
