"""Lays out the CPython that the packages carry, from conda-forge's builds. It runs nothing of the target processor.

interpreter.py lock                             prints python.lock, with the newest builds
interpreter.py install ARCH CACHE FOLDER SBOM   fills FOLDER, and adds its packages to the file SBOM
"""

import asyncio
import hashlib
import json
import os
import re
import shutil
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import rattler
from rattler.exceptions import InvalidUrlError
from rattler.package_streaming import download_bytes

LOCK = Path(__file__).with_name("python.lock")
PREFIX = "/opt/etcd-asg-agent/python"
PYTHON = "python 3.15.* *_cp315"  # not cp315t, for which the libraries have no wheels
SUBDIRS = {"amd64": rattler.Subdir("linux-64"), "arm64": rattler.Subdir("linux-aarch64")}
GLIBC = "2.28"  # system_libraries.py refuses a build that needs a newer one

CARRIED = {
    "python": "python:python",
    "bzip2": "bzip:bzip2",
    "libexpat": "libexpat_project:libexpat",
    "libffi": "libffi_project:libffi",
    "liblzma": "tukaani:xz",
    "libmpdec": None,
    "libzlib": "zlib:zlib",
    "openssl": "openssl:openssl",
    "zstd": "facebook:zstandard",
}
"""conda-forge's packages, each with the vendor and product by which scanners find its advisories.

SQLite is the system's, because conda-forge's needs 15 MB of ICU on arm64.
"""

RUNS = re.compile(r"bin/python3(\.\d\d)?|lib/lib[^/]+\.so\.[\d.]+|lib/python3\.\d\d/.+")
"""The interpreter, the shared libraries and the standard library. The rest is for compilers, or other programs."""

UNUSED = re.compile(
    r"lib/python3\.\d\d/(config-|curses|ensurepip|idlelib|pydoc_data|site-packages|test|tkinter|turtle|venv)"
    r"|lib/python3\.\d\d/lib-dynload/(_ctypes_test|_curses|_test|_tkinter|_uuid|_?xx|readline)"
    r"|.*(__pycache__|\.orig$)"
)
"""What no daemon needs of the standard library. Without it, Python needs no Tk, ncurses, libedit or libuuid."""

WAYS_TO_CONDA_FORGE = (
    "Behind a proxy, set https_proxy, and SSL_CERT_FILE if it has a CA of its own. "
    "For a mirror, set CONDA_CHANNEL_ALIAS to the URL that has the folder conda-forge."
)


@dataclass(frozen=True)
class Archive:
    """One line of the lock."""

    sha256: str
    path: Path  # below the channel, such as linux-64/zstd-1.5.7-hb78ec9c_7.conda


def channel() -> rattler.Channel:
    """Return conda-forge, or a mirror of it, which conda's own variable names."""
    mirror = os.environ.get("CONDA_CHANNEL_ALIAS")
    try:
        return rattler.Channel("conda-forge", rattler.ChannelConfig(mirror) if mirror else None)
    except InvalidUrlError:
        sys.exit("build: CONDA_CHANNEL_ALIAS is no URL such as https://HOST/PATH. In a login, write / as %2F.")


# ---- lock ----------------------------------------------------------------------------------------------------------


async def print_lock() -> None:
    name, version = rattler.PackageName("__glibc"), rattler.Version(GLIBC)
    glibc = rattler.GenericVirtualPackage(name, version, rattler.BuildString("0"))
    unix = rattler.GenericVirtualPackage(rattler.PackageName("__unix"), rattler.Version("0"), rattler.BuildString("0"))
    for subdir in SUBDIRS.values():
        records = await rattler.solve(
            [channel()], [PYTHON], platforms=[subdir, "noarch"], virtual_packages=[glibc, unix]
        )
        by_name = {record.name.normalized: record for record in records}
        for record in (by_name[name] for name in CARRIED):
            assert record.sha256 is not None
            print(f"{record.sha256.hex()}  {subdir}/{record.file_name}")


def locked(subdir: rattler.Subdir) -> list[Archive]:
    archives = (Archive(sha256, Path(path)) for sha256, path in map(str.split, LOCK.read_text().splitlines()))
    return [archive for archive in archives if archive.path.parent.name == str(subdir)]


# ---- install -------------------------------------------------------------------------------------------------------


async def fetched(archive: Archive, cache: Path) -> Path:
    """Return the archive's file in the cache. It has the locked checksum, also after an interrupted download."""
    file = cache / archive.path
    if file.exists() and hashlib.sha256(file.read_bytes()).hexdigest() == archive.sha256:
        return file

    client = rattler.Client.default_client(timeout=600)
    try:
        content = await download_bytes(client, f"{channel().base_url}{archive.path}")
    except RuntimeError as error:
        cause = re.sub(r"\w+://[^\s)]*", "…", str(error))  # a mirror's URL may have a token in its path
        sys.exit(f"build: {archive.path} cannot be downloaded from conda-forge ({cause}). {WAYS_TO_CONDA_FORGE}")
    if hashlib.sha256(content).hexdigest() != archive.sha256:
        sys.exit(f"build: {archive.path} does not have the checksum of python.lock: the server or a proxy altered it")

    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    return file


async def make_environment(subdir: rattler.Subdir, cache: Path, environment: Path) -> None:
    """Install the locked archives whole, as conda would. They are unpacked beside the environment."""
    files = [await fetched(archive, cache) for archive in locked(subdir)]
    await rattler.install(
        [await rattler.RepoDataRecord.from_package_archive(file) for file in files],
        target_prefix=environment,
        alternative_target_prefix=PREFIX,  # written into the files, such as OpenSSL's path to the trusted CAs
        cache_dir=environment.with_name("unpacked"),
        platform=subdir,
        show_progress=False,
    )


def install(subdir: rattler.Subdir, cache: Path, folder: Path) -> list[rattler.PrefixRecord]:
    """Fill the folder with what runs and its licences, and return the record of each package."""
    with TemporaryDirectory() as scratch:
        environment = Path(scratch, "environment")
        asyncio.run(make_environment(subdir, cache, environment))

        records = [rattler.PrefixRecord.from_path(each) for each in sorted(environment.glob("conda-meta/*.json"))]
        for record in records:
            _copy_what_runs(record.files, environment, folder)
            assert record.extracted_package_dir is not None
            licences = record.extracted_package_dir / "info/licenses"
            shutil.copytree(licences, folder / "licences" / record.name.normalized)
    return records


def _copy_what_runs(paths: Iterable[Path], environment: Path, folder: Path) -> None:
    for path in paths:
        if RUNS.fullmatch(str(path)) and not UNUSED.match(str(path)):
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(environment / path, folder / path, follow_symlinks=False)


def add_to_sbom(file: Path, records: Iterable[rattler.PackageRecord]) -> None:
    sbom = json.loads(file.read_bytes())
    sbom["components"] += map(_component, records)
    file.write_text(json.dumps(sbom, indent=2))


def _component(record: rattler.PackageRecord) -> dict[str, object]:
    """Return the package's entry in a CycloneDX SBOM."""
    name, version = record.name.normalized, str(record.version)
    purl = f"pkg:conda/{name}@{version}?build={record.build}&channel=conda-forge&subdir={record.subdir}&type=conda"
    assert record.sha256 is not None
    return {
        "bom-ref": purl,
        "type": "library",
        "name": name,
        "version": version,
        "purl": purl,
        **({"cpe": f"cpe:2.3:a:{CARRIED[name]}:{version}:*:*:*:*:*:*:*"} if CARRIED[name] else {}),
        "hashes": [{"alg": "SHA-256", "content": record.sha256.hex()}],
        "licenses": [{"expression": record.license}],
    }


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["lock"]:
            asyncio.run(print_lock())
        case ["install", arch, cache, folder, sbom]:
            installed = install(SUBDIRS[arch], Path(cache).resolve(), Path(folder))
            add_to_sbom(Path(sbom), installed)
        case _:
            sys.exit(__doc__)
