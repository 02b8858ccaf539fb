"""packer/image/install-ssm-agent on the booted image, with a stand-in for AWS's package and a key of the test's own."""

import re
import shutil
import subprocess

import pytest

from tests.delivery.booted import booted, layered
from tests.delivery.marks import ON_THE_IMAGE
from tests.delivery.paths import PACKER

pytestmark = ON_THE_IMAGE

SCRIPT = PACKER / "image/install-ssm-agent"
AWS_KEY = PACKER / "image/ssm-agent.asc"
UNIT = "amazon-ssm-agent.service"
STAND_IN = {
    "DEBIAN/control": "Package: amazon-ssm-agent\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n",
    "DEBIAN/postinst": f"#!/bin/sh\nsystemctl enable {UNIT}\nsystemctl start {UNIT}\nsystemctl daemon-reload\n",
    f"lib/systemd/system/{UNIT}": "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n",
}
"""Like AWS's package, it starts its service without asking policy-rc.d."""


@pytest.fixture
def gpg(tmp_path_factory):
    home = tmp_path_factory.mktemp("gpg")
    command = ["gpg", "--homedir", home, "--batch"]
    yield lambda *more: subprocess.run([*command, *more], capture_output=True, text=True, check=True).stdout
    subprocess.run(["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=True)


def test_the_key_is_the_one_that_the_script_names(gpg):
    (named,) = re.findall(r"is the key ([0-9A-F ]+)\.", SCRIPT.read_text())
    shown = gpg("--with-colons", "--show-keys", AWS_KEY)
    assert re.findall(r"^fpr:+(\w+)", shown, re.MULTILINE) == [named.replace(" ", "")]


def test_only_a_signed_package_is_installed_and_it_starts_at_the_next_boot(debian, gpg, tmp_path):
    for name, text in STAND_IN.items():
        (tmp_path / "package" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "package" / name).write_text(text)
    (tmp_path / "package/DEBIAN/postinst").chmod(0o755)
    (version,) = re.findall(r"^VERSION=(.+)", SCRIPT.read_text(), re.MULTILINE)
    with layered(debian.image, tmp_path / "machine") as root, booted(root, "etcd-asg-agent-ssm") as machine:

        def install():
            return machine.run("env", "SSM_AGENT_RELEASE_URL=file:///srv", "bash", f"/srv/{SCRIPT.name}", check=False)

        def assert_refused(why):
            done = install()
            assert done.returncode == 1
            assert why in done.stderr
            assert machine.show(UNIT, "LoadState") == "not-found"

        shutil.copy(SCRIPT, root / "srv")
        shutil.copy(AWS_KEY, root / "srv")
        arch = machine.run("dpkg", "--print-architecture").stdout.strip()
        package = root / f"srv/{version}/debian_{arch}/amazon-ssm-agent.deb"
        package.parent.mkdir(parents=True)
        subprocess.run(["dpkg-deb", "--build", tmp_path / "package", package], check=True, capture_output=True)
        assert_refused("cannot download")

        gpg("--passphrase", "", "--quick-generate-key", "test", "rsa2048")
        gpg("--detach-sign", package)
        assert_refused("is not signed with the key")

        (root / "srv" / AWS_KEY.name).write_text(gpg("--armor", "--export"))
        signed = package.read_bytes()
        package.write_bytes(signed + b"\n")
        assert_refused("BAD signature")

        package.write_bytes(signed)
        done = install()
        assert done.returncode == 0, done.stderr
        assert machine.show(UNIT, "ActiveState") == "inactive"
        machine.power_off()
        machine.boot()
        assert machine.show(UNIT, "ActiveState") == "active"
