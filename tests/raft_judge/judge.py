"""Plays one seed, and puts each look through the checks."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from agent.etcd.files.damage import Damage
from agent.etcd.files.inspection import inspect_files
from agent.model.bucket.generation import Report
from agent.model.etcd.members import Damaged, DataInspection, LogEnd
from agent.model.faults import Unavailable
from tests.raft_judge.findings import Fault, Finding, Found
from tests.raft_judge.ranking_checks import check_ranking, report_of
from tests.raft_judge.reader_checks import check_reader
from tests.raft_judge.rescue_checks import check_rescue
from tests.raft_judge.simulator import Disk, Look, Simulator, simulator
from tests.raft_judge.tail_checks import Shipper

Rescue = Callable[[Path, Look, Simulator], Sequence[LogEnd]]
"""Returns the position of the database that a rescue takes, and of each entry that it applies. Raises Damage."""


@dataclass(frozen=True)
class Verdict:
    findings: list[Finding]
    counts: Counter[str]  # of what happened, and of what was checked


def judge(seed: int, rescues: Mapping[str, Rescue]) -> Verdict:
    """Judge the agent with these ways to rescue, by name. The reader's position is that of the first."""
    with simulator(seed) as cluster:
        checks = _Checks(cluster, rescues)
        findings = [
            Finding(fault, seed, look.line, look.moment, evidence)
            for look in cluster.looks()
            for fault, evidence in checks.of_look(look)
        ]
    return Verdict(findings, cluster.counts + checks.counts)


class _Checks:
    def __init__(self, cluster: Simulator, rescues: Mapping[str, Rescue]) -> None:
        self.counts = Counter[str]()
        self._cluster = cluster
        self._truth = cluster.truth
        self._rescues = rescues
        self._shippers: dict[int, Shipper] = {}
        self._earlier: list[Report] = []

    def of_look(self, look: Look) -> Iterator[Found]:
        reports = []
        for disk in look.disks:
            self.counts[f"disks read: {look.moment}"] += 1
            try:
                read = inspect_files(disk.path)
            except Unavailable as error:
                yield Fault.READER_GIVES_UP, f"member {disk.member:x}: {error}"
                continue
            if isinstance(read, DataInspection):
                reports.append(report_of(read))
            for fault, evidence in self._of_disk(look, disk, read):
                yield fault, f"member {disk.member:x}: {evidence}"
        yield from check_ranking(self._truth, reports, self._earlier)
        self._earlier += reports

    def _of_disk(self, look: Look, disk: Disk, read: DataInspection | Damaged) -> Iterator[Found]:
        start = self._cluster.start_on(disk.path)
        ends = []
        for name, rescue in self._rescues.items():
            try:
                rescued = rescue(disk.path, look, self._cluster)
            except Damage as damage:
                ends.append(None)
                if not start.error:
                    yield Fault.RESCUE_REFUSES, f"{name}: {damage}"
                continue
            ends.append(rescued[-1])
            for fault, evidence in check_rescue(self._truth, disk, rescued):
                yield fault, f"{name}: {evidence}"
        yield from check_reader(self._truth, look, start, read, ends[0])
        if disk.member not in self._shippers:
            self._shippers[disk.member] = Shipper(self._truth, disk)
        yield from self._shippers[disk.member].check(disk)
