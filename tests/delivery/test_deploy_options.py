"""What `deploy/image` remembers of a build, and what it asks for."""

from dataclasses import replace
from pathlib import Path

import pytest

from deploy.account import Room
from deploy.image_options import IMAGE_FILE, OPTIONS_FILE, Options, chosen, image_in, record
from deploy.programs import Failed

DEBIAN = {"debian_version": "12"}
"""Every record names its Debian."""
FIRST = Options("subnet-1", True, "", "t4g.small", {"session_manager": "true", "etcd": "--etcd 3.5.33"} | DEBIAN)
NO_FLAGS = dict.fromkeys(("subnet", "private", "ssh_from", "instance_type"))


def test_a_new_folder_asks_for_nothing(tmp_path: Path) -> None:
    assert chosen(tmp_path / "new", NO_FLAGS, {}) == Options()


def test_the_next_build_has_the_same_options(tmp_path: Path) -> None:
    record(tmp_path, "ami-1", FIRST, "12")
    assert chosen(tmp_path, NO_FLAGS, {}) == FIRST
    assert image_in(tmp_path) == "ami-1"
    assert (tmp_path / IMAGE_FILE).read_text() == 'image_id = "ami-1"\n', "released pages cut the ID out of it"


def test_a_given_option_replaces_only_its_own(tmp_path: Path) -> None:
    record(tmp_path, "ami-1", FIRST, "12")
    options = chosen(tmp_path, NO_FLAGS | {"subnet": "subnet-2"}, {"etcd": ""})
    assert options == replace(FIRST, subnet="subnet-2", variables={"session_manager": "true", "etcd": ""} | DEBIAN)


def test_a_colleagues_build_does_not_get_this_machines_address(tmp_path: Path) -> None:
    options = chosen(tmp_path, NO_FLAGS | {"ssh_from": "10.0.0.7/32"}, {})
    assert options.ssh_from == "10.0.0.7/32"
    record(tmp_path, "ami-1", options, "12")
    assert chosen(tmp_path, NO_FLAGS, {}) == Options(variables=DEBIAN)


def test_an_image_without_a_record_asks_until_the_login_is_chosen(tmp_path: Path) -> None:
    (tmp_path / IMAGE_FILE).write_text('image_id = "ami-1"\n')
    for variables in ({}, {"etcd": "--etcd 3.5.33"}):
        with pytest.raises(Failed, match="Pass --var session_manager=true"):
            chosen(tmp_path, NO_FLAGS | {"subnet": "subnet-1"}, variables)
    assert chosen(tmp_path, NO_FLAGS, {"session_manager": "false"}).assignments == ["session_manager=false"]


@pytest.mark.parametrize("mirror", ["https://me:secret@mirror.example", "https://mirror.example/a?signature=secret"])
def test_a_secret_is_not_kept_but_asked_for(mirror: str, tmp_path: Path) -> None:
    variables = {"etcd": f"--etcd-mirror {mirror}"}
    record(tmp_path, "ami-1", Options(variables=variables), "12")
    assert "secret" not in (tmp_path / OPTIONS_FILE).read_text()
    with pytest.raises(Failed, match="Pass --var etcd=… again"):
        chosen(tmp_path, NO_FLAGS, {})
    assert chosen(tmp_path, NO_FLAGS, variables).variables == variables | DEBIAN


@pytest.mark.parametrize("variable", ["packages", "commit", "region", "ssh_from"])
def test_a_variable_of_one_build_is_not_kept(variable: str, tmp_path: Path) -> None:
    record(tmp_path, "ami-1", Options(variables={variable: "old"}), "12")
    assert chosen(tmp_path, NO_FLAGS, {}) == Options(variables=DEBIAN)


@pytest.mark.parametrize(
    ("variable", "flag"),
    [
        ("subnet_id", {"subnet": "subnet-2"}),
        ("instance_type", {"instance_type": "t4g.small"}),
        ("private_subnet", {"private": False}),
    ],
)
def test_a_flag_replaces_the_remembered_variable_that_would_override_it(
    variable: str, flag: dict, tmp_path: Path
) -> None:
    record(tmp_path, "ami-1", Options(variables={variable: "old"}), "12")
    assert chosen(tmp_path, NO_FLAGS, {}).assignments == [f"{variable}=old", "debian_version=12"]
    assert chosen(tmp_path, NO_FLAGS | flag, {}) == Options(**flag, variables=DEBIAN)


def test_an_unencrypted_build_ignores_the_remembered_key_and_a_new_key_encrypts_again(tmp_path: Path) -> None:
    record(tmp_path, "ami-1", Options(variables={"kms_key_id": "old"}), "12")
    unencrypted = chosen(tmp_path, NO_FLAGS, {"encrypted": "false"})
    assert unencrypted.assignments == ["debian_version=12", "encrypted=false"]

    record(tmp_path, "ami-2", unencrypted, "12")
    assert chosen(tmp_path, NO_FLAGS, {}).assignments == ["debian_version=12", "encrypted=false"]
    encrypted = chosen(tmp_path, NO_FLAGS, {"encrypted": "true"})
    assert encrypted.assignments == ["kms_key_id=old", "debian_version=12", "encrypted=true"]
    assert chosen(tmp_path, NO_FLAGS, {"kms_key_id": "new"}).assignments == ["kms_key_id=new", "debian_version=12"]


def test_a_key_that_is_given_for_an_unencrypted_build_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Failed, match="An unencrypted image has no KMS key"):
        chosen(tmp_path, NO_FLAGS, {"encrypted": "false", "kms_key_id": "new"})


@pytest.mark.parametrize(
    "text", ["", "<<<<<<< HEAD", "[]", '{"colour": 1}', '{"private": "no"}', '{"variables": {"etcd": 3}}']
)
def test_a_damaged_record_is_refused(text: str, tmp_path: Path) -> None:
    (tmp_path / OPTIONS_FILE).write_text(text)
    with pytest.raises(Failed, match="is damaged"):
        chosen(tmp_path, NO_FLAGS, {})


def test_a_request_for_quota_can_count_a_further_machine() -> None:
    room = Room("eu-west-1", "t3.small", ["eu-west-1a"], quota=5, vcpus_in_use=4, vcpus_each=2, further_vcpus=2)
    assert room.shortage().endswith("--desired-value 18")
