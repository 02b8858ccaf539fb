"""The expiry deletes exactly the chunks that the last release deletes: in an upgrade, both work on one bucket."""

import json
import os
import subprocess
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.archive import expiry_exchange
from tests.kit.releases import LAST_RELEASE

STATES = ("intact",) * 9 + ("lost", "damaged", "archived")
KINDS = ("valid",) * 12 + ("replay", "foreign", "bad", "deleted", "malformed")


@pytest.fixture(scope="module")
def expired_by_the_last_release(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder, "agent")
    command, environment = [sys.executable, expiry_exchange.__file__], os.environ | {"PYTHONPATH": str(folder)}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, text=True) as old:
        assert old.stdout.readline().strip() == str(folder / "agent"), "it runs the code of the release"

        def expired(bucket):
            print(json.dumps(bucket), file=old.stdin, flush=True)
            return json.loads(old.stdout.readline())

        yield expired


def chunks_of(generation, began, random):
    """Return up to four series of chunks, 20 minutes apart. The oldest chunks may be gone, or archived by S3."""
    chunks, index, rollback = [], 1, None
    oldest_state, oldest = random.choice(("intact", "lost", "lost", "archived")), random.randint(1, 6)
    for _ in range(random.randint(1, 4)):
        series = [len(chunks) + 1, index, rollback]
        last = index  # a series' first chunk has one entry
        for _ in range(random.randint(1, 6)):
            number = len(chunks) + 1
            state = oldest_state if number <= oldest else random.choice(STATES)
            chunk = {"generation": generation, "number": number, "series": series, "entries": [index, last]}
            chunks.append(chunk | {"state": state, "stored": began + 20 * number})
            index, last = last + 1, last + random.randint(1, 3)

        end = chunks[-1]["entries"][1]
        match random.choice(("gap", "upgrade", "rollback")):
            case "gap":
                index = end + random.randint(2, 5)
            case "upgrade":
                index = end
            case "rollback":
                index, rollback = random.randint(1, end), chunks[-1]["stored"] + 20
    return chunks


def snapshot_near(chunk, is_idle, random):
    """Return a snapshot that may lie in a gap, or have a wrong time, or the revision of a member that differs."""
    index = random.choice(chunk["entries"]) + random.choice((0, 0, 0, 1))
    return {
        "generation": chunk["generation"],
        "kind": random.choice(KINDS),
        "index": index,
        "revision": 1 if is_idle else random.choice((index, index, index, random.randint(1, 40))),
        "taken": chunk["stored"] + random.choice((0, 0, 1, 1, -90, 90)),
        "stored": chunk["stored"],
    }


@st.composite
def buckets(draw):
    random = draw(st.randoms(use_true_random=True))  # Hypothesis's own draws favour buckets in which nothing expires
    chunks, snapshots = [], []
    generations, is_idle = random.randint(1, 3), random.random() < 0.25
    for generation in range(1, generations + 1):
        own = chunks_of(generation, chunks[-1]["stored"] if chunks else 0, random)
        chunks += own
        snapshots += (snapshot_near(random.choice(own), is_idle, random) for _ in range(random.randint(0, 6)))

    now = chunks[-1]["stored"] + random.choice((0, 30, 600))
    random.choice(chunks)["stored"] = now  # as if an operator had just copied it back
    return {
        "now": now,
        "generation": random.choice((generations, generations, random.randint(1, generations))),
        "policy": {"keep_newest": random.randint(1, 4), "keep_hourly": random.choice((0, 1, 3, 12)), "keep_daily": 2},
        "chunks": chunks,
        "snapshots": snapshots,
    }


@settings(max_examples=2000)
@given(buckets())
def test_the_expiry_deletes_what_the_last_release_deletes(expired_by_the_last_release, bucket):
    assert expiry_exchange.expired(bucket) == expired_by_the_last_release(bucket)
