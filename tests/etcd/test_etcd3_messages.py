"""python-etcd3's messages on protobuf's native backend are those of its own generated modules."""

import os
import subprocess
import sys

import pytest
from google.protobuf.internal import api_implementation

from agent.etcd.etcd3_messages import _built_from
from agent.etcd.library import etcdrpc

DESCRIBE = """
import hashlib
for module in (etcdrpc.kv_pb2, etcdrpc.auth_pb2, etcdrpc.rpc_pb2):
    print(hashlib.sha256(module.DESCRIPTOR.serialized_pb).hexdigest())
    print(sorted(name for name in vars(module) if name[0].isupper()))
put = etcdrpc.RequestOp(request_put=etcdrpc.PutRequest(key=b"\\xff", value=b"v", lease=-1))
print(etcdrpc.TxnRequest(compare=[etcdrpc.Compare(target=etcdrpc.Compare.MOD)], success=[put]).SerializeToString())
"""


def described(imports: str, backend: str) -> str:
    environment = os.environ | {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": backend}
    command = [sys.executable, "-c", imports + DESCRIBE]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


def test_the_backend_is_the_native_one() -> None:
    assert api_implementation.Type() == "upb"
    assert etcdrpc.RangeRequest.FromString(b"\n\x01a").key == b"a"


@pytest.mark.tier("night")
@pytest.mark.parametrize("backend", ["upb", "python"])
def test_the_messages_are_those_that_python_etcd3_builds_itself(backend: str) -> None:
    own = described("from etcd3 import etcdrpc", "python")
    assert described("from agent.etcd.library import etcdrpc", backend) == own


@pytest.mark.parametrize(("text", "said"), [(None, "is incomplete"), ("DESCRIPTOR = 1\n", "python-etcd3 0.12.0")])
def test_another_python_etcd3_is_an_import_error_which_doctor_reports(tmp_path, text: str | None, said: str) -> None:
    source = tmp_path / "kv_pb2.py"
    if text is not None:
        source.write_text(text)
    with pytest.raises(ImportError, match=said):
        _built_from(source)
