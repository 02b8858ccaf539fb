"""Builds python-etcd3's messages with protobuf's native backend.

python-etcd3's three generated modules date from 2020, and only protobuf's pure-Python backend can run them. That
backend is slow, and choosing it would affect every message in the process.

But each old module contains its `.proto` file in compiled form, and today's protobuf needs nothing else. So this module
builds new modules from those bytes, and puts them in place before python-etcd3 imports the old ones.
"""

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
"""Finds the compiled `.proto` file in an old module's source, as a Python string literal."""


def import_etcd3() -> None:
    """Import python-etcd3 with native messages. Raise ImportError if it is missing, or is another release."""
    spec = find_spec("etcd3")
    if spec is None or spec.origin is None:
        raise ModuleNotFoundError("No module named 'etcd3'", name="etcd3")

    built = {name: _built_from(Path(spec.origin).with_name("etcdrpc") / f"{name}.py") for name in GENERATED}

    # An import finds the new modules in `sys.modules`. But it then does not add them to their package as attributes.
    sys.modules.update({module.__name__: module for module in built.values()})
    vars(import_module(PACKAGE)).update(built)


def _built_from(source: Path) -> ModuleType:
    """Return a module with the messages of this old module, which is read but not run."""
    try:
        compiled = COMPILED_PROTO.search(source.read_text(encoding="utf-8"))
    except OSError as error:
        raise ImportError(f"python-etcd3 is incomplete: {error}") from error
    if compiled is None:
        raise ImportError(f"{source} is not that of python-etcd3 0.12.0")

    module = ModuleType(f"{PACKAGE}.{source.stem}")
    names = vars(module)
    serialized = ast.literal_eval(f"b{compiled[1]}")  # the source's string literal, read as a bytes literal
    names["DESCRIPTOR"] = descriptor_pool.Default().AddSerializedFile(serialized)
    builder.BuildTopDescriptorsAndMessages(names["DESCRIPTOR"], module.__name__, names)
    return module
