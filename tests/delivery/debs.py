"""A .deb without files, for tests in which nothing installs it, and the Debian that packages lead to."""

import io
import tarfile
from pathlib import Path

from agent import __version__

VERSION = f"{__version__.replace('.dev', '~dev')}-1~debian13"

DEBIAN_CHOICES = [
    ("13", {}, "13"),
    ("12", {}, "12"),
    ("12 13", {}, "13"),
    ("12 13", {"debian_version": "12"}, "12"),
    ("12 13", {"base_image_version": "20250520-2118"}, "12"),
    ("12 13", {"base_image_version": "20261123-2671", "debian_version": "13"}, "13"),
    ("13", {"base_image_version": "20261123-2671"}, "13"),
]
"""The versions that have a package, the variables, and the version that both Packer and `deploy/image` choose."""

BESIDE_A_LEFTOVER = (
    "etcd-asg-agent_0.7.0-1~debian13_amd64.deb",
    f"etcd-asg-agent_{VERSION.replace('debian13', 'debian12')}_amd64.deb",
)
"""An earlier release's package for Debian 13, and this checkout's for Debian 12."""


def empty_deb(file: Path, name: str = "etcd-asg-agent", version: str = VERSION, architecture: str = "amd64") -> Path:
    control = f"Package: {name}\nVersion: {version}\nArchitecture: {architecture}\n".encode()
    members = {"debian-binary": b"2.0\n", "control.tar.gz": _tar({"./control": control}), "data.tar.gz": _tar({})}
    with file.open("wb") as archive:
        archive.write(b"!<arch>\n")
        for member, content in members.items():
            archive.write(f"{member:16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n".encode())
            archive.write(content + b"\n" * (len(content) % 2))
    return file


def _tar(files: dict[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()
