"""Lays out the checkout's files for a package. `build` runs it in the checkout.

layout.py copy FOLDER PATH...   copies files and folders, each with its path
layout.py links                 prints the manual's short paths, as entries for nfpm.yaml
"""

import json
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

DOC = "/usr/share/doc/etcd-asg-agent"
LITTER = {"__pycache__", ".DS_Store"}


def copy(path: Path, folder: Path) -> None:
    """Copy the files without their modes, which say nothing on a Windows drive."""
    for file in path.rglob("*") if path.is_dir() else [path]:
        if not file.is_dir() and LITTER.isdisjoint(file.parts):
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, folder / file)


def short_paths(docs: Path) -> dict[str, str]:
    """Return the target of each link below DOC.

    The links exist only in the package: on a disk that ignores case, security.md cannot stand beside SECURITY.md.
    """
    top = list(_entries(docs))
    pages = [page for folder in top for page in _entries(folder)]
    return {each.name: str(each) for each in (*top, *pages)}


def _entries(folder: Path) -> Iterator[Path]:
    return (each for each in sorted(folder.glob("*")) if each.name not in LITTER)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["copy", into, *paths]:
            for each in paths:
                copy(Path(each), Path(into))
        case ["links"]:
            for link, target in short_paths(Path("docs")).items():
                print(f"  - {json.dumps({'src': target, 'dst': f'{DOC}/{link}', 'type': 'symlink'})}")
        case _:
            sys.exit(__doc__)
