"""`agent.model.etcd.flags` against the real etcd of each line."""

import re
import subprocess
from pathlib import Path

import pytest

from agent.host.etcd_launch import EtcdSettings, etcd_environment, variable
from agent.model.decision.actions import Launch
from agent.model.etcd import flags
from agent.model.ids import InstanceId, PeerUrl
from tests.kit.etcd.flags import FLAG_CASES
from tests.kit.etcd.versions import EtcdVersion, of_line

pytestmark = [pytest.mark.etcd, pytest.mark.every_line]


def output_of(version: EtcdVersion, folder: Path, extra: dict[str, str]) -> str:
    """Return the log of an etcd that checks its flags and then fails, because its data directory is a file."""
    (folder / "data").touch()
    url = PeerUrl("http://127.0.0.1:2380")
    launch = Launch(InstanceId("i-0a"), url, "new", "token", (("i-0a", url),))
    told = etcd_environment(
        launch, EtcdSettings(folder / "data", "127.0.0.1", extra=tuple(extra.items())), str(version)
    )
    return subprocess.run([version.etcd], env=told, capture_output=True, text=True, check=False, timeout=60).stderr


def test_etcd_refuses_exactly_what_the_table_says(line: str, tmp_path: Path) -> None:
    version = of_line(line)
    for extra, _ in FLAG_CASES:
        said = output_of(version, tmp_path, extra)
        refused = any(each.refused for each in flags.unfit_flags(extra, version.number[:2]))
        assert ("failed to list data directory" not in said) is refused, (extra, said)


def test_etcd_ignores_exactly_what_the_table_says(line: str, tmp_path: Path) -> None:
    version = of_line(line)
    old_names = {flags.EXPERIMENTAL + each for each in flags.RENAMED_IN_3_6}
    known = {*flags.GATE_OF, *flags.RENAMED_IN_3_6, *old_names, *flags.NEW_IN_3_6, *flags.V2_API}
    ignored = set()
    for flag in known:
        said = output_of(version, tmp_path, {flag: "1"})
        if re.search(rf'unrecognized environment variable.*"{variable(flag)}=', said):
            ignored.add(flag)
    assert ignored == {each for each in known if flags.unfit_flags({each: "1"}, version.number[:2])}
