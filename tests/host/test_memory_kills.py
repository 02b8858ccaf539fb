"""Whether the kernel killed etcd for lack of memory."""

import pytest

from agent.host.memory_kills import MemoryKills
from agent.model.host.disk import EtcdStopped

KILLED = EtcdStopped(-9)


@pytest.mark.parametrize(
    ("counts", "ended", "expected"),
    [
        ((4, 4, 5), KILLED, True),
        ((4, 5, 5), KILLED, True),
        ((4, 5, 5, 5), KILLED, False),
        ((4, 5), EtcdStopped(-15), None),
        ((5,), KILLED, None),
        (("", ""), KILLED, None),
        ((5,), EtcdStopped(-9, out_of_memory=True), True),
        ((5, 5), EtcdStopped(2, "fatal error: runtime: out of memory"), True),
    ],
    ids=["killed", "a slow exit", "an earlier victim", "stopped", "a new agent", "no count", "systemd", "Go"],
)
def test_only_a_kill_at_that_time_explains_an_exit(tmp_path, counts, ended, expected):
    vmstat = tmp_path / "vmstat"
    kills = MemoryKills(vmstat)
    for each in counts[:-1]:
        vmstat.write_text(f"pgfault 7\noom_kill {each}\n")
        kills.note_running()
    for each in (counts[-1], 99):
        vmstat.write_text(f"pgfault 7\noom_kill {each}\n")
        assert kills.explained(ended).out_of_memory is expected
