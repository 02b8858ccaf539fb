"""What an agent reads of its own programs and disk."""

import argparse
import os
from pathlib import Path

import msgspec
import pytest

from agent.cli.shared.settings_arguments import load_settings
from agent.model.etcd.installation import Installation
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.json_values import plain
from agent.wiring.installation import LocalInstallation


def test_a_missing_program_is_told_until_it_is_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    config, tool = tmp_path / "agent.toml", tmp_path / "etcdutl"
    config.write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "backups"\n')
    settings = load_settings(argparse.Namespace(config=config, settings=[f"etcd.data_root={tmp_path}/not/yet"]))
    assert (
        LocalInstallation(settings).read(Unknown(UnknownReason.OURS, "there is no etcd")).problem == "there is no etcd"
    )
    assert "there is no etcdutl" in LocalInstallation(settings).read("3.6.11").problem
    tool.write_text(f"#!{tmp_path}/sh\necho --bump-revision\n")
    tool.chmod(0o755)
    (working := tmp_path / "not/yet/scratch/drill.work").mkdir(parents=True)
    (working / "snapshot.db").write_bytes(os.urandom(1 << 16))
    assert LocalInstallation(settings).read("3.6.11").bumps_revisions is None
    (tmp_path / "sh").symlink_to("/bin/sh")  # the tool has not changed, and its failure was not cached
    found = LocalInstallation(settings).read("3.6.11")
    assert (found.problem, found.bumps_revisions, found.etcd_version) == ("", True, "3.6.11")
    assert 0 < found.free_bytes <= found.disk_bytes
    assert 0 < found.scratch_bytes < found.memory_bytes
    assert msgspec.convert(plain(found), Installation) == found, "/view hides a field whose name suggests a secret"


def test_a_fault_that_stops_any_start_comes_before_one_of_the_restore(tmp_path: Path) -> None:
    config = tmp_path / "agent.toml"
    config.write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "backups"\n')
    settings = load_settings(argparse.Namespace(config=config, settings=[f"etcd.data_root={tmp_path}"]))
    for name, stops_any_start in (("scratch", False), ("quarantine", True)):
        (tmp_path / name).touch()
        found = LocalInstallation(settings).read("3.6.11")
        assert found.problem == f"{tmp_path / name} is not a directory: remove it"
        assert found.stops_any_start is stops_any_start
