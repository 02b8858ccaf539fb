"""Gets what an image installs: the agent's package, ready or built from this checkout, and etcd. It needs no AWS."""

import io
import re
import shutil
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from tempfile import gettempdir

from deploy.disk import Need
from deploy.programs import ROOT, Failed, missing, output, run

OPTION = "a ready .deb of this checkout's version (default: build one)"
UNREADABLE = (ValueError, KeyError, EOFError, tarfile.TarError)
"""What reading a file raises that is no complete .deb."""
AR_MAGIC = b"!<arch>\n"
AR_HEADER_BYTES = 60
ETCD_BUILD_MB = 1200
"""Go, etcd's modules and what is compiled of them. The build deletes all that when it ends."""


def space(ready: Path | None, etcd_line: str | None) -> list[Need]:
    """Return the disk space that `get` needs."""
    needs = [Need(ROOT / "dist", 100)]
    if not ready:
        needs += [Need(ROOT / ".cache/package", 450), Need(Path(gettempdir()), 450)]
    if etcd_line:
        needs += [Need(ROOT / ".cache/etcd-builds", 25), Need(Path(gettempdir()), ETCD_BUILD_MB)]
    return needs


def obstacles(ready: Path | None, architecture: str | None) -> Iterator[str]:
    """Yield each reason why `get` would fail, or return a package that does not fit. None: any architecture."""
    try:
        if ready:
            _require_fit(ready, architecture)
        else:
            yield from missing("awk", "find", "gzip")
            output(ROOT / "packer/package/find-python")
    except Failed as error:
        yield str(error)


def get(ready: Path | None, architecture: str, etcd_line: str | None) -> Path:
    """Return a folder with only this package, and etcd if a line is given. Packer would upload all of dist/packages."""
    folder = ROOT / "dist" / f"image-{architecture}.package"
    content = ready.read_bytes() if ready else None  # it may be in that folder
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    if content is None:
        run("packer/package/build", "--target", "deb", "--arch", architecture, "--into", folder)
    else:
        (folder / f"etcd-asg-agent_{_version()}_{architecture}.deb").write_bytes(content)
    if etcd_line:
        run(sys.executable, "packer/etcd/build.py", etcd_line, "--arch", architecture, "--into", folder)
    return folder


def _version() -> str:
    """Return the version of the package that this checkout builds."""
    (agent,) = re.findall(r'^__version__ = "(.*)"$', (ROOT / "agent/__init__.py").read_text("utf-8"), re.MULTILINE)
    return f"{agent.replace('.dev', '~dev')}-1"


def _require_fit(file: Path, architecture: str | None) -> None:
    """Raise Failed for any other package. The image's units and the Terraform module come from this checkout."""
    advice = "pass the right one as --package, or leave that out to build it"
    try:
        fields = _control_fields(file)
    except OSError as error:
        raise Failed(f"{file} cannot be read ({error.strerror}): {advice}") from None
    except UNREADABLE:
        raise Failed(f"{file} is not a complete .deb of etcd-asg-agent: {advice}") from None
    found = [fields.get(name, "?") for name in ("Package", "Version", "Architecture")]
    needed = ["etcd-asg-agent", _version(), architecture or found[-1]]
    if found != needed:
        raise Failed(f"{file} has {' '.join(found)}, but this image needs {' '.join(needed)}: {advice}")


def _control_fields(file: Path) -> dict[str, str]:
    """Return what `dpkg-deb --field` prints, which most laptops lack."""
    members = _ar_members(file)
    if not any(name.startswith("data.tar") for name in members):
        raise ValueError("no files")
    with tarfile.open(fileobj=io.BytesIO(members["control.tar.gz"])) as archive:
        control = archive.extractfile("./control")
        text = control.read().decode() if control else ""
    return dict(re.findall(r"^([\w-]+): (.*)$", text, re.MULTILINE))


def _ar_members(file: Path) -> dict[str, bytes]:
    members = {}
    with file.open("rb") as archive:
        if archive.read(len(AR_MAGIC)) != AR_MAGIC:
            raise ValueError("no ar archive")
        while header := archive.read(AR_HEADER_BYTES):
            name = header[:16].decode().rstrip(" /")
            size = int(header[48:58])
            members[name] = archive.read(size)
            if len(members[name]) != size:
                raise ValueError("cut off")
            archive.read(size % 2)
    return members
