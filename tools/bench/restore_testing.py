"""What one restore test takes of a large database, with authentication, compactions and the default limits."""

import re
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from agent.host.scratch import used_bytes
from lab.aws.foundation import client
from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import REGION
from tests.kit.background import in_background
from tests.kit.etcd.calls import PASSWORD
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.api_server_load import api_server_load
from tests.kit.lab.authentication import turn_on_auth
from tests.kit.lab.cluster_bucket import first_in_turn
from tests.kit.lab.harness import wait_until
from tools.bench import scheduled, sink
from tools.bench.report import Table
from tools.bench.values import document

KEY_BYTES = 2080
"""What a key with a `document` takes in the database."""
COMPACTS_EVERY_S, AGE_S = 20, 45


@dataclass
class Peaks:
    agent_bytes: int = 0
    anonymous_bytes: int = 0  # of the agent and its children together
    resident_bytes: int = 0  # with the pages of mapped files, which the kernel can evict
    disk_bytes: int = 0


def measure(etcd: EtcdVersion, size_mb: int) -> Table:
    keys = size_mb * 1_000_000 // KEY_BYTES
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        folder = Path(name)
        (password := folder / "password").touch(0o600)
        password.write_text(PASSWORD)
        spec = scheduled.spec(etcd, url, folder, auth={"user": "root", "password_file": str(password)})
        lab = Lab.start(spec, folder / "lab", lifeline=True)
        try:
            scheduled.fill(lab, keys, document)
            member = lab.instance(first_in_turn(lab))
            turn_on_auth(lab, etcd)
            with members.as_user("root", PASSWORD), api_server_load(lab, COMPACTS_EVERY_S, 0.02) as compacted:
                scheduled.ended(member, "TakeSnapshot", _start_without_archive(lab, member))
                scheduled.restart(lab, member, "snapshots.interval=1d")
                time.sleep(AGE_S)
                began = scheduled.restart(lab, member, "snapshots.drill_interval=1d")
                wait_until(lambda: lab.instance(member.id).agent_pid, scheduled.PATIENCE_S, "the agent's process")
                member = lab.instance(member.id)
                with _peaks(member) as peaks:
                    (since, until), size_bytes = scheduled.ended(member, "Drill", began)
                written = scheduled.written_bytes(member)
            print(scheduled.passed_test(client("s3", url, region=REGION), spec))
        finally:
            lab.down()
    how = (
        f"Three members with {keys:,} keys ({size_bytes / 1e6:.0f} MB) and authentication. A client updates and deletes"
        f" keys, and compacts every {COMPACTS_EVERY_S} s ({len(compacted)} times)."
        " Only one agent runs. Its scheduled test passed."
    )
    sizes = {
        "written to the disk": written,
        "peak disk space": peaks.disk_bytes,
        "peak memory of the agent": peaks.agent_bytes,
        "… with its temporary etcd": peaks.anonymous_bytes,
        "… and with mapped files, which the kernel can evict": peaks.resident_bytes,
    }
    rows = ((what, f"{each / 1e6:.0f} MB", f"{each / size_bytes:.2f}") for what, each in sizes.items())
    columns = ("what", "measured", "times the database")
    return Table("A restore test of a large database", how, columns, (("time", f"{until - since:.0f} s", ""), *rows))


def _start_without_archive(lab: Lab, member: Instance) -> float:
    """Make a snapshot due. The log archive then begins with it, and not with the writes that filled the database."""
    (lab.folder.parent / scheduled.FLAGS).write_text("--set snapshots.interval=90s --set snapshots.archive_interval=0s")
    lab.start_agent(member.id)
    return time.time()


@contextmanager
def _peaks(member: Instance) -> Iterator[Peaks]:
    peaks = Peaks()

    def look() -> None:
        with suppress(OSError):  # a thread or a child has just ended
            lists = Path(f"/proc/{member.agent_pid}/task").glob("*/children")
            children = [int(pid) for each in lists for pid in each.read_text().split()]
            pids = [member.agent_pid, *(pid for pid in children if _works_in_scratch(pid))]
            peaks.agent_bytes = max(peaks.agent_bytes, _memory(pids[0], "RssAnon"))
            peaks.anonymous_bytes = max(peaks.anonymous_bytes, sum(_memory(pid, "RssAnon") for pid in pids))
            peaks.resident_bytes = max(peaks.resident_bytes, sum(_memory(pid, "VmRSS") for pid in pids))
        peaks.disk_bytes = max(peaks.disk_bytes, used_bytes(member.disk / "scratch"))

    with in_background(look, 0.2):
        yield peaks


def _works_in_scratch(pid: int) -> bool:
    return "/scratch/" in str(Path(f"/proc/{pid}/cwd").readlink())


def _memory(pid: int, field: str) -> int:
    return sum(int(each) * 1024 for each in re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
