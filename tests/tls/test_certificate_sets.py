"""Where the keys are: never on the data volume if the unit has a state directory, and always behind the same link."""

import shutil
from pathlib import Path

import pytest

from agent.model.faults import Refused
from agent.tls.certificate_sets import CertificateSets, current_set, state_directory
from agent.tls.certificates import read_issued
from tests.kit.aws.moto_server import Gateway
from tests.kit.releases import RELEASES, Release
from tests.stored_data.fixture_files import unpack
from tests.tls.instance import FIRST, Instance

A, B, C = (f"20270101T000000Z-{each}" for each in "abc")


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "volume").mkdir()
    return tmp_path / "volume"


@pytest.fixture
def state(tmp_path: Path) -> Path:
    (tmp_path / "state").mkdir()
    return tmp_path / "state"


def files_of(name: str) -> dict[str, str]:
    return {"agent.key": f"the key {name}", "agent.crt": f"the certificate {name}"}


def put(sets: CertificateSets, *names: str) -> None:
    for name in names:
        sets.put_in_place(name, files_of(name))


def in_use(root: Path) -> dict[str, str]:
    return {each.name: each.read_text() for each in current_set(root).iterdir()}


def names_in(folder: Path) -> list[str]:
    return sorted(each.name for each in folder.iterdir())


def test_the_volume_has_only_a_link_and_two_sets_are_kept(root: Path, state: Path) -> None:
    put(CertificateSets(root, state), A, B, C)
    assert in_use(root) == files_of(C)
    assert (names_in(root / "tls"), names_in(state)) == (["current"], [B, C])


def test_a_set_on_the_volume_moves_and_its_keys_are_overwritten(root: Path, state: Path, tmp_path: Path) -> None:
    put(CertificateSets(root), A, B)
    for name in (A, B):  # another name for the same blocks
        (tmp_path / name).hardlink_to(root / "tls" / name / "agent.key")
    for _ in range(2):
        CertificateSets(root, state).move_off_the_volume()
        assert in_use(root) == files_of(B)
        assert (names_in(root / "tls"), names_in(state)) == (["current"], [B])
    assert {*(tmp_path / A).read_bytes(), *(tmp_path / B).read_bytes()} == {0}


def test_an_operators_folder_stays(root: Path, state: Path) -> None:
    (root / "tls" / "mine").mkdir(parents=True)
    put(CertificateSets(root, state), A)
    assert names_in(root / "tls") == ["current", "mine"]


def test_an_interrupted_move_is_completed(root: Path, state: Path) -> None:
    put(CertificateSets(root), A)
    (state / A).mkdir()
    (state / A / "agent.key").write_text("the k")
    CertificateSets(root, state).move_off_the_volume()
    shutil.copytree(state / A, root / "tls" / A)
    CertificateSets(root, state).move_off_the_volume()
    assert (in_use(root), names_in(root / "tls")) == (files_of(A), ["current"])


def test_a_failed_move_leaves_the_set_in_use_until_the_next_one(root: Path, state: Path) -> None:
    put(CertificateSets(root), A)
    state.rmdir()
    with pytest.raises(Refused, match="writing certificates below"):
        CertificateSets(root, state).move_off_the_volume()
    assert in_use(root) == files_of(A)
    state.mkdir()
    put(CertificateSets(root, state), B)
    assert names_in(root / "tls") == ["current"]


def test_without_a_state_directory_or_a_set_nothing_moves(root: Path, state: Path) -> None:
    CertificateSets(root, state).move_off_the_volume()
    assert names_in(root) == names_in(state) == []
    put(CertificateSets(root), A)
    CertificateSets(root).move_off_the_volume()
    assert in_use(root) == files_of(A)


@pytest.mark.parametrize("listed", ["", "/var/lib/etcd", "/var/lib/etcd:/var/lib/mine", "etcd-asg-agent-tls"])
def test_another_state_directory_is_not_taken(listed: str) -> None:
    assert state_directory({"STATE_DIRECTORY": listed}) is None


def test_on_another_root_volume_there_are_no_certificates(gateway: Gateway, root: Path, state: Path) -> None:
    client = Instance(root, state=state).client()
    client.issue(FIRST)
    shutil.rmtree(state)
    state.mkdir()
    CertificateSets(root, state).move_off_the_volume()
    assert client.issued() is None
    client.issue(FIRST)
    assert client.issued() is not None


@pytest.mark.parametrize("release", RELEASES[:2], ids=lambda release: release.name)
def test_the_set_that_a_release_left_on_the_volume_moves(release: Release, state: Path, tmp_path: Path) -> None:
    root = unpack(release, "secured", tmp_path / "fixture") / "site" / "disk"
    files, issued = in_use(root), read_issued(root)
    assert issued is not None
    assert list(root.glob("tls/*/agent.key"))

    CertificateSets(root, state).move_off_the_volume()
    assert names_in(root / "tls") == ["current"]
    assert current_set(root).resolve().parent == state
    assert in_use(root) == files
    assert read_issued(root) == issued
