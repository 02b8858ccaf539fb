#!/usr/bin/env python3
"""Builds etcd, etcdctl and etcdutl from their Go modules, and packs them with an SBOM and their licences.

LINE/go.mod pins one release of each line, and LINE/go.sum verifies every module. Go itself is downloaded as a module
too, and toolchain.sum verifies it. So no Go must be installed, and the proxy need not be trusted.
Each archive is built once: .cache/etcd-builds, or ETCD_BUILDS_DIR, keeps it until a pin changes.

GOPROXY names your own proxy, and GOAUTH how to log in to it, as do the settings of an installed Go.
It runs on Linux and macOS.
"""

import argparse
import base64
import gzip
import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

# An older Python must be able to parse this file, but cannot parse the modules below.
if sys.version_info < (3, 15):  # noqa: UP036 (find-python names a newer one, or says how to get it)
    finder = Path(__file__).resolve().parents[1] / "package/find-python"
    os.execl("/bin/sh", "sh", "-c", 'python=$("$0") && exec "$python" "$@"', finder, *sys.argv)  # noqa: S606
sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from packer.etcd import contents, proxies

PINS = Path(__file__).resolve().parent
STORE = Path(os.environ.get("ETCD_BUILDS_DIR") or PINS.parents[1] / ".cache/etcd-builds")

ARCHES = {"x86_64": "amd64", "aarch64": "arm64", "arm64": "arm64"}
"""Go's name for each `uname -m`."""
PROGRAMS = {"etcd": "server", "etcdctl": "etcdctl", "etcdutl": "etcdutl"}
"""For each program, the name that `go build` gives it."""
SBOM = "sbom.cdx.json"
LICENCES = "licenses.txt"
"""Both are in the archive, beside the programs."""
FLAGS = ("-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-gcflags=all=-dwarf=false")
"""No path or commit of this machine gets in. Debug information would only slow the build: stack traces keep names."""

SETTING_OF_GO = re.compile(r"GO(?!GC$)(_\w+|[A-Z0-9]+)")
"""Not GOGC, which only changes the speed, and not GOOGLE_APPLICATION_CREDENTIALS, which a login may need."""


class Failed(Exception):
    """The build cannot go on. The message says why, and what to do."""


def lines() -> list[str]:
    return sorted(each.parent.name for each in PINS.glob("*/go.mod"))


def version_of(line: str) -> str:
    (version,) = re.findall(r"go\.etcd\.io/etcd/server/v3 v(\S+)", (PINS / line / "go.mod").read_text())
    return str(version)


def stored(line: str, arch: str) -> Path:
    """Return where the archive is kept once it is built. The folder's name is a digest of all that shapes it."""
    pins = (PINS / line / "go.mod", PINS / line / "go.sum", PINS / "toolchain.sum")
    digest = hashlib.sha256(b"".join(each.read_bytes() for each in pins) + " ".join(FLAGS).encode())
    return STORE / digest.hexdigest()[:16] / f"etcd_{version_of(line)}_{arch}.tar.gz"


def sbom_of(archive: Path) -> Path:
    return archive.with_name(f"{archive.name}.cdx.json")


def build(line: str, arch: str, work: Path) -> None:
    """Build the archive that `stored` names, and then its SBOM. Each appears complete or not at all."""
    sources = proxies.Proxies.of_this_machine()
    go = _toolchain(work, sources)

    # A variable such as GOFLAGS or GOAMD64 would change the programs, and another Go's settings would not fit.
    inherited = {name: value for name, value in os.environ.items() if not SETTING_OF_GO.fullmatch(name)}
    environment = inherited | {
        "CGO_ENABLED": "0",
        "GOARCH": arch,
        "GOCACHE": str(work / "compiled"),
        "GOENV": "off",
        "GOFLAGS": "-mod=readonly -modcacherw",
        "GOOS": "linux",
        "GOPATH": str(work / "modules"),
        "GOTOOLCHAIN": "local",
        "GOWORK": "off",
        **sources.for_go(),
    }

    def run_go(verb: str, *arguments: str) -> str:
        command = [str(go), verb, "-C", str(PINS / line), *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            errors = re.sub(r"(?m)^go: downloading .*\n", "", sources.without_secrets(done.stderr))
            raise Failed(f"{errors}etcd was not built: see Go's message above. {proxies.ADVICE}")
        return done.stdout

    _say(f"etcd {version_of(line)} for {arch}: building it from its Go modules, which takes a few minutes, once")
    with TemporaryDirectory(dir=work) as folder:
        run_go("build", *FLAGS, "-o", f"{folder}/", "tool")
        programs = {}
        for name, built_as in PROGRAMS.items():
            file = Path(folder, built_as)
            programs[name] = contents.Program(file, json.loads(run_go("version", "-m", "-json", str(file))))

        try:
            licences = contents.licences(run_go("list", "-deps", contents.LIST_PACKAGES, "tool").splitlines())
        except contents.NoLicence as module:
            raise Failed(
                f"etcd was not packed: {module} has no licence file, so it may not be passed on. "
                "If that file has an unusual name, add the name to packer/etcd/contents.py."
            ) from None
        sbom = contents.sbom(version_of(line), arch, programs)
        files = {name: program.file.read_bytes() for name, program in programs.items()}
        _pack(files | {SBOM: sbom, LICENCES: licences}, stored(line, arch))


def _toolchain(work: Path, sources: proxies.Proxies) -> Path:
    """Return the pinned `go`. Download it into this folder, unless it is there."""
    host = f"{platform.system().lower()}-{ARCHES.get(platform.machine(), platform.machine())}"
    pinned = re.search(rf"^(\S+) (\S+\.{host}) (\S+)$", (PINS / "toolchain.sum").read_text(), re.MULTILINE)
    if pinned is None:
        raise Failed(f"etcd cannot be built on {host}. Use Linux or macOS, on amd64 or arm64.")
    module, version, checksum = pinned.groups()
    folder = work / version
    if folder.exists():
        return folder / "bin/go"

    _say(f"downloading Go ({version.partition('-')[2]})")
    with TemporaryDirectory(dir=work) as new:
        file = Path(new, "go.zip")
        sources.download(f"{module}/@v/{version}.zip", file)
        if module_checksum(file) != checksum:
            raise Failed(
                f"The downloaded Go does not have the checksum {checksum}, so it was not run. "
                "It was damaged or altered on its way: check the proxy before you try again."
            )
        with zipfile.ZipFile(file) as archive:
            archive.extractall(new)  # noqa: S202 (its checksum covers every name)

        # A module can hold neither file modes nor the go.mod of another module.
        unpacked = Path(new, f"{module}@{version}")
        for program in (*unpacked.glob("bin/*"), *unpacked.glob("pkg/tool/*/*")):
            program.chmod(0o755)
        for renamed in list(unpacked.rglob("_go.mod")):
            renamed.rename(renamed.with_name("go.mod"))
        unpacked.rename(folder)
    return folder / "bin/go"


def module_checksum(file: Path) -> str:
    """Return a module's checksum as go.sum states it, or "" if the file is no complete archive."""
    try:
        with zipfile.ZipFile(file) as archive:
            names = sorted(archive.namelist())
            listing = "".join(f"{hashlib.sha256(archive.read(name)).hexdigest()}  {name}\n" for name in names)
    except zipfile.BadZipFile:
        return ""
    return "h1:" + base64.b64encode(hashlib.sha256(listing.encode()).digest()).decode()


def _pack(files: Mapping[str, bytes], archive: Path) -> None:
    """Write the archive without this machine's time and owners, so that a second build gives the same file."""
    archive.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=archive.parent) as folder:
        new = Path(folder, archive.name)
        with gzip.GzipFile(new, "wb", compresslevel=6, mtime=0) as packed, tarfile.open(None, "w", packed) as tar:
            for name, content in files.items():
                entry = tarfile.TarInfo(name)
                entry.mode = 0o755 if name in PROGRAMS else 0o644
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
        sbom_of(new).write_bytes(files[SBOM])
        new.replace(archive)
        sbom_of(new).replace(sbom_of(archive))


def _say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("line", choices=lines())
    parser.add_argument(
        "--arch", action="append", choices=("amd64", "arm64"), help="may be repeated (default: this machine's)"
    )
    parser.add_argument(
        "--into", type=Path, required=True, metavar="DIR", help="gets etcd_VERSION_ARCH.tar.gz, and its SBOM"
    )
    parser.add_argument(
        "--work", type=Path, metavar="DIR", help="keeps Go and its caches for one build at a time (default: none does)"
    )
    given = parser.parse_args()

    given.into.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(prefix="etcd-build-") as temporary:
        work = (given.work or Path(temporary)).absolute()
        work.mkdir(parents=True, exist_ok=True)
        for arch in given.arch or [ARCHES.get(platform.machine(), platform.machine())]:
            archive = stored(given.line, arch)
            if not (archive.exists() and sbom_of(archive).exists()):
                build(given.line, arch, work)
            shutil.copy(sbom_of(archive), given.into)
            print(shutil.copy(archive, given.into))


if __name__ == "__main__":
    try:
        main()
    except (Failed, proxies.Failed, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
