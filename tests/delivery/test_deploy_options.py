"""What `deploy/image` remembers of a build, and what it asks for."""

import json
import re
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from deploy.account import Room
from deploy.image_options import IMAGE_FILE, OPTIONS_FILE, Options, chosen, image_in, record
from deploy.image_variables import FORMS, TEMPLATE, declared
from deploy.programs import ROOT, Failed
from deploy.trial_state import Trial
from deploy.user_files import Damaged, record_in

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


@pytest.mark.parametrize(
    "mirror",
    [
        "https://me:secret@mirror.example",
        "https://me:secret/1@mirror.example",
        "https://mirror.example/a?signature=secret",
    ],
)
def test_a_secret_is_not_kept_but_asked_for(mirror: str, tmp_path: Path) -> None:
    variables = {"etcd": f"--etcd-mirror {mirror}"}
    record(tmp_path, "ami-1", Options(variables=variables), "12")
    assert "secret" not in str(Options(variables=variables))
    assert "secret" not in (tmp_path / OPTIONS_FILE).read_text()
    with pytest.raises(Failed, match="Pass --var etcd=… again"):
        chosen(tmp_path, NO_FLAGS, {})
    assert chosen(tmp_path, NO_FLAGS, variables).variables == variables | DEBIAN


@pytest.mark.parametrize("variable", ["packages", "commit", "region", "ssh_from"])
def test_a_variable_of_one_build_is_not_kept(variable: str, tmp_path: Path) -> None:
    record(tmp_path, "ami-1", Options(variables={variable: "old"}), "12")
    assert chosen(tmp_path, NO_FLAGS, {}) == Options(variables=DEBIAN)


@pytest.mark.parametrize(
    ("variable", "value", "flag", "meant", "other"),
    [
        ("subnet_id", "subnet-1", "subnet", "subnet-1", "subnet-2"),
        ("instance_type", "m6g.large", "instance_type", "m6g.large", "t4g.small"),
        ("private_subnet", "true", "private", True, False),
    ],
)
def test_the_variable_of_a_flag_is_that_flag(
    variable: str, value: str, flag: str, meant: object, other: object, tmp_path: Path
) -> None:
    assert chosen(tmp_path, NO_FLAGS, {variable: value}) == Options(**{flag: meant})
    with pytest.raises(Failed, match="pass only one"):
        chosen(tmp_path, NO_FLAGS | {flag: other}, {variable: value})

    record(tmp_path, "ami-1", Options(**{flag: other}, variables={variable: value}), "12")  # as 0.8.0 records both
    assert chosen(tmp_path, NO_FLAGS, {}) == Options(**{flag: meant}, variables=DEBIAN)
    assert chosen(tmp_path, NO_FLAGS | {flag: other}, {}) == Options(**{flag: other}, variables=DEBIAN)


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("session-manager", "true", "Did you mean session_manager?"),
        ("ETCD", "3.7", "Did you mean etcd?"),
        ("colour", "red", "It has: region, "),
        *(("session_manager", value, "true or false") for value in ("yes", "True", "1", "")),
        ("encrypted", '"false"', "true or false"),
        ("root_volume_gib", "30GB", "a number of GiB"),
        *(("share_with", value, "a list of accounts") for value in ("444455556666", "[044455556666]", '["4444-5555"]')),
        ("ssh_from", "[10.0.0.0/8]", "a list of blocks"),
        *(("tags", value, "a map") for value in ("team=a", "{team=a}")),
        ("packages", "nowhere", "has no .deb"),
    ],
)
def test_a_variable_that_packer_would_refuse_is_refused_at_once(
    name: str, value: str, said: str, tmp_path: Path
) -> None:
    with pytest.raises(Failed, match=re.escape(said)):
        chosen(tmp_path, NO_FLAGS, {name: value})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("share_with", value) for value in ("[]", '["044455556666", 444455556666,]')),
        ("ssh_from", '["10.0.0.0/8","203.0.113.7/32"]'),
        *(("tags", value) for value in ("{}", '{ team = "a, b", "cost centre": 7 }', '{\n  "a": "b\\""\n}')),
    ],
)
def test_packers_own_forms_of_a_value_pass(name: str, value: str, tmp_path: Path) -> None:
    assert chosen(tmp_path, NO_FLAGS, {name: value}).variables == {name: value}


def test_every_variable_that_is_no_string_has_a_form() -> None:
    types = re.findall(r'^variable "(\w+)" \{\n.*\n +type += (.*)', (ROOT / TEMPLATE).read_text(), re.MULTILINE)
    assert [name for name, _ in types] == declared()
    assert {name for name, kind in types if kind != "string"} == set(FORMS)


def test_a_wrong_variable_in_the_record_names_the_record(tmp_path: Path) -> None:
    record(tmp_path, "ami-1", Options(variables={"encrypted": "no"}), "12")
    with pytest.raises(Failed, match=f"true or false. It comes from {tmp_path / OPTIONS_FILE}"):
        chosen(tmp_path, NO_FLAGS, {})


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
    ("text", "cause"),
    [
        ("", "line 1, column 1"),
        ("{\n<<<<<<< HEAD", "line 2, column 1"),
        ('{"private":\u00a0true}', "column 12: .* the no-break space, U.00A0"),
        ("[]", "no JSON object"),
        ('{"colour": 1}', '"colour" is none of subnet, '),
        ('{"private": "no"}', '"private" must be true or false'),
        ('{"variables": {"etcd": 3.7}}', '"etcd" must be text in quotes'),
        ('{"variables": {"debian_version": "12", "debian_version": "13"}}', '"debian_version" appears twice'),
    ],
)
def test_a_damaged_record_is_refused_with_the_cause(text: str, cause: str, tmp_path: Path) -> None:
    (tmp_path / OPTIONS_FILE).write_text(text)
    with pytest.raises(Failed, match=f"{OPTIONS_FILE} is damaged .*{cause}"):
        chosen(tmp_path, NO_FLAGS, {})


def test_files_saved_on_windows_mean_the_same(tmp_path: Path) -> None:
    record(tmp_path, "ami-1", FIRST, "12")
    for file in tmp_path.iterdir():
        file.write_text(file.read_text(), encoding="utf-8-sig", newline="\r\n")
    assert chosen(tmp_path, NO_FLAGS, {}) == FIRST
    assert image_in(tmp_path) == "ami-1"


@pytest.mark.parametrize("name", [IMAGE_FILE, OPTIONS_FILE])
@pytest.mark.parametrize(("encoding", "line"), [("utf-16", 1), ("cp1252", 2)])
def test_another_encoding_is_refused_with_its_file(name: str, encoding: str, line: int, tmp_path: Path) -> None:
    record(tmp_path, "ami-1", FIRST, "12")
    (tmp_path / name).write_text("\n# für prod\n", encoding=encoding)
    with pytest.raises(Failed, match=rf"{name} is not UTF-8 text \(line {line}\)"):
        chosen(tmp_path, NO_FLAGS, {})


@pytest.mark.parametrize(
    ("text", "image"),
    [
        ('image_id = "ami-2" # was "ami-1"\n', "ami-2"),
        ('/*\nimage_id = "ami-1"\n*/\n  image_id="ami-2"', "ami-2"),
        ('# image_id = "ami-1"\n', ""),
    ],
)
def test_a_comment_is_not_taken_for_the_image(text: str, image: str, tmp_path: Path) -> None:
    (tmp_path / IMAGE_FILE).write_text(text)
    assert image_in(tmp_path) == image


def test_a_typographic_quote_around_the_id_is_named(tmp_path: Path) -> None:
    (tmp_path / IMAGE_FILE).write_text("image_id = \u201cami-1\u201d\n")
    with pytest.raises(Failed, match="it has the left double quotation mark"):
        image_in(tmp_path)


@pytest.mark.parametrize("content", [b"image_id = ami-1\n", 'image_id = "ami-1"\n'.encode("utf-16-le")])
def test_an_id_that_cannot_be_read_does_not_count_as_no_image(content: bytes, tmp_path: Path) -> None:
    (tmp_path / IMAGE_FILE).write_bytes(content)
    with pytest.raises(Failed, match=f"{IMAGE_FILE} has no line image_id"):
        image_in(tmp_path)


def test_a_trials_file_is_read_in_the_same_way(tmp_path: Path) -> None:
    values = asdict(Trial("trial-0123abcd", "123456789012", "eu-west-1", ["eu-west-1a"], "t3.small", "10.0.0.7/32"))
    (file := tmp_path / "trial.json").write_text(json.dumps(values), encoding="utf-8-sig")
    assert record_in(file, Trial) == values

    del values["account"]
    file.write_text(json.dumps(values))
    with pytest.raises(Damaged, match='"account" is missing'):
        record_in(file, Trial)


def test_a_request_for_quota_can_count_a_further_machine() -> None:
    room = Room("eu-west-1", "t3.small", ["eu-west-1a"], quota=5, vcpus_in_use=4, vcpus_each=2, further_vcpus=2)
    assert room.shortage().endswith("--desired-value 18")
