"""Finds the shared libraries that a package needs from the system, so that it declares each one that it does not carry.

system_libraries.py FOLDER deb|rpm   prints their packages for nfpm.yaml, or fails if a library has no known package

It only reads the programs and libraries below FOLDER, so it checks those of any processor.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

from elftools.elf.dynamic import DynamicSection
from elftools.elf.elffile import ELFFile
from elftools.elf.gnuversions import GNUVerNeedSection

GLIBC = (2, 28)
"""The newest version of glibc whose functions a file may use. Amazon Linux 2023 has 2.34."""

_GLIBC = ".".join(map(str, GLIBC))
_OF_GLIBC = {"deb": f"libc6 (>= {_GLIBC})", "rpm": f"glibc >= {_GLIBC}"}

PACKAGE_OF = {
    "ld-linux-aarch64.so.1": _OF_GLIBC,
    "ld-linux-x86-64.so.2": _OF_GLIBC,
    "libc.so.6": _OF_GLIBC,
    "libdl.so.2": _OF_GLIBC,
    "libm.so.6": _OF_GLIBC,
    "libpthread.so.0": _OF_GLIBC,
    "librt.so.1": _OF_GLIBC,
    "libutil.so.1": _OF_GLIBC,
    "libgcc_s.so.1": {"deb": "libgcc-s1", "rpm": "libgcc"},
    "libsqlite3.so.0": {"deb": "libsqlite3-0", "rpm": "sqlite-libs"},
    "libstdc++.so.6": {"deb": "libstdc++6", "rpm": "libstdc++"},
}
"""The libraries that every supported distribution has under the same file name."""


def elf_files(folder: Path) -> Iterator[tuple[Path, ELFFile]]:
    for path in sorted(folder.rglob("*")):
        if path.is_file(follow_symlinks=False):
            with path.open("rb") as file:
                if file.read(4) == b"\x7fELF":
                    yield path, ELFFile(file)


def not_carried(path: Path, elf: ELFFile) -> set[str]:
    """Return the libraries that this file needs, except those that the loader finds by the file's own search path."""
    search_paths = (*_dynamic_entries(elf, "rpath"), *_dynamic_entries(elf, "runpath"))

    # Only a folder relative to the file is in the package. Any other would be looked up on the building machine.
    relative = (each for search_path in search_paths for each in search_path.split(":") if each.startswith("$ORIGIN"))
    folders = [Path(each.replace("$ORIGIN", str(path.parent))) for each in relative]
    needed = _dynamic_entries(elf, "needed")
    return {library for library in needed if not any((folder / library).exists() for folder in folders)}


def _dynamic_entries(elf: ELFFile, kind: str) -> list[str]:
    """Return the values of one kind of instruction to the loader, such as `needed` for DT_NEEDED."""
    sections = (section for section in elf.iter_sections() if isinstance(section, DynamicSection))
    return [getattr(tag, kind) for section in sections for tag in section.iter_tags(f"DT_{kind.upper()}")]


def needs_newer_glibc(elf: ELFFile) -> bool:
    sections = (section for section in elf.iter_sections() if isinstance(section, GNUVerNeedSection))
    names = (each.name for section in sections for _, versions in section.iter_versions() for each in versions)
    versions = (name.removeprefix("GLIBC_") for name in names if name.startswith("GLIBC_2."))
    return any(tuple(map(int, version.split("."))) > GLIBC for version in versions)


def main(folder: Path, packager: str) -> None:
    packages, problems = set[str](), []
    for path, elf in elf_files(folder):
        name = path.relative_to(folder)
        if needs_newer_glibc(elf):
            problems.append(f"{name} needs a newer glibc than {_GLIBC}")
        for library in sorted(not_carried(path, elf)):
            if library in PACKAGE_OF:
                packages.add(PACKAGE_OF[library][packager])
            else:
                problems.append(f"{name} needs {library}, which the package neither carries nor declares")

    if problems:
        advice = "Lock another build, or carry the library (interpreter.py), or declare it (system_libraries.py)."
        sys.exit("\n".join(f"build: {line}" for line in (*problems, advice)))
    print(", ".join(sorted(packages)))


if __name__ == "__main__":
    match sys.argv[1:]:
        case [folder, "deb" | "rpm" as packager]:
            main(Path(folder), packager)
        case _:
            sys.exit(__doc__)
