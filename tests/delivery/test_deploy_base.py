"""What deploy/ builds an image on: the version of Debian, and a company's own base image."""

import json
from argparse import Namespace
from pathlib import Path

import pytest

from deploy import image_base, image_debian, image_options
from deploy.image_command import debian_for
from deploy.image_options import OPTIONS_FILE, Options
from deploy.programs import Failed

PINNED = {"base_image_version": "20250520-2118"}
BASE = {
    "ImageId": "ami-1",
    "Name": "golden-2027",
    "Architecture": "x86_64",
    "PlatformDetails": "Linux/UNIX",
    "RootDeviceName": "/dev/sda1",
}


@pytest.mark.parametrize(
    ("variables", "has_earlier_image", "expected"),
    [
        ({}, False, "13"),
        (PINNED, False, "12"),
        ({"base_image_version": "*"}, False, "13"),
        ({}, True, "12"),
        ({"debian_version": "13"}, True, "13"),
    ],
)
def test_only_the_variable_moves_a_folder_to_another_debian(
    variables: dict[str, str], has_earlier_image: bool, expected: str
) -> None:
    assert image_debian.chosen(variables, has_earlier_image=has_earlier_image) == expected


@pytest.mark.parametrize("version", ["11", "trixie", ""])
def test_another_version_is_refused(version: str) -> None:
    with pytest.raises(Failed, match=r"must be 13 or 12\. .*docs/tasks/install\.md"):
        image_debian.chosen({"debian_version": version}, has_earlier_image=False)


@pytest.mark.parametrize("debian", ["12", "13"])
def test_the_next_build_has_the_same_debian(debian: str, tmp_path: Path) -> None:
    image_options.record(tmp_path, "ami-1", Options(), debian)
    variables = image_options.chosen(tmp_path, {}, {}).variables
    assert image_debian.chosen(variables, has_earlier_image=True) == debian


@pytest.mark.parametrize(
    ("recorded", "asked_for", "expected", "says_so"),
    [
        ({}, {}, "12", True),  # as 0.7.0 records Debian 12
        ({"debian_version": "12"}, {}, "12", True),
        ({"debian_version": "12"}, {"debian_version": "12"}, "12", False),
        ({"debian_version": "13"}, {}, "13", False),
    ],
)
def test_a_folder_that_stays_on_debian_12_unasked_says_how_to_move(
    recorded: dict[str, str], asked_for: dict[str, str], expected: str, says_so: bool, tmp_path: Path, capsys
) -> None:
    (tmp_path / OPTIONS_FILE).write_text(json.dumps({"variables": recorded}))
    given = Namespace(into=tmp_path, package=None, var=[*asked_for.items()])
    assert debian_for(given, image_options.chosen(tmp_path, {}, asked_for)) == expected
    assert (image_debian.STAYS in "".join(capsys.readouterr())) == says_so


def test_a_base_version_is_forgotten_only_with_its_debian(tmp_path: Path) -> None:
    image_options.record(tmp_path, "ami-1", Options(variables=PINNED), "12")
    assert image_options.chosen(tmp_path, {}, {"debian_version": "12"}).variables == PINNED | {"debian_version": "12"}
    assert image_options.chosen(tmp_path, {}, {"debian_version": "13"}).variables == {"debian_version": "13"}


@pytest.mark.parametrize(
    "changed",
    [
        {},
        {"Name": "corp-debian-13", "Description": "replaces our Ubuntu image"},
        {"Name": "corp-trixie", "Description": "hardened like our RHEL image"},
        {"Description": "has the company's sysusers"},
    ],
)
def test_an_image_that_may_be_debian_is_left_to_the_build_instance(changed: dict[str, str]) -> None:
    image_base.require_fit(BASE | changed, "amd64")


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({"Name": "ubuntu/images/hvm-ssd-gp3/ubuntu-noble-24.04-amd64-server"}, "docs/tasks/install.md"),
        ({"Description": "Hardened Amazon Linux 2023"}, "docs/tasks/install.md"),
        ({"Name": "corp_rhel9"}, "docs/tasks/install.md"),
        ({"Name": "openSUSE-Leap"}, "docs/tasks/install.md"),
        ({"PlatformDetails": "Windows"}, "docs/tasks/install.md"),
        ({"Architecture": "arm64"}, "is for arm64, but the build for amd64"),
    ],
)
def test_an_image_that_cannot_work_is_refused(changed: dict[str, str], said: str) -> None:
    with pytest.raises(Failed, match=said):
        image_base.require_fit(BASE | changed, "amd64")


@pytest.mark.parametrize(("base_gib", "expected_gib"), [(2, 8), (30, 30)])
def test_the_root_disk_has_the_bases_name_and_at_least_its_size(base_gib: int, expected_gib: int) -> None:
    disks = [
        {"DeviceName": "/dev/sdb", "VirtualName": "ephemeral0"},
        {"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": base_gib}},
    ]
    assignments = image_base.of_root_disk(BASE | {"BlockDeviceMappings": disks})
    assert assignments == ["root_device=/dev/sda1", f"root_volume_gib={expected_gib}"]
