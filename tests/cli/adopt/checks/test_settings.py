"""How `adopt` compares the old members' settings with the group's."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.adopt.checks import settings
from agent.cli.doctor.finding import Level
from agent.model.limits import GIB
from agent.settings.schema import Etcd
from tests.kit.examples.old_cluster import old
from tests.kit.finding_levels import OK, UNKNOWN, WARNING, says

SAME = (
    "etcd --heartbeat-interval 100 -election-timeout=1000 --peer-auto-tls --auto-compaction-retention=60m"
    " --max-request-bytes=1572864 --max-txn-ops=128 --auth-token=simple"
)


@pytest.mark.parametrize(
    ("command", "level", "words"),
    [
        (SAME, OK, "quota-backend-bytes 2147483648"),
        ("etcd", UNKNOWN, "the group has heartbeat-interval 100"),
        (f"{SAME} --config-file etcd.yml", UNKNOWN, "heartbeat-interval 100"),
        (f"{SAME} --heartbeat-interval 250", WARNING, "heartbeat-interval is 250 on old-1; 100 in the group"),
        (f"{SAME} --auto-compaction-retention 0", WARNING, "is off on old-1; 1h in the group"),
        (f"{SAME} --auto-compaction-retention 1h30m", WARNING, "is 90m on"),
        (f"{SAME} --auto-compaction-retention 1", UNKNOWN, "auto-compaction-retention 1h"),
        (f"{SAME} --auto-compaction-retention 1 --auto-compaction-mode periodic", OK, ""),
        (f"{SAME} --auto-compaction-retention 1 --auto-compaction-mode revision", WARNING, "is 1 revision "),
        (f"{SAME} --auth-token jwt,priv-key=/secret", WARNING, "auth-token is jwt on old-1"),
        (f"{SAME} --enable-v2", WARNING, "the v2 API"),
    ],
)
def test_only_what_a_member_reveals_is_compared(command: str, level: Level, words: str) -> None:
    member = replace(old(1), command_line=command.split(), quota_bytes=2 * GIB)
    says(settings.check([member], Etcd()), level, words)


def test_the_groups_own_settings_are_compared() -> None:
    member = replace(old(1), command_line=f"{SAME} --max-txn-ops=500".split(), quota_bytes=GIB)
    ours = Etcd(quota_backend_bytes=GIB, extra=(("max-txn-ops", "500"),))
    says(settings.check([member], ours), OK, "max-txn-ops 500")
    says(settings.check([member], replace(ours, auto_compaction_retention=timedelta(0))), WARNING, "off in the group")
    says(settings.check([member, old(2)], ours), UNKNOWN, "max-txn-ops 500")
