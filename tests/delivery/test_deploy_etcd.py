"""Which etcd `deploy/image` gives an image, and what it says about that."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from agent.model.etcd.versions import LINES, dotted, next_minor
from deploy.image_etcd import Etcd, check, with_its_line
from deploy.image_options import IMAGE_FILE, Options, chosen, record, recorded_in
from deploy.programs import Failed
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import PRODUCTION_LINE, pinned

NEWER = dotted(next_minor(LINES[-1].minor))
SUM = "0" * 64


def with_etcd(arguments: str | None) -> Options:
    return Options(variables={"etcd": arguments})


def built_into(folder: Path, **given: str) -> str:
    """Record a build, and return what its Packer got as `etcd`."""
    options = with_its_line(chosen(folder, {}, given), recorded_in(folder), may_have_a_cluster=False)
    record(folder, "ami-2", options, "13")
    return Etcd.of(options).arguments


def test_a_new_folder_gets_the_default_line_and_keeps_it(tmp_path: Path) -> None:
    assert built_into(tmp_path) == f"--etcd {PRODUCTION_LINE}"
    assert built_into(tmp_path) == f"--etcd {PRODUCTION_LINE}"


@pytest.mark.parametrize(
    ("former", "given", "expected"),
    [
        ({}, {}, "--etcd 3.6"),
        ({"etcd": ""}, {}, "--etcd 3.6"),
        ({"etcd": "--sha256 published"}, {}, "--etcd 3.6 --sha256 published"),
        ({"etcd": f"--etcd 3.5.33 --sha256 {SUM}"}, {}, f"--etcd 3.5.33 --sha256 {SUM}"),
        ({"etcd": f"--etcd 3.5.33 --sha256 {SUM}"}, {"etcd": ""}, "--etcd 3.5"),
        ({"etcd": "--etcd 3.5"}, {"etcd": "--sha256 published"}, "--etcd 3.5 --sha256 published"),
        ({"etcd": "--etcd-from package --etcd 3.5.16"}, {"etcd": ""}, "--etcd 3.5"),
        *(({}, {"etcd": given}, "--etcd 3.7") for given in ("--etcd 3.7", "3.7", "--etcd=3.7", ' --etcd\t"3.7"\r')),
        ({"etcd": "3.7"}, {"etcd": ""}, "--etcd 3.7"),
        ({"etcd": "--etcd 3.6 --session-manager"}, {"etcd": "3.6"}, "--etcd 3.6"),
        ({}, {"etcd": f"v3.7.1 --sha256={'AB' * 32}"}, f"--etcd v3.7.1 --sha256 {'ab' * 32}"),
    ],
)
def test_only_the_user_changes_a_folders_line(former: dict, given: dict, expected: str, tmp_path: Path) -> None:
    record(tmp_path, "ami-1", Options(variables=former), "13")
    assert built_into(tmp_path, **given) == expected
    assert built_into(tmp_path) == expected


@pytest.mark.parametrize("former", [with_etcd(None), with_etcd("--etcd-from package")], ids=["secret", "Debian's"])
def test_a_line_that_the_record_does_not_show_is_asked_for(former: Options) -> None:
    with pytest.raises(Failed, match="its line of etcd is unknown"):
        with_its_line(with_etcd(""), former, may_have_a_cluster=True)


@pytest.mark.parametrize(
    ("file", "text"), [(IMAGE_FILE, 'image_id = "ami-1"\n'), ("main.tf", ""), ("main.tofu", ""), ("terragrunt.hcl", "")]
)
def test_a_folder_that_may_have_a_cluster_but_has_no_record_is_asked(file: str, text: str, tmp_path: Path) -> None:
    (tmp_path / file).write_text(text)
    command = [sys.executable, "-S", ROOT / "deploy/image", "eu-west-1", "--var=session_manager=true"]
    command += ["--into", tmp_path]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert f"For a new cluster, pass --var etcd='--etcd {PRODUCTION_LINE}'" in done.stderr


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ("--version 3.7", "has `--version`"),
        ("3.7 --etcd 3.6", "has `3.7`"),
        ("--etcd 3.6 3.7", "has `3.7`"),
        ("3,7", "has `3,7`"),
        ("'--etcd 3.7'", "has `--etcd 3.7`"),
        ("--etcd 3.7 https://me:secret@mirror.example", "has `https://…`"),
        ("--etcd", "no value for --etcd"),
        ("--etcd --sha256 published", "no value for --etcd"),
        ("--etcd '3.7", "quote that is not closed"),
    ],
)
def test_a_word_that_the_build_instance_would_refuse_is_refused_at_once(arguments: str, said: str) -> None:
    with pytest.raises(Failed, match=said):
        with_its_line(with_etcd(arguments), Options(), may_have_a_cluster=True)


def test_a_mirrors_url_is_one_word_for_the_build_instances_shell(tmp_path: Path) -> None:
    arguments = built_into(tmp_path, etcd="3.7 --sha256 published --etcd-mirror https://mirror.example/a&b")
    assert arguments.endswith(" --etcd-mirror 'https://mirror.example/a&b'")


def test_debians_package_is_refused() -> None:
    options = with_etcd("--etcd-from package --etcd 3.5.16")
    with pytest.raises(Failed, match="--etcd-from is no longer an option"):
        with_its_line(options, options, may_have_a_cluster=True)


@pytest.mark.parametrize(
    ("arguments", "built"),
    [
        ("--etcd 3.6", "3.6"),
        (f"--etcd 3.5 --etcd 'v{pinned('3.7')}'", "3.7"),
        ("--etcd 3.6 --sha256 published", None),
        (f"--etcd 3.7.99 --sha256 {SUM} --etcd-mirror https://mirror.example", None),
    ],
)
def test_etcd_is_built_unless_a_checksum_is_given(arguments: str, built: str | None) -> None:
    assert check(Etcd(arguments), None) == ""
    assert Etcd(arguments).line_to_build == built


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ("--etcd 3.6.17", "etcd 3.6.17 needs the checksum"),
        ("--etcd 3.6 --etcd-mirror https://me:secret@mirror.example", "--etcd-mirror needs the checksum"),
        (f"--etcd 3.6 --sha256 {SUM}", "belongs to one release"),
        ("--etcd 3.4 --sha256 published", "builds no etcd 3.4"),
        ("--etcd 3.4.45", "builds no etcd 3.4"),
        ("--etcd newest", "as X.Y or X.Y.Z"),
        ("--etcd 3.7.1 --sha256 abc", "neither 64 hexadecimal digits"),
        (f"--etcd 3.7.1 --sha256 {SUM} --etcd-mirror me:secret@mirror.example", "is no URL"),
        (f"--etcd 3.5.2 --sha256 {SUM}", "etcd 3.5.2 loses acknowledged writes"),
        (f"--etcd 3.6.3 --sha256 {SUM}", "etcd 3.6.3 can panic"),
    ],
)
def test_an_etcd_without_a_verified_source_is_refused(arguments: str, said: str) -> None:
    with pytest.raises(Failed, match=said) as refusal:
        check(Etcd(arguments), None)
    assert "secret" not in str(refusal.value)


@pytest.mark.parametrize("minimum", [line.minimum for line in LINES], ids=dotted)
def test_the_printed_option_ends_the_warning_and_keeps_the_line(minimum: tuple[int, int, int]) -> None:
    warning = check(Etcd(f"--etcd 'v{dotted(minimum)}' --sha256 {SUM}"), None)
    (option,) = re.findall(r"--var etcd='(.*?)'", warning)
    assert option == f"--etcd {dotted(minimum[:2])}"
    assert check(Etcd(option), None) == ""


def test_a_newer_line_is_refused_unless_the_last_image_had_it() -> None:
    newer = Etcd(f"--etcd {NEWER}.1 --sha256 published")
    for former in (None, Options(), with_etcd("--etcd 3.7.5"), with_etcd(None)):
        with pytest.raises(Failed, match="Upgrade the agent first"):
            check(newer, former)
    assert "untested" in check(newer, with_etcd(f"--etcd {NEWER}.0"))
