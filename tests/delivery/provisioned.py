"""Makes an image of a bare Debian with the template's own provisioners, run by Packer; then again, and once more anew.

`make delivery` runs it before its tests, which then need no network: what is left is the image, and beside it what
Packer said and what the image was: after the first and the second run on one machine, and after the first on another.
etcd is the build beside the package. A last run takes that of `make etcd` instead, packed like an official release.
The tree `downloaded` is a bare one with the packages that docs/tasks/install.md needs in apt's cache.
Here alone the package registries are reached.

Packer's builder is `null`: a machine that is there already, reached by SSH, in the place of one on EC2.
It is like a company's own base image: it has its own SSH user, and executes nothing in /tmp.
"""

import argparse
import re
import shutil
import subprocess
from pathlib import Path

from tests.delivery.booted import Booted, booted, copied
from tests.delivery.paths import DEBIANS, OLD_PACKER, PACKAGES, Debian
from tests.delivery.releases import Releases
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.manual.pages import blocks_to_run

PACKER = ROOT / "packer"
NAME = "etcd-asg-agent-image"
SSH_PORT = 2222
SSH_USER = "builder"
MIRROR = "srv/etcd-releases"

BASE = ("openssh-server", "sudo", "needrestart", "gpgv")
"""What a bare tree lacks: what Packer needs of Debian's images for EC2, needrestart, which Ubuntu's have, and the
program that `provision --session-manager` installs for the SSM Agent's signature."""

CLOUD_INIT = '#!/bin/sh\n[ "$1" != status ] || exit 2\n'
"""Stands in for a cloud-init that has finished with warnings."""

ON_EC2 = re.compile(
    r'^source "amazon-ebs" "debian" \{.*?^\}\n|^  source "amazon-ebs\.debian" \{.*?^  \}\n', re.DOTALL | re.MULTILINE
)


def template(key: Path) -> str:
    """The template, for a machine that is there already."""
    text, sources = ON_EC2.subn("", (PACKER / "etcd.pkr.hcl").read_text())
    assert sources == 3
    there = f"""
source "null" "debian" {{
  ssh_host             = "127.0.0.1"
  ssh_port             = {SSH_PORT}
  ssh_username         = local.ssh_username
  ssh_private_key_file = "{key}"
}}
"""
    return text.replace("build {\n", there + '\nbuild {\n  source "null.debian" {\n    name = "amd64"\n  }\n', 1)


def use_a_mirror_list(apt: Path) -> None:
    """Move the mirror's URL out of the sources, as in Debian's images for EC2."""
    sources = (apt / "sources.list").read_text()
    mirror = re.findall(r"\S+://\S+/debian(?= )", sources)[0]
    (apt / "mirrors").mkdir()
    (apt / "mirrors/debian.list").write_text(f"{mirror}\n")
    (apt / "sources.list").write_text(sources.replace(f"{mirror} ", "mirror+file:///etc/apt/mirrors/debian.list "))


class ImageBuilder:
    """Runs Packer. `here` gets the temporary files."""

    def __init__(self, debian: Debian, here: Path) -> None:
        self.debian = debian
        self.here = here
        self.key = here / "key"
        shutil.copytree(PACKER / "image", here / "packer/image")
        shutil.copy(PACKER / "install-etcd", here / "packer")
        shutil.copytree(ROOT / "systemd/volumes", here / "systemd/volumes")
        shutil.copytree(PACKAGES, here / "dist/packages")
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key], check=True)
        (here / "packer/etcd.pkr.hcl").write_text(template(self.key))
        etcd = versions.default()
        self.releases = Releases(here / "releases")
        checksum = self.releases.pack(str(etcd), etcd.folder)
        self.from_release = f"--etcd {etcd} --sha256 {checksum} --etcd-mirror file:///{MIRROR}"

    def base(self, name: str) -> Path:
        """A bare Debian with what Packer needs: an SSH server, and a user with sudo."""
        root = copied(self.debian.tree, self.here / name)
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost {NAME}\n")
        (root / "usr/local/bin/cloud-init").write_text(CLOUD_INIT)
        (root / "usr/local/bin/cloud-init").chmod(0o755)
        use_a_mirror_list(root / "etc/apt")
        for command in (
            ("apt-get", "update", "-q"),
            ("apt-get", "install", "-q", "-y", "--no-install-recommends", *BASE),
            ("useradd", "--create-home", "--shell", "/bin/bash", SSH_USER),
            ("install", "-d", "-o", SSH_USER, "-m", "0700", f"/home/{SSH_USER}/.ssh"),
        ):
            subprocess.run(["chroot", root, *command], check=True, capture_output=True)
        (root / "etc/sudoers.d/packer").write_text(f"{SSH_USER} ALL=(ALL) NOPASSWD:ALL\n")
        (root / "etc/ssh/sshd_config.d/here.conf").write_text(f"Port {SSH_PORT}\nListenAddress 127.0.0.1\n")
        shutil.copy(self.key.with_suffix(".pub"), root / f"home/{SSH_USER}/.ssh/authorized_keys")
        shutil.copytree(self.releases.root, root / MIRROR)
        return root

    def build(self, machine: Booted, run: str) -> None:
        """`packer build … packer`, as docs/tasks/image.md has it.

        What it said and the manifest that it brought back are kept under the run's name.
        """
        machine.run("ssh-keygen", "-A")  # cloud-init's work at the first boot; provision takes them away again
        machine.run("systemctl", "restart", "ssh.service")
        machine.run("mount", "-o", "remount,bind,noexec", "/tmp")
        given = {
            "ssh_from": '["127.0.0.1/32"]',
            "debian_version": self.debian.target.removeprefix("debian"),
            "base_image_id": "ami-0abc",
            "ssh_username": SSH_USER,
            "etcd": self.from_release if run == "release" else f"--etcd {versions.default_line()}",
        }
        done = subprocess.run(
            [
                OLD_PACKER,
                *("build", "-color=false"),
                *(f"-var={name}={value}" for name, value in given.items()),
                "packer",
            ],
            cwd=self.here,
            env={"PATH": "/usr/bin:/bin", "HOME": str(self.here), "CHECKPOINT_DISABLE": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        (self.debian.folder / f"image.{run}.log").write_text(done.stdout)
        assert done.returncode == 0, done.stdout + done.stderr
        (self.here / "dist/image-amd64.manifest").rename(self.debian.folder / f"image.{run}.manifest")


def download_for_the_install_page(debian: Debian) -> None:
    """Run the page's apt-get commands in a bare tree, but only as far as downloading."""
    subprocess.run(["rm", "-rf", debian.downloaded], check=True)
    root = copied(debian.tree, debian.downloaded)
    shutil.copytree(PACKAGES, root / "root/dist/packages")
    (block,) = blocks_to_run("install.md#2-install-it-in-your-image")
    for command in (each for each in block.commands if each.startswith("apt-get ")):
        script = f"cd /root && {command.replace(' install ', ' install --download-only ')}"
        subprocess.run(["chroot", root, "sh", "-c", script], check=True, capture_output=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", choices=DEBIANS, help="its folder has the tree and the package, and gets the image")
    parser.add_argument("--once", action="store_true", help="make only the image, and nothing to compare it with")
    wanted = parser.parse_args()
    debian = DEBIANS[wanted.target]
    if wanted.once:
        machines = {"machine": ("first",)}
    else:
        machines = {"machine": ("first", "second"), "another": ("anew", "release")}
    download_for_the_install_page(debian)
    here = debian.folder / "image.making"
    subprocess.run(["rm", "-rf", here, debian.image], check=True)
    here.mkdir()
    builder = ImageBuilder(debian, here)
    for name, runs in machines.items():
        with booted(builder.base(name), NAME) as machine:
            for run in runs:
                builder.build(machine, run)
    (here / "machine").rename(debian.image)
    subprocess.run(["rm", "-rf", here], check=True)


if __name__ == "__main__":
    main()
