"""The agent's rescue, up to the point at which a temporary etcd would apply the entries."""

from pathlib import Path

from agent.etcd.files import bolt, rescuable
from agent.model.etcd.members import LogEnd
from tests.raft_judge.simulator import Look, Simulator
from tests.raft_judge.truth import position_of


def by_the_one_rule(data: Path, look: Look, cluster: Simulator) -> list[LogEnd]:
    files = rescuable.read(data)
    copied = bolt.read(files.database.path)
    return [LogEnd(copied.term, copied.consistent_index), *map(position_of, files.entries())]


RESCUES = {"rescue": by_the_one_rule}
