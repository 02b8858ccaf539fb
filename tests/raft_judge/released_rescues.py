"""The two rescues of releases 0.3.0 and 0.4.0. It can be imported only with such a release's `agent`."""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.cli.recover.operators_data import _with_rest_of
from agent.etcd.files import rescue_copy, wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.inspection import read_files
from agent.etcd.files.tail import LogTail
from agent.model.etcd.members import LogEnd
from tests.raft_judge.simulator import Look, Simulator
from tests.raft_judge.truth import position_of


def by_the_agents(data: Path, look: Look, cluster: Simulator) -> list[LogEnd]:
    """They edit a copy's log, and etcd applies what is then committed."""
    log, _ = read_files(data, lambda _, make: make())
    with TemporaryDirectory(dir=cluster.folder) as copy:
        shutil.copytree(data, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.tmp"))
        rescue_copy.prepare(Path(copy), f"{look.line}.0")
        start = cluster.start_on(Path(copy))
    if start.error:
        raise Damage(f"etcd does not start on the edited copy: {start.error}")
    applied = [entry for entry in start.entries if start.database.index < entry.index <= start.commit]
    forges_promotion = log.member_id in log.membership_at(wal.rescuable_end(log)).learners
    return [start.database, *(applied[:-1] if forges_promotion else applied)]


def by_an_operator(data: Path, look: Look, cluster: Simulator) -> list[LogEnd]:
    """`recover --from DIRECTORY` replays the log's end."""
    log, contents = read_files(data, lambda _, make: make())
    database = _RecordingDatabase(LogEnd(contents.term, contents.consistent_index))
    _with_rest_of(log, LogTail(data), contents.consistent_index, database)
    return database.positions


class _RecordingDatabase:
    def __init__(self, position: LogEnd) -> None:
        self.positions = [position]

    def stage_bytes(self) -> int:
        return 1 << 20

    def with_entries(self, entries: list[bytes]) -> _RecordingDatabase:
        self.positions += map(position_of, entries)
        return self

    def discard(self) -> None:
        pass


RESCUES = {"the agents": by_the_agents, "recover --from": by_an_operator}
