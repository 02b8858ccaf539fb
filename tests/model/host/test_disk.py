"""Which of etcd's last words mean damaged data."""

import pytest

from agent.model.host.disk import EtcdStopped


@pytest.mark.parametrize(
    ("words", "is_damage"),
    [
        ("failed to Unmarshal lease proto item", True),
        ("failed to unmarshal 'authpb.User'", True),
        ("'put' with an unexpected smaller revision", True),
        ("range failed to find revision pair", True),
        ("8e9e05c52164694d state.commit 12 is out of range [3, 9]", True),
        ("failed to unmarshal Request", False),
        ("failed to read WAL, cannot be repaired: walpb: crc mismatch", True),
        ("failed to read WAL, cannot be repaired: unexpected block type 9", True),
        ("failed to read WAL, cannot be repaired: wal: snapshot mismatch", True),
        ("failed to read WAL, cannot be repaired: no space left on device", False),
        ("failed to repair WAL: unexpected EOF", False),
    ],
)
def test_etcd_reports_damaged_values_too(words, is_damage):
    assert EtcdStopped(2, words).found_damage is is_damage
