"""`etcd-asg-agent doctor`: exit codes, text and JSON output, and the check of the settings."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from agent.cli.doctor.installation import LIBRARIES
from agent.cli.main import main
from tests.kit.checkout import ROOT

SHIPPED = ROOT / "tests" / "settings" / "released_config.toml"


def image(tmp_path: Path, text: str, *more: str) -> int:
    config = tmp_path / "config.toml"
    config.write_text(text)
    return main(["doctor", "--image", "--config", str(config), "--set", f"etcd.data_root={tmp_path}/data", *more])


def baked(text: str) -> str:
    """Return the settings as packaged: without the cluster's name and the bucket."""
    return text.replace("\nname = ", "\n#name = ").replace("\nbucket = ", "\n#bucket = ")


def test_an_images_settings_may_lack_their_names(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code = image(tmp_path, baked(SHIPPED.read_text()), "--json", "--set", "etcd.binary=/nowhere/etcd")
    said = json.loads(capsys.readouterr().out)
    levels = {each["check"]: each["level"] for each in said["findings"]}
    assert (code, said["ok"], levels["etcd-version"]) == (1, False, "failure"), "there is no etcd"
    assert (levels["settings"], levels["data-root"], levels["libraries"]) == ("ok", "ok", "ok")
    assert sum(said["counts"].values()) == len(said["findings"])


def test_a_doubt_about_a_setting_is_a_warning(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    image(tmp_path, 'discovery.tags = { Key = "a", Value = "b" }', "--json", "--set", "etcd.binary=/nowhere/etcd")
    (found,) = (each for each in json.loads(capsys.readouterr().out)["findings"] if each["check"] == "settings-meaning")
    assert (found["level"], found["found"].split()[0]) == ("warning", "discovery.tags")


def test_other_mistakes_in_the_settings_end_with_2(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert image(tmp_path, "[etcd]\nclient_prot = 2379\n") == 2
    assert "etcd.client_port" in capsys.readouterr().err
    assert main(["doctor", "--config", str(tmp_path / "none.toml")]) == 2


def test_text_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "identity.json").write_text("{}")
    assert image(tmp_path, baked(SHIPPED.read_text())) == 1
    said = capsys.readouterr().out
    assert "FAILURE  data-root" in said
    assert f"{tmp_path}/data holds identity.json" in said


@pytest.mark.parametrize(
    ("mode", "unchecked"),
    [(["--image"], "etcd-version"), (["--set=cluster.name=prod", "--set=storage.bucket=acme"], "aws")],
    ids=["image", "instance"],
)
def test_a_failed_import_is_a_finding(tmp_path: Path, mode: list[str], unchecked: str) -> None:
    """This happens with a package that was built for another Python."""
    blocked = f"import sys; sys.modules.update(dict.fromkeys({[*LIBRARIES]!r})); from agent.cli.main import main; "
    words = ["doctor", *mode, "--json", "--set", f"etcd.data_root={tmp_path}", "--set", "volumes.kept=true"]
    command = [sys.executable, "-c", f"{blocked} sys.exit(main({words!r}))"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 1, done.stderr
    found = {each["check"]: each for each in json.loads(done.stdout)["findings"]}
    assert found["libraries"]["level"] == "failure"
    assert all(each in found["libraries"]["found"] for each in LIBRARIES)
    assert found[unchecked]["level"] == "unknown"


def test_a_daemon_that_cannot_be_imported_is_a_finding_although_its_libraries_can(tmp_path: Path) -> None:
    blocked = "import sys; sys.modules['agent.system.journal'] = None; from agent.cli.main import main; "
    words = ["doctor", "--image", "--set", f"etcd.data_root={tmp_path}"]
    command = [sys.executable, "-c", f"{blocked} main({words!r})"]
    said = subprocess.check_output(command, cwd=ROOT, text=True, timeout=120)
    assert re.search(r"FAILURE +libraries .* cannot import agent.daemon.run", said), said


def test_every_check_is_in_the_docs() -> None:
    """Scripts and runbooks rely on the names of the checks."""
    patterns = ("doctor/*.py", "adopt/checks/*.py", "adopt/preflight.py")
    source = "".join(each.read_text() for pattern in patterns for each in (ROOT / "agent/cli").glob(pattern))
    named = set(re.findall(r'check(?:, \w+)? = "([a-z0-9-]+)"', source))
    named |= set(re.findall(r'\b(?:ok|warning|failure|unknown)\(\s*"([a-z0-9-]+)"', source))
    page = (ROOT / "docs/reference/scripts.md").read_text()
    listed = set(re.findall(r"`([a-z0-9-]+)`", page))
    missing = {each for each in named if each not in listed and not each.startswith("bucket-")}
    assert len(named) > 60
    assert not missing
