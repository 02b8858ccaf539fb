"""Says what is in a build of etcd: its SBOM, and the licences of all that is linked into its programs.

Go itself reports both, so the same pins give the same bytes on every machine.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

STANDARD_LIBRARY = "stdlib"
"""The name under which scanners look up Go's own vulnerabilities."""
LICENCE_FILE = re.compile(r"(LICEN[CS]E|COPYING|COPYRIGHT|NOTICE|PATENTS)([._-][\w.-]+)?(?<!\.go)", re.IGNORECASE)

LIST_PACKAGES = (
    "-f={{if .Standard}}stdlib\t{{context.GOROOT}}{{else}}{{.Module.Path}}\t{{.Module.Dir}}{{end}}\t{{.Dir}}"
)
"""Makes `go list` print a line for each package: its module, that module's folder, and its own folder."""


class NoLicence(Exception):
    """A linked module has no file with its licence."""


@dataclass(frozen=True)
class Program:
    file: Path
    build_info: Any
    """What `go version -m -json` reads out of the file."""


def sbom(version: str, arch: str, programs: Mapping[str, Program]) -> bytes:
    """Return a CycloneDX document with each program, by its name, and the modules that are linked into it."""
    etcd = {
        "type": "application",
        "bom-ref": "etcd",
        "name": "etcd",
        "version": version,
        "description": f"etcd's programs for linux/{arch}, built from their Go modules",
        "licenses": [{"license": {"id": "Apache-2.0"}}],
    }
    components: dict[str, Any] = {}
    dependencies = [{"ref": "etcd", "dependsOn": [f"bin/{name}" for name in programs]}]
    for name, program in programs.items():
        info, reference = program.build_info, f"bin/{name}"
        linked = [_library(STANDARD_LIBRARY, "v" + info["GoVersion"].removeprefix("go"))]
        linked += [_module(module) for module in (info["Main"], *info["Deps"])]
        components |= {library["bom-ref"]: library for library in linked}
        components[reference] = {
            "type": "file",
            "bom-ref": reference,
            "name": name,
            "version": version,
            "hashes": _hashes(hashlib.sha256(program.file.read_bytes()).digest()),
        }
        dependencies.append({"ref": reference, "dependsOn": sorted(library["bom-ref"] for library in linked)})

    # A time or a serial number would make each build another file.
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": etcd},
        "components": [components[reference] for reference in sorted(components)],
        "dependencies": dependencies,
    }
    return json.dumps(document, indent=2).encode() + b"\n"


def _module(module: Any) -> dict[str, Any]:
    """Return a module as a component. Its hash is that of go.sum, which covers the module's files."""
    checksum = base64.b64decode(module["Sum"].removeprefix("h1:"))
    return _library(module["Path"], module["Version"]) | {"hashes": _hashes(checksum)}


def _library(name: str, version: str) -> dict[str, Any]:
    purl = f"pkg:golang/{name}@{quote(version)}"
    return {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}


def _hashes(sha256: bytes) -> list[dict[str, str]]:
    return [{"alg": "SHA-256", "content": sha256.hex()}]


def licences(packages: Iterable[str]) -> bytes:
    """Return the licences and notices for the lines of LIST_PACKAGES, each below its module and file name."""
    files: dict[str, Path] = {}
    for package in packages:
        module, root, folder = package.split("\t")

        # Code that a module has copied from another project keeps its licence in a subfolder.
        below_root = Path(folder).relative_to(root)
        found = [file for each in (below_root, *below_root.parents) for file in _licence_files(root / each)]
        if not found:
            raise NoLicence(module)
        files |= {f"{module}/{file.relative_to(root)}": file for file in found}
    return b"".join(f"==> {name} <==\n\n".encode() + files[name].read_bytes() + b"\n\n" for name in sorted(files))


def _licence_files(folder: Path) -> list[Path]:
    return [file for file in folder.iterdir() if LICENCE_FILE.fullmatch(file.name) and file.is_file()]
