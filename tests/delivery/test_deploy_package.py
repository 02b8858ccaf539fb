"""What deploy/ checks before it gets the package."""

import shutil
from pathlib import Path

import pytest

from deploy import disk, package
from tests.delivery.debs import VERSION, empty_deb


@pytest.mark.parametrize("architecture", ["arm64", None])
def test_a_package_that_fits_is_accepted_under_any_name(architecture: str | None, tmp_path: Path) -> None:
    ready = empty_deb(tmp_path / "download (1)", architecture="arm64")
    assert list(package.obstacles(ready, architecture)) == []


@pytest.mark.parametrize(
    "other",
    [
        {"architecture": "arm64"},
        {"version": "0.9.0-1"},
        {"name": "etcd-server"},
    ],
)
def test_another_package_is_refused(other: dict[str, str], tmp_path: Path) -> None:
    (said,) = package.obstacles(empty_deb(tmp_path / "a.deb", **other), "amd64")
    has, _, needs = said.partition(", but this image needs ")
    assert all(value in has for value in other.values())
    assert needs.startswith(f"etcd-asg-agent {VERSION} amd64")


def test_a_package_that_is_cut_off_anywhere_is_refused(tmp_path: Path) -> None:
    file = empty_deb(tmp_path / "a.deb")
    whole = file.read_bytes().removesuffix(b"\n")
    for size in range(len(whole)):
        file.write_bytes(whole[:size])
        (said,) = package.obstacles(file, "amd64")
        assert "is not a complete .deb" in said


@pytest.mark.parametrize("name", ["", "absent.deb"])
def test_a_folder_or_a_missing_file_is_refused(name: str, tmp_path: Path) -> None:
    (said,) = package.obstacles(tmp_path / name, "amd64")
    assert "cannot be read" in said


def test_the_folders_of_one_disk_count_together(tmp_path: Path) -> None:
    two_thirds_mb = shutil.disk_usage(tmp_path).free * 2 // 3 // 10**6
    needs = [disk.Need(tmp_path / "not/yet", two_thirds_mb), disk.Need(tmp_path, two_thirds_mb)]
    assert list(disk.shortages(needs[:1])) == []
    (said,) = disk.shortages(needs)
    assert f"{tmp_path}/not/yet and {tmp_path}" in said
    assert f"needs {2 * two_thirds_mb} MB" in said
