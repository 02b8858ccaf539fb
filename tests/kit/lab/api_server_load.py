"""A client like Kubernetes' API server: updates, deletions, short leases, and compactions to the last one's time."""

import base64
import itertools
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from lab.client import Lab
from lab.etcd import members
from tests.kit.background import in_background

PODS = 200


@contextmanager
def api_server_load(lab: Lab, compacts_every_s: float, pause_s: float) -> Iterator[list[int]]:
    """Write during the block. Yield the revisions that were compacted so far."""
    address, draw, turns = lab.addresses()[0], random.Random(1), itertools.count()
    compacted, marks = list[int](), list[tuple[float, int]]()

    def ask(path: str, **fields: Any) -> dict[str, Any]:
        body = {
            name: base64.b64encode(each).decode() if isinstance(each, bytes) else each for name, each in fields.items()
        }
        return members.ask(address, f"/v3/{path}", body, 20, lab.tls) or {}

    def step() -> None:
        turn = next(turns)
        written = ask("kv/put", key=b"/pods/%d" % draw.randrange(PODS), value=draw.randbytes(300) * 5)
        if turn % 3 == 0:
            ask("kv/deleterange", key=b"/pods/%d" % draw.randrange(PODS))
        if turn % 5 == 0:
            ask("kv/put", key=b"/events/%d" % turn, lease=ask("lease/grant", TTL=draw.choice((2, 15, 3600))).get("ID"))
        is_due = not marks or time.monotonic() - marks[-1][0] >= compacts_every_s
        if is_due and "header" in written:
            if marks and "header" in ask("kv/compaction", revision=marks[-1][1]):
                compacted.append(marks[-1][1])
            marks.append((time.monotonic(), int(written["header"]["revision"])))

    with in_background(step, pause_s):
        yield compacted
