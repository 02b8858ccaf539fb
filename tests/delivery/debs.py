"""A .deb without files, for tests in which nothing installs it."""

import io
import tarfile
from pathlib import Path

from agent import __version__

VERSION = f"{__version__.replace('.dev', '~dev')}-1"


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
