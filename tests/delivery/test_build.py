"""The build: the Makefile, the shell scripts, and lock files that work with any package index."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from functools import partial
from pathlib import Path

import pytest

from tests.kit.checkout import ROOT

LOCKS = ("requirements.lock", "requirements-dev.lock")


def pinned(lock: str) -> dict[str, str]:
    return dict(re.findall(r"^([a-z0-9][a-z0-9._-]*)==(\S+)", (ROOT / lock).read_text(), re.MULTILINE))


@pytest.mark.parametrize("lock", [*LOCKS, "tools/proto.lock", "packer/package/tools.lock"])
def test_locks_name_no_host_and_hash_everything(lock: str) -> None:
    text = (ROOT / lock).read_text()
    assert "://" not in text
    assert not re.search(r"^--", text, re.MULTILINE), "no option of an index"
    for entry in re.split(r"\n(?=[a-z])", text.strip()):
        assert re.match(r"[^\n]+==[^\n]+ \\\n    --hash=sha256:[0-9a-f]{64}", entry), entry.splitlines()[0]


def test_the_locks_agree_with_each_other_and_pyproject() -> None:
    runtime, dev = pinned(LOCKS[0]), pinned(LOCKS[1])
    assert runtime.items() <= dev.items()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for wanted in project["dependencies"]:
        assert re.match(r"[a-z0-9-]+", wanted)[0] in runtime  # type: ignore[index]
    assert runtime["etcd3"] == "0.12.0"


def test_the_oldest_allowed_protobuf_runs_the_generated_messages() -> None:
    (needed,) = re.findall(r"Protobuf Python Version: (\S+)", (ROOT / "agent/etcd/wire_pb2.py").read_text())
    assert f'"protobuf>={needed},' in (ROOT / "pyproject.toml").read_text(), "raise it in pyproject.toml"


def test_the_oldest_allowed_boto3_is_the_tested_one() -> None:
    """An older one lacks AWS's newer calls, and silently drops newer fields from answers."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert f"boto3>={pinned(LOCKS[0])['boto3']}" in project["dependencies"], "raise it in pyproject.toml"


def test_make_alone_lists_every_target() -> None:
    if not shutil.which("make"):
        pytest.skip("no make here")
    listed = subprocess.run(["make", "-C", ROOT, "help"], capture_output=True, text=True, check=True).stdout
    for target in re.findall(r"^\.PHONY: (.+)$", (ROOT / "Makefile").read_text(), re.MULTILINE):
        assert f"make {target} " in listed


COMMANDS = (
    ".ci/run",
    "packer/install-etcd",
    "packer/image/provision",
    "packer/package/build",
    "packer/package/find-python",
    "packer/package/made-by",
    "packer/package/release",
)
HOOKS = (
    "packer/image/check",
    "packer/image/drop-backports",
    "packer/image/install-ssm-agent",
    "packer/image/reset-ssm-agent",
    *(f"packer/package/{name}" for name in ("postinstall", "preremove", "postremove")),
)


@pytest.mark.parametrize("script", [*COMMANDS, *HOOKS])
def test_shell_scripts_parse_and_pass_shellcheck(script: str) -> None:
    assert script not in COMMANDS or os.access(ROOT / script, os.X_OK)
    subprocess.run(["bash", "-n", ROOT / script], check=True)
    if shutil.which("shellcheck"):
        subprocess.run(["shellcheck", ROOT / script], check=True)


@pytest.mark.tier("release")
def test_packages_are_not_built_with_a_python3_that_is_too_old_or_a_stale_environment(tmp_path: Path) -> None:
    """As on Amazon Linux 2023. Without a package index, the build ends once it has its virtual environment."""
    shutil.copytree(ROOT / "packer/package", tmp_path / "packer/package")
    (tmp_path / ".cache/package/tools").mkdir(parents=True)
    shutil.copy(ROOT / "packer/package/tools.lock", tmp_path / ".cache/package/tools/lock")
    (tmp_path / "agent").mkdir()
    shutil.copy(ROOT / "agent/__init__.py", tmp_path / "agent")
    (tmp_path / "python3").symlink_to("/bin/false")
    (tmp_path / "python3.15").symlink_to(Path(sys.executable).resolve())
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull}
    command = ["make", "-f", ROOT / "Makefile", "packages"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert (tmp_path / ".cache/package/tools/bin/pip").exists(), done.stderr


@pytest.mark.parametrize("script", ["build", "release"])
def test_the_build_has_nothing_that_the_bash_of_macos_lacks(script: str) -> None:
    """That is 3.2. It also takes an empty array for an unset variable."""
    newer = (
        r"\b(mapfile|readarray|coproc|globstar)\b|\b(declare|local) -[Agn]|\[\[ -v |&>>|\|&|;;?&",
        r"\$\{\w+(,|\^|@[A-Za-z])|\[-\d+\]|(?<!\+)\"\$\{\w+\[@\]\}\"",
    )
    assert re.search("|".join(newer), (ROOT / "packer/package" / script).read_text()) is None


def test_no_two_names_of_the_checkout_differ_only_in_case() -> None:
    files = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()
    paths = {str(path) for file in files for path in (Path(file), *Path(file).parents)}
    assert len({path.casefold() for path in paths}) == len(paths)


def test_every_file_that_chooses_a_python_names_the_required_one() -> None:
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"].removeprefix(">=")
    choices = {
        "packer/package/build": r"CARRIED_PYTHON=(\S+)",
        "packer/package/find-python": r"(?i)python ?(3\.\d+)",
        "packer/package/python.lock": r"/python-(3\.\d+)",
        ".github/workflows/*.yml": r'python(?::|-version: ")(3\.\d+)',
    }
    for files, pattern in choices.items():
        assert {found for file in ROOT.glob(files) for found in re.findall(pattern, file.read_text())} == {required}


def test_an_older_python_is_refused_with_the_way_to_a_newer_one(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text("import sys; sys.version_info = (3, 14, 2)")
    (tmp_path / "python3").symlink_to(Path(sys.executable).resolve())
    find = partial(subprocess.run, ROOT / "packer/package/find-python", capture_output=True, text=True, check=False)
    assert find(env={"PATH": str(tmp_path)}).stdout == "python3\n"

    refused = find(env={"PATH": str(tmp_path), "PYTHONPATH": str(tmp_path)})
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "uv python install 3.15" in refused.stderr


@pytest.fixture
def venv(tmp_path: Path) -> Path:
    """A virtual environment as `make setup` leaves it, with a pip that does nothing."""
    folder = tmp_path / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "pip.py").touch()
    (folder / "bin/pip").write_text(f"#!{folder}/bin/python\n")
    (folder / ".ready").touch()
    return folder


def is_kept(venv: Path, python: str | Path = "") -> bool:
    command = ["make", "--question", "-C", ROOT, f"VENV={venv}", f"PYTHON={python}", f"{venv}/.ready"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def test_an_environment_is_made_anew_for_another_python(venv: Path) -> None:
    other = venv.with_name("other")
    other.write_text("#!/bin/sh\necho '/opt/other (3, 15)'\n")
    other.chmod(0o755)
    assert is_kept(venv)
    assert is_kept(venv, sys.executable)
    assert not is_kept(venv, other)


@pytest.mark.parametrize(("target", "said"), [("setup", "Name another folder as VENV"), ("clean", "")])
def test_a_users_own_environment_is_never_deleted(target: str, said: str, tmp_path: Path) -> None:
    checkout, own = tmp_path / "checkout", tmp_path / "work/notes"
    checkout.mkdir()
    for name in ("Makefile", "packer", "tools", "pyproject.toml", "requirements-dev.lock"):
        (checkout / name).symlink_to(ROOT / name)
    own.parent.mkdir()
    own.touch()
    command = ["make", "-C", checkout, target, f"VENV={own.parent}", f"PYTHON={sys.executable}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert own.exists()
    assert said in done.stderr


def test_an_environment_is_made_anew_after_a_move(venv: Path) -> None:
    assert not is_kept(venv.rename(venv.with_name("moved")))


def test_an_environment_is_made_anew_after_the_systems_python_was_upgraded(venv: Path) -> None:
    (libraries,) = venv.glob("lib/*")
    libraries.rename(libraries.with_name("python3.10"))
    assert not is_kept(venv)
