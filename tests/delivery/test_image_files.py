"""The image's sources: the Packer template, its files, and the logic of data_volume.py without block devices."""

import os
import random
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.cli.doctor.disk import ROOT_DISK_CHOSEN
from agent.host.kept_volume import request_handover
from agent.settings.kinds import FALSE_WORDS, TRUE_WORDS
from agent.settings.loading import DEFAULT_PATH, load
from packer.image import data_volume, manifest, volume_handover
from packer.image.data_volume import EDGE, MIB, SAMPLE, STRIDE, GivenUp, NotBlank, Signature
from tests.delivery.paths import OLD_PACKER, PACKER
from tests.delivery.units import DEFAULTS, unit
from tests.kit.etcd.versions import pinned

IMAGE = PACKER / "image"
UNITS = PACKER.parent / "systemd/volumes"
SSH_FROM = 'ssh_from=["203.0.113.7/32"]'
PACKAGE = "dist/packages/etcd-asg-agent_1.0~dev0-1_amd64.deb"
(PINNED,) = re.findall(r"^PINNED=(.*)$", (PACKER / "install-etcd").read_text(), re.MULTILINE)
LINE = f"--etcd {PINNED.rpartition('.')[0]}"
ETCD_BUILD = f"dist/packages/etcd_{PINNED}_amd64.tar.gz"
SOURCE = "Types: deb\nURIs: URL\nComponents: main\nTrusted: yes\n"

NEWER_THAN_1_6 = re.compile(
    r"^  (?:imds_support|enable_unlimited_credits) [^\n]*\n|^  metadata_options \{.*?^  \}\n", re.DOTALL | re.MULTILINE
)
"""What Debian's Packer (1.6.6) does not know yet: it validates everything else."""


# ---- the template ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Checkout:
    """A folder like this repository's, in which Packer is run as docs/tasks/image.md has it."""

    root: Path
    text: str  # of the template, as far as Debian's Packer knows it

    def packer(
        self, *arguments: str, asked: str = "", etcd: str = LINE, debian: str = "13"
    ) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.root), "CHECKPOINT_DISABLE": "1"}
        verb, *options = arguments
        required = [f"-var={name}={value}" for name, value in (("etcd", etcd), ("debian_version", debian)) if value]
        command: list[str | Path] = [OLD_PACKER, verb, *required, *options, "packer"]
        return subprocess.run(
            command, cwd=self.root, env=environment, input=asked, capture_output=True, text=True, check=False
        )


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    if not OLD_PACKER.exists():
        pytest.skip("no Packer here")
    shutil.copytree(IMAGE, tmp_path / "packer/image")
    shutil.copytree(UNITS, tmp_path / "systemd/volumes")
    shutil.copy(PACKER / "install-etcd", tmp_path / "packer")
    (tmp_path / PACKAGE).parent.mkdir(parents=True)
    (tmp_path / PACKAGE).touch()
    (tmp_path / ETCD_BUILD).touch()
    text, stripped = NEWER_THAN_1_6.subn("", (PACKER / "etcd.pkr.hcl").read_text())
    assert stripped == 3
    (tmp_path / "packer/etcd.pkr.hcl").write_text(text)
    return Checkout(tmp_path, text)


@pytest.mark.delivery
def test_packer_validates_it(checkout: Checkout) -> None:
    text, ours = checkout.text, ("-var", SSH_FROM)
    for written, arguments, fine in (
        (text, ours, True),
        (text, (), False),  # a forgotten variable must not open SSH to the world
        (text, (*ours, "-var", 'share_with=["444455556666"]'), False),  # under AWS's own key
        (text, (*ours, "-var", 'share_with=["444455556666"]', "-var", "encrypted=false"), True),
        (text, (*ours, "-var", 'share_with=["4444-5555-6666"]', "-var", "encrypted=false"), False),
        (text.replace("encrypt_boot ", "encrypted_boot "), ours, False),
        (text.replace("local.uploaded", "local.upload"), ours, False),
    ):
        (checkout.root / "packer/etcd.pkr.hcl").write_text(written)
        done = checkout.packer("validate", *arguments)
        assert (done.returncode == 0) == fine, done.stdout + done.stderr


@pytest.mark.delivery
def test_packages_are_taken_from_where_they_are_made_and_without_any_nothing_is_begun(checkout: Checkout) -> None:
    assert checkout.packer("console", "-var", SSH_FROM, asked="local.packages").stdout.split('"')[1::2] == [PACKAGE]
    (checkout.root / PACKAGE).unlink()
    done = checkout.packer("validate", "-var", SSH_FROM)  # as `build` does before anything else
    assert done.returncode != 0
    assert "There is no package of the agent in that folder" in done.stdout + done.stderr


@pytest.mark.delivery
@pytest.mark.parametrize(
    ("etcd", "said"),
    [
        ("", "Name etcd's line with"),
        ("--sha256 published", "Name etcd's line with"),
        ("3.7", "Name etcd's line with"),
        ("--etcd 3.7 3.6", "takes only --etcd"),
        ("--etcd 3.7 --sha256", "takes only --etcd"),
        ("--etcd 3.6", "make packages ETCD_LINE=3.6"),
        ("--etcd 3.7.2", "add --sha256"),
    ],
)
def test_without_a_named_etcd_and_its_source_nothing_is_begun(checkout: Checkout, etcd: str, said: str) -> None:
    done = checkout.packer("validate", "-var", SSH_FROM, etcd=etcd)
    assert done.returncode != 0
    assert said in " ".join((done.stdout + done.stderr).split())


@pytest.mark.delivery
@pytest.mark.parametrize(
    ("etcd", "uploaded"),
    [(LINE, [ETCD_BUILD]), (f"--etcd 'v{PINNED}'", [ETCD_BUILD]), ("--etcd 3.6.14 --sha256 published", [])],
)
def test_only_the_named_build_of_etcd_is_uploaded(checkout: Checkout, etcd: str, uploaded: list[str]) -> None:
    (checkout.root / ETCD_BUILD).with_name("etcd_3.7.2_amd64.tar.gz").touch()
    assert checkout.packer("validate", "-var", SSH_FROM, etcd=etcd).returncode == 0
    said = checkout.packer("console", "-var", SSH_FROM, asked="local.etcd_files", etcd=etcd).stdout
    assert said.split('"')[1::2] == uploaded


@pytest.mark.delivery
@pytest.mark.parametrize("debian", ["12", "13"])
def test_the_image_gets_the_named_debian(checkout: Checkout, debian: str) -> None:
    done = checkout.packer("console", "-var", SSH_FROM, asked="local.description", debian=debian)
    assert f" on Debian {debian}: " in done.stdout


@pytest.mark.delivery
@pytest.mark.parametrize(("debian", "said"), [("", "Name the Debian with"), ("11", "docs/tasks/install.md")])
def test_without_a_supported_debian_nothing_is_begun(checkout: Checkout, debian: str, said: str) -> None:
    done = checkout.packer("validate", "-var", SSH_FROM, debian=debian)
    assert done.returncode != 0
    assert said in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("os_release", "wanted", "said"),
    [
        ('ID=debian\nVERSION_ID="13"', "13", ""),
        ('ID=debian\nVERSION_ID="12"', "", ""),
        ('ID=debian\nVERSION_ID="12"', "13", "Set the variable debian_version=12"),
        ('ID=debian\nVERSION_ID="11"', "", "docs/tasks/install.md"),
        ("ID=debian", "13", "docs/tasks/install.md"),
        ('ID=ubuntu\nID_LIKE=debian\nVERSION_ID="26.04"\nPRETTY_NAME="Ubuntu 26.04"', "13", "is Ubuntu 26.04, but"),
    ],
)
def test_only_the_wanted_debian_is_a_base(os_release: str, wanted: str, said: str, tmp_path: Path) -> None:
    (tmp_path / "os-release").write_text(os_release)
    command = ["sh", IMAGE / "check-base", wanted, tmp_path / "os-release"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == bool(said)
    assert said in done.stderr


@pytest.mark.delivery
def test_the_ssm_agent_is_installed_only_on_request(checkout: Checkout) -> None:
    for given, asked in (((), False), (("-var", "session_manager=true"), True)):
        done = checkout.packer("console", "-var", SSH_FROM, *given, asked="local.options")
        assert (done.returncode, done.stdout.split()) == (0, LINE.split() + ["--session-manager"] * asked)


@pytest.mark.delivery
@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ((),
         f"session_manager=false agent=1.0.dev0 etcd={PINNED} etcd_from=build key=default root_gib=8 commit=unknown"),
        (("session_manager=true",), "session_manager=true"),
        (("kms_key_id=alias/a",), "key=own"),
        (("etcd=--etcd-mirror https://me:secret@a/?secret --etcd 3.5.33 --sha256 published",),
         "etcd=3.5.33 etcd_from=release"),
        (("etcd=--etcd 3.6", "encrypted=false"), f"etcd={pinned('3.6')} etcd_from=build key=none"),
        ((f"commit={'0' * 300}",), "session_manager=false"),
        (("base_image_id=ami-0abc", "root_volume_gib=30"), "root_gib=30 commit=unknown base=ami-0abc"),
    ],
)  # fmt: skip
def test_the_description_has_versions_and_options(checkout: Checkout, given: tuple[str, ...], expected: str) -> None:
    done = checkout.packer("console", *(f"-var={each}" for each in (SSH_FROM, *given)), asked="local.description")
    description = done.stdout.strip().replace("{{ .SourceAMIName }}", "debian-12-amd64-20261111-2345")
    assert expected in description
    assert "secret" not in description
    assert len(description) <= 255


@pytest.mark.skipif(not shutil.which("apt-get"), reason="needs apt")
@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("sources.list", "deb [trusted=yes] URL bookworm main\ndeb [trusted=yes] URL bookworm-backports main\n"),
        ("sources.list.d/a.sources", f"{SOURCE}Suites: bookworm-backports bookworm bookworm-backports-sloppy\n"),
        ("sources.list.d/a.sources", f"{SOURCE}Suites: bookworm-backports\n\n{SOURCE}Suites: bookworm\n"),
    ],
)
def test_apt_still_updates_when_debian_has_withdrawn_the_backports(file: str, text: str, tmp_path: Path) -> None:
    for folder in ("mirror/dists/bookworm/main/binary-amd64", "etc/apt/sources.list.d", "var/lib/apt/lists/partial"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "mirror/dists/bookworm/main/binary-amd64/Packages").write_text("Package: a\nVersion: 1\n")
    (tmp_path / "etc/apt" / file).write_text(text.replace("URL", f"copy:{tmp_path}/mirror"))
    (tmp_path / "apt.conf").write_text(
        f'Dir "{tmp_path}"; APT::Architectures "amd64"; APT::Sandbox::User "root"; Acquire::Languages "none";'
    )
    environment = {"PATH": os.defpath, "APT_CONFIG": str(tmp_path / "apt.conf")}

    def updates() -> bool:
        return subprocess.run(["apt-get", "update"], env=environment, capture_output=True, check=False).returncode == 0

    assert not updates()
    subprocess.run(["sh", IMAGE / "drop-backports", tmp_path / "etc/apt"], check=True)
    assert updates()
    assert list(tmp_path.glob("var/lib/apt/lists/*_bookworm_main_*"))
    assert "\nsh ./drop-backports\napt update\n" in (IMAGE / "provision").read_text()


@pytest.mark.parametrize("has_agent", [True, False])
def test_the_ssm_agent_of_a_base_image_leaves_no_state(has_agent: bool, tmp_path: Path) -> None:
    """The stand-in for systemctl has an agent that writes until it is stopped, or else no such unit."""
    state, stopped = tmp_path / "ssm", tmp_path / "stopped"
    writes = f"mkdir -p {state}/Vault/Store && echo key >{state}/Vault/Store/EC2RegistrationKey"
    (tmp_path / "systemctl").write_text(f'#!/bin/sh\necho "$*" >{stopped}\n{writes if has_agent else "exit 5"}\n')
    (tmp_path / "systemctl").chmod(0o755)

    subprocess.run(["sh", IMAGE / "reset-ssm-agent", state], env={"PATH": f"{tmp_path}:{os.defpath}"}, check=True)

    assert stopped.read_text() == "stop amazon-ssm-agent.service\n"
    assert list(state.glob("*")) == []
    provision = (IMAGE / "provision").read_text()
    assert provision.index("bash ./install-ssm-agent") < provision.index("\nsh ./reset-ssm-agent\n")


def test_the_template_has_its_security_settings() -> None:
    """Debian's Packer is too old to validate these settings."""
    text = (PACKER / "etcd.pkr.hcl").read_text()
    (options,) = re.findall(r"^  metadata_options \{(.*?)^  \}", text, re.DOTALL | re.MULTILINE)
    assert re.search(r'http_tokens\s+= "required"', options)
    assert re.search(r"http_put_response_hop_limit\s+= 1\n", options)
    assert re.search(r'^  imds_support\s+= "v2\.0"$', text, re.MULTILINE)
    assert re.search(r"^  associate_public_ip_address += !var.private_subnet$", text, re.MULTILINE)
    assert re.search(r'^  ssh_interface += var.private_subnet \? "private_ip" : ""$', text, re.MULTILINE)
    assert re.search(r"^    encrypted\s+= var.encrypted$", text, re.MULTILINE)
    assert re.search(r'^variable "encrypted" \{[^}]*default += true\n', text, re.MULTILINE)
    assert re.findall(r'architecture\s+= "(x86_64|arm64)"\n', text) == ["x86_64", "arm64"]
    assert (
        text.count("owners      = local.has_own_base ? [] : [local.debian]") == text.count("source_ami_filter {") == 2
    )
    assert "access_key" not in text
    assert 'source  = "github.com/hashicorp/amazon"' in (PACKER / "plugins.pkr.hcl").read_text()
    assert text.rindex("/provision") > text.rindex("install-etcd"), "everything is there before it is provisioned"


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ("--packages", "needs a value"),
        ("--etcd", "needs a value"),
        ("now", "unknown argument"),
        ("--packages /nonexistent", "name etcd's line"),
        ("--packages /nonexistent --etcd 3.7 --etcd-mirror file:///nonexistent", "needs --sha256"),
        ("--packages /nonexistent --etcd 3.7", ""),
    ],
)
def test_mistaken_arguments_change_nothing(arguments: str, said: str) -> None:
    done = subprocess.run([IMAGE / "provision", *arguments.split()], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.splitlines()[-1].startswith("provision: ")
    assert said in done.stderr


# ---- the files -------------------------------------------------------------------------------------------------------


def test_neither_agent_nor_etcd_runs_without_the_mount() -> None:
    mount = unit(UNITS / "var-lib-etcd.mount")
    assert mount["Mount"]["Where"] == str(DEFAULTS.etcd.data_root)
    assert mount["Mount"]["What"] == str(data_volume.RUN / "device")
    assert mount["Unit"]["ConditionPathExists"] == f"!{data_volume.RUN / 'root-disk'}" == f"!{ROOT_DISK_CHOSEN}"
    assert mount["Unit"]["Requires"] == mount["Unit"]["After"] == "etcd-data-volume.service"
    for name in ("etcd-asg-agent", "etcd"):
        assert unit(f"{name}.service")["Unit"]["RequiresMountsFor"] == str(DEFAULTS.etcd.data_root)
    service = unit(UNITS / "etcd-data-volume.service")["Service"]
    assert service["RuntimeDirectory"] == data_volume.RUN.name
    assert service["RemainAfterExit"] == "yes"
    assert "install -o root -g root -m 0755 data_volume.py " + service["ExecStart"] in (IMAGE / "provision").read_text()


def test_the_units_of_a_kept_volume_use_the_paths_of_the_agent_and_the_scripts(tmp_path: Path) -> None:
    assert DEFAULTS.volumes.id_file == data_volume.ID_FILE
    assert data_volume.SETTINGS == DEFAULT_PATH
    assert volume_handover.DEVICE == data_volume.RUN / "device"
    for name, file in (("etcd-kept-volume", data_volume.ID_FILE), ("etcd-volume-handover", volume_handover.BEGUN)):
        service = unit(UNITS / f"{name}.service")["Service"]
        assert (Path("/run", service["RuntimeDirectory"]), service["RuntimeDirectoryPreserve"]) == (file.parent, "yes")
    request_handover(tmp_path, "%b")
    (request,) = tmp_path.iterdir()
    assert (
        unit(UNITS / "etcd-volume-handover.path")["Path"]["PathExists"] == f"{DEFAULTS.etcd.data_root}/{request.name}"
    )


@pytest.mark.parametrize("name", ["etcd-kept-volume.service", "etcd-volume-handover.service"])
def test_systemd_rates_the_units_of_a_kept_volume_as_confined(name: str) -> None:
    if not shutil.which("systemd-analyze"):
        pytest.skip("no systemd-analyze here")
    asked = ["systemd-analyze", "security", "--offline=yes", "--threshold=35", "--no-pager", str(UNITS / name)]
    done = subprocess.run(asked, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_filesystem_grows_after_each_mount_and_enlargement_and_no_unit_waits_for_that() -> None:
    name = "etcd-grow-volume.service"
    grow, mount = unit(UNITS / name), unit(UNITS / "var-lib-etcd.mount")
    assert grow["Service"]["ExecStart"].split()[1] == grow["Service"]["ReadWritePaths"] == mount["Mount"]["Where"]
    assert ([key for key, value in mount["Unit"].items() if name in value], "Before" in grow["Unit"]) == (
        ["Wants"],
        False,
    )
    assert name in (IMAGE / "root/etc/udev/rules.d/60-etcd.rules").read_text()


def test_the_image_names_no_volume() -> None:
    """Another blank volume of an instance is not taken for etcd's."""
    assert data_volume.asked_for(IMAGE / "root/etc/etcd-asg-agent/data-volume") is None


def test_every_path_that_the_manifest_skips_has_a_reason() -> None:
    assert all(manifest.SKIPPED.values())
    assert not [path for path in manifest.SKIPPED if path.startswith(("/etc/etcd", "/etc/systemd", "/usr", "/opt"))]


# ---- which volume ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "device"),
    [
        ("", None),
        ("DEVICE=\n", None),
        ("DEVICE=\n#DEVICE=/dev/xvdc\n", None),
        ("# DEVICE=/dev/xvdb\n", None),
        ("DEVICE=/dev/xvdb", "/dev/xvdb"),
        ("DEVICE=/dev/xvdb\nDEVICE=/dev/xvdc\n", "/dev/xvdc"),
        ('  DEVICE = "/dev/xvdb"  \n', "/dev/xvdb"),
        ("DEVICE=none\n", "none"),
        ("DEVICE=None\n", "none"),
        ("DEVICE=/dev/xvdb # not /dev/xvdc\n", "/dev/xvdb"),
        ("DEVICE='/dev/xvdb'\t# it's \"data\"\r\n", "/dev/xvdb"),
        ('DEVICE="kept" # see volumes.kept\n', "kept"),
        ("DEVICE= # /dev/xvdb\n", None),
        ('DEVICE="/dev/xvdb #2"\n', "/dev/xvdb #2"),
        ("DEVICE=/dev/xvdb#2\n", "/dev/xvdb#2"),
        ("DEVICE=/dev/xvdb /dev/xvdc # two\n", "/dev/xvdb /dev/xvdc # two"),
        ("export DEVICE=/dev/xvdb\n", "/dev/xvdb"),
        ("DEVICE=\nexport DEVICE='/dev/xvdb' # appended to the image's file\n", "/dev/xvdb"),
        ("export DEVICE=/dev/xvdb\nDEVICE=/dev/xvdc\n", "/dev/xvdc"),
        ("export DEVICE=/dev/xvdb\nDEVICE=\n", None),
        ("DEVICE=/dev/xvdb\nexport DEVICE=/dev/xvdc\n", "/dev/xvdc"),
    ],
)
def test_the_device_setting_is_parsed(tmp_path: Path, capsys, text: str, device: str | None) -> None:
    (tmp_path / "data-volume").write_text(text)
    assert data_volume.asked_for(tmp_path / "data-volume") == device
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("line", ["device=/dev/xvdc", "/dev/xvdc"])
def test_a_line_of_another_form_selects_no_other_disk(tmp_path: Path, capsys, line: str) -> None:
    (tmp_path / "data-volume").write_text(f"DEVICE=/dev/xvdb\n{line}\n")
    assert data_volume.asked_for(tmp_path / "data-volume") == "/dev/xvdb"
    (warning,) = capsys.readouterr().err.splitlines()
    assert line in warning
    assert "is ignored" in warning


@pytest.mark.parametrize("device", ["xvdzz", "$DISK", "/dev/xvdzz;", "/dev/xvdzz#2"])
def test_a_device_that_is_no_plain_path_gets_the_cause(device: str) -> None:
    with pytest.raises(GivenUp, match="DEVICE takes one whole path"):
        data_volume.found(device, wait_seconds=0)


def test_a_missing_settings_file_names_no_device_and_an_unreadable_one_fails(tmp_path: Path) -> None:
    assert data_volume.asked_for(tmp_path / "absent") is None
    (tmp_path / "folder").mkdir()
    with pytest.raises(GivenUp, match="cannot be read"):
        data_volume.asked_for(tmp_path / "folder")


def test_a_volume_is_searched_under_both_device_names() -> None:
    names = [str(each) for each in data_volume.names_of("/dev/sdf")]
    assert names == ["/dev/sdf", "/dev/xvdf"]
    assert [str(each) for each in data_volume.names_of("/dev/xvdb")] == ["/dev/xvdb", "/dev/sdb"]
    assert len(data_volume.names_of("/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol0abc")) == 1


def test_a_missing_volume_is_an_error() -> None:
    with pytest.raises(GivenUp, match="/dev/xvdzz is not attached after 0 s"):
        data_volume.found("/dev/xvdzz", wait_seconds=0)


def test_without_a_name_nothing_is_done(tmp_path: Path) -> None:
    with pytest.raises(GivenUp, match="DEVICE=/dev/xvdb or DEVICE=none"):
        data_volume.prepare(tmp_path / "absent", tmp_path, wait_seconds=0, dry_run=False)
    assert list(tmp_path.iterdir()) == []


def test_the_root_disk_is_used_where_it_is_asked_for(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("DEVICE=none\n")
    data_volume.prepare(tmp_path / "config", tmp_path, wait_seconds=0, dry_run=True)
    assert not (tmp_path / "root-disk").exists()
    data_volume.prepare(tmp_path / "config", tmp_path, wait_seconds=0, dry_run=False)
    assert (tmp_path / "root-disk").exists()


# ---- which kept volume -----------------------------------------------------------------------------------------------

KEEPS = "[volumes]\nkept = true\n"


@pytest.mark.parametrize(
    ("device", "content", "id_file"),
    [
        ("kept", KEEPS.encode(), data_volume.ID_FILE),
        ("kept", KEEPS.encode("utf-8-sig"), data_volume.ID_FILE),
        ("kept", b'volumes = { kept = true, id_file = "/run/id" }', Path("/run/id")),
        ("/dev/xvdb", b"", None),
        ("/dev/xvdb", b"[volumes]\nkept = false", None),
        ("/dev/xvdb", b"volumes = 1", None),
        ("/dev/xvdb", b"[not toml", None),
        ("none", b"\xff", None),
    ],
)
def test_settings_that_fit_the_device(tmp_path: Path, device: str, content: bytes, id_file: Path | None) -> None:
    (tmp_path / "settings").write_bytes(content)
    assert data_volume.id_file_for(device, tmp_path / "settings") == id_file


@pytest.mark.parametrize("value", ["true", "false", "1", "0", *(f'"{w.title()}"' for w in (*TRUE_WORDS, *FALSE_WORDS))])
def test_the_script_and_the_agent_agree_on_whether_volumes_are_kept(tmp_path: Path, value: str) -> None:
    settings = tmp_path / "settings"
    settings.write_text(f'cluster.name = "prod"\nstorage.bucket = "acme"\nvolumes.kept = {value}')
    kept = load(settings).volumes.kept
    assert data_volume.id_file_for("kept" if kept else "/dev/xvdb", settings) == (data_volume.ID_FILE if kept else None)


@pytest.mark.parametrize(
    ("device", "text", "why"),
    [
        ("kept", "", "does not have volumes.kept = true"),
        ("kept", '[volumes]\nkept = "no"', "does not have volumes.kept = true"),
        ("kept", "[not toml", "cannot be read"),
        ("/dev/xvdb", KEEPS, "DEVICE=/dev/xvdb contradicts"),
        ("none", KEEPS, "DEVICE=none contradicts"),
    ],
)
def test_settings_that_contradict_the_device_prepare_nothing(tmp_path: Path, device: str, text: str, why: str) -> None:
    config, settings, run = tmp_path / "config", tmp_path / "settings", tmp_path / "run"
    config.write_text(f"DEVICE={device}\n")
    settings.write_text(text)
    run.mkdir()
    with pytest.raises(GivenUp, match=why):
        data_volume.prepare(config, run, wait_seconds=0, dry_run=False, settings=settings)
    assert list(run.iterdir()) == []
    assert not data_volume.may_attach(config, settings)


@pytest.mark.parametrize("content", [None, b"", b"/dev/xvdf", b"vol-0a1b2c3d vol-0a1b2c3e", b"\xff"])
def test_an_id_file_without_one_id_is_an_error(tmp_path: Path, content: bytes | None) -> None:
    if content is not None:
        (tmp_path / "id").write_bytes(content)
    with pytest.raises(GivenUp, match="journalctl -u etcd-kept-volume"):
        data_volume.named_in(tmp_path / "id")


# ---- blank or not, by its bytes --------------------------------------------------------------------------------------


@pytest.mark.parametrize("size", [2 * EDGE, 2 * EDGE + 512, 3 * STRIDE, 20 << 30, 64 << 40])
def test_the_regions_cover_both_ends_and_stay_within_the_volume(size: int) -> None:
    regions = list(data_volume.regions(size))
    assert all(offset >= 0 and offset + length <= size for offset, length in regions)
    assert {offset for offset, _ in regions} >= {*range(0, EDGE, MIB), *range(size - EDGE, size, MIB)}
    assert len(regions) <= 2 * EDGE // MIB + data_volume.SAMPLES + 4
    assert sum(length for _, length in regions) <= 2 * EDGE + (data_volume.SAMPLES + 4) * SAMPLE, (
        "in seconds, not hours"
    )


def test_every_copy_of_an_ext4s_superblock_is_looked_for() -> None:
    """sparse_super: at the beginning of groups 1, and of powers of 3, 5 and 7 (ext4's documentation)."""
    read = {offset for offset, _ in data_volume.regions(20 << 30)}
    assert {STRIDE * group for group in (1, 3, 5, 7, 9, 25, 27, 49, 81, 125)} <= read


def test_one_byte_makes_a_zeroed_volume_not_blank(tmp_path: Path) -> None:
    size = 2 * EDGE + MIB
    path = tmp_path / "volume"
    with path.open("w+b") as file:
        file.truncate(size)
        assert data_volume.is_zero(file.fileno(), size)
        os.pwrite(file.fileno(), b"\1", size - 1)
        with pytest.raises(NotBlank, match="it holds data"):
            data_volume.is_zero(file.fileno(), size)


def test_a_read_that_fails_proves_nothing() -> None:
    """Linux answers EIO for the first page of a process, which is never mapped."""
    with Path("/proc/self/mem").open("rb", buffering=0) as nothing, pytest.raises(NotBlank, match="cannot be read"):
        data_volume.is_zero(nothing.fileno(), 4 * EDGE)


def test_a_read_that_ends_early_proves_nothing(tmp_path: Path) -> None:
    path = tmp_path / "volume"
    with path.open("w+b") as file:
        file.truncate(2 * EDGE - 1)
        with pytest.raises(NotBlank, match="cannot be read"):
            data_volume.is_zero(file.fileno(), 2 * EDGE)


@pytest.mark.parametrize(
    ("tags", "ours"),
    [
        ({"TYPE": "ext4", "LABEL": "etcd-data", "USAGE": "filesystem"}, True),
        ({"TYPE": "ext4", "LABEL": "etcd-data", "USAGE": "filesystem", "PTTYPE": "dos"}, False),
        ({"TYPE": "xfs", "LABEL": "etcd-data", "USAGE": "filesystem"}, False),
        ({"TYPE": "ext4", "LABEL": "data", "USAGE": "filesystem"}, False),
        ({"TYPE": "ext4", "USAGE": "filesystem"}, False),
        ({"PTTYPE": "gpt"}, False),
        ({}, False),
    ],
)
def test_etcds_volume_is_an_ext4_with_the_label_and_no_other_signature(tags: dict[str, str], ours: bool) -> None:
    assert Signature(tuple(tags.items())).is_ours() == ours


# ---- random bytes, and what they seem to hold ------------------------------------------------------------------------


def page(**at: bytes) -> bytes:
    """A page of the same random bytes in every run, with others put over them: `_1024=b"H+"`."""
    content = bytearray(random.Random(1).randbytes(data_volume.PAGE))
    for where, text in at.items():
        offset = int(where.removeprefix("_"))
        content[offset : offset + len(text)] = text
    return bytes(content)


@pytest.mark.parametrize(
    ("content", "is_random"),
    [
        (page(), True),
        (page(_0=bytes(512)), False),
        (page(_512=b"\xff" * 512), False),
        (page(_1024=b"2026-12-21 05:00:00 a line of a log\n" * 30), False),
        ((b"2026-12-21 05:00:00 a line of a log\n" * 200)[: data_volume.PAGE], False),
        ("Die Größe ist größer, ".encode() * 200, False),
        (bytes(data_volume.PAGE), False),
    ],
)
def test_written_data_is_not_a_random_page(content: bytes, is_random: bool) -> None:
    assert data_volume.is_random(content[: data_volume.PAGE]) == is_random


def test_text_among_random_bytes_is_found(tmp_path: Path) -> None:
    path, size = tmp_path / "volume", 2 * EDGE
    path.write_bytes(random.Random(2).randbytes(size))
    with path.open("r+b") as file:
        assert not data_volume.is_zero(file.fileno(), size)
        os.pwrite(file.fileno(), b"a log line\n" * 400, size - 5 * MIB)
        with pytest.raises(NotBlank, match=f"near byte {size - 5 * MIB}"):
            data_volume.is_zero(file.fileno(), size)


DISK = (1000).to_bytes(4, "big")
PARTITION = b"\x01GEM" + (2).to_bytes(4, "big") + (900).to_bytes(4, "big")
BEYOND = b"\x01GEM" + (2).to_bytes(4, "big") + (999).to_bytes(4, "big")


@pytest.mark.parametrize(
    ("front", "chance"),
    [
        (page(_450=DISK + PARTITION + bytes(36)), set()),
        (page(_450=DISK + PARTITION * 4), set()),
        (page(_450=DISK + PARTITION + BEYOND + bytes(24)), {"atari"}),
        (page(_450=DISK + PARTITION + b"\x03" + PARTITION[1:] + bytes(24)), {"atari"}),
        (page(_450=DISK + PARTITION + b"\x01G\xe9M" + PARTITION[4:] + bytes(24)), {"atari"}),
        (page(_450=DISK + bytes(48), _1024=b"H+\0\4"), set()),
        (page(_450=DISK + bytes(48), _1024=b"HX\0\5"), set()),
        (page(_450=DISK + bytes(48), _1024=b"H+\0\6"), {"hfsplus"}),
        (page(_450=DISK + bytes(48), _1024=b"BD"), set()),
    ],
)
def test_a_signature_with_impossible_fields_is_a_chance_hit(front: bytes, chance: set[str]) -> None:
    assert data_volume.chance_hits(front) == chance


@pytest.mark.parametrize(
    ("serial", "volume"),
    [
        ("vol0123456789abcdef0\n", "vol-0123456789abcdef0"),
        ("vol-0a1b2c3d  ", "vol-0a1b2c3d"),
        ("AWS012", None),
        ("", None),
    ],
)
def test_a_volumes_id_is_the_disks_serial_number(tmp_path: Path, serial: str, volume: str | None) -> None:
    assert data_volume.volume_id(tmp_path) is None
    (tmp_path / "device").mkdir()
    (tmp_path / "device/serial").write_text(serial)
    assert data_volume.volume_id(tmp_path) == volume
