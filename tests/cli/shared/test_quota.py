"""`space` and `give-back` count with the quota that etcd runs with."""

from dataclasses import replace

import pytest

from agent.cli.shared.quota import QUOTA, quota_in_force
from agent.settings import loading
from tests.summary.scene import Scene

MIB = 1 << 20
SETTINGS = """
cluster.name = "prod"
storage.bucket = "acme-etcd"
tls.mode = "off"
etcd.quota_backend_bytes = "128MiB"
"""


@pytest.mark.parametrize(
    ("running_mib", "flags", "expected_mib"),
    [
        ((128, 16, None), {}, 16),
        ((256, 256, 256), {}, 256),
        ((None, None, None), {}, 128),
        ((16, 16, 16), {QUOTA: "64MiB"}, 64),
    ],
    ids=["raised", "lowered", "unreported", "passed"],
)
def test_the_lowest_running_quota_counts(tmp_path, running_mib, flags, expected_mib):
    path = tmp_path / "config.toml"
    path.write_text(SETTINGS)
    settings = loading.load(path, {}, flags)
    summary = Scene().summary()
    rows = (replace(row, quota_bytes=mib and mib * MIB) for row, mib in zip(summary.members, running_mib, strict=True))
    assert quota_in_force(replace(summary, members=tuple(rows)), settings) == expected_mib * MIB
    assert quota_in_force(None, settings) == settings.etcd.quota_backend_bytes
