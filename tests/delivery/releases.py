"""A site of etcd releases in a folder, laid out like the official one, and stand-ins for the builds of packer/etcd."""

import hashlib
import platform
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

from packer.etcd import build

ARCH = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), "unknown")


def fake_etcd(folder: Path, version: str) -> Path:
    """Three commands that say that they are etcd of this version."""
    folder.mkdir(parents=True, exist_ok=True)
    for tool in ("etcd", "etcdctl", "etcdutl"):
        (folder / tool).write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
        (folder / tool).chmod(0o755)
    return folder


def fake_build(folder: Path, version: str, documents: tuple[str, ...] = (build.SBOM, build.LICENCES)) -> Path:
    """Write an archive and its SBOM as packer/etcd/build.py does, and return the archive."""
    archive = folder / f"etcd_{version}_{ARCH}.tar.gz"
    folder.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory() as programs, tarfile.open(archive, "w:gz") as tar:
        for name in documents:
            Path(programs, name).write_text(f"{name} of {version}")
        for program in fake_etcd(Path(programs), version).iterdir():
            tar.add(program, program.name)
    build.sbom_of(archive).write_text("{}")
    return archive


def as_if_built(store: Path) -> None:
    """Fill a folder for ETCD_BUILDS_DIR with fake builds, so that no Go is downloaded and nothing is compiled."""
    for line in build.lines():
        archive = fake_build(store / build.stored(line, ARCH).parent.name, build.version_of(line))
        for arch in {"amd64", "arm64"} - {ARCH}:
            other = archive.with_name(build.stored(line, arch).name)
            other.symlink_to(archive)
            build.sbom_of(other).symlink_to(build.sbom_of(archive))


class Releases:
    """A site of releases on disk, as curl can read it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.url = f"file://{root}"

    def publish(self, version: str, really: str | None = None) -> str:
        """Returns the archive's SHA-256. `really`: what the binary inside says of itself."""
        return self.pack(version, fake_etcd(self.root / "build" / version, really or version))

    def pack(self, version: str, binaries: Path) -> str:
        """Publishes a folder as this release, with its SHA256SUMS. Returns the archive's SHA-256."""
        archive = self.archive(version)
        archive.parent.mkdir(parents=True)
        with tarfile.open(archive, "w:gz", compresslevel=1) as tar:
            tar.add(binaries, archive.name.removesuffix(".tar.gz"))
        checksum = hashlib.sha256(archive.read_bytes()).hexdigest()
        sums = f"{'0' * 64}  etcd-v{version}-darwin-{ARCH}.zip\n{checksum}  {archive.name}\n"
        archive.with_name("SHA256SUMS").write_text(sums)
        return checksum

    def archive(self, version: str) -> Path:
        return self.root / f"v{version}" / f"etcd-v{version}-linux-{ARCH}.tar.gz"
