"""Packs and unpacks the fixtures: `releases/VERSION/SCENE.tar.gz` has what one scene of one release has stored.

    SITE/bucket/KEY         each object below the cluster's prefix
    SITE/earlier/N/KEY      the earlier states of an object that was overwritten
    SITE/parameters/NAME    each parameter of the cluster's CAs
    SITE/client-files/NAME  the parameter of each declared client
    SITE/disk/              an instance's data root
    SITE/state/             that instance's state directory, with its TLS keys
    expected.json           what the clients wrote, in the scene `life`

SITE is `site`, and `new-site` for the second lab of a move. All keys and certificates are a lab's, and protect nothing.

GNU tar does the work, because Python's `tarfile` rounds modification times. A quarantined copy's note is valid only
while they are exact.
"""

import json
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.kit.releases import Release

FOLDER = Path(__file__).with_name("releases")
SUFFIX = ".tar.gz"
EXPECTED = "expected.json"
PARAMETERS = {"parameters": "/etcd-asg-agent/lab", "client-files": "/etcd-asg-agent-clients/lab"}
"""A site's folders of parameters, each with its path in a lab's Parameter Store."""


@dataclass(frozen=True)
class Expected:
    """What the recipe knows without any reader of the agent."""

    instance: str  # the instance that has the data root
    keys: dict[str, str]  # all of etcd's keys, from the writes that it has acknowledged
    backed_up: dict[str, str]  # the same at the last snapshot, or at the end of the log archive if there is one

    def write(self, folder: Path) -> None:
        (folder / EXPECTED).write_text(json.dumps(asdict(self), indent=2))

    @classmethod
    def read(cls, folder: Path) -> Expected:
        return cls(**json.loads((folder / EXPECTED).read_text()))


def scenes_of(release: Release) -> list[str]:
    return sorted(path.name.removesuffix(SUFFIX) for path in (FOLDER / release.name).glob(f"*{SUFFIX}"))


def pack(folder: Path, release: Release, scene: str) -> Path:
    """Store a folder as the fixture of a scene, and return the fixture's path."""
    archive = FOLDER / release.name / f"{scene}{SUFFIX}"
    archive.parent.mkdir(parents=True, exist_ok=True)
    anonymous = ("--owner=0", "--group=0", "--numeric-owner", "--pax-option=delete=atime,delete=ctime")
    options = ("--format=posix", "--sort=name", "--gzip", "--sparse", *anonymous)
    subprocess.run(["tar", "--create", *options, "--file", archive, "--directory", folder, "."], check=True)
    return archive


def unpack(release: Release, scene: str, folder: Path) -> Path:
    """Write the fixture of a scene into a new folder, and return that."""
    archive = FOLDER / release.name / f"{scene}{SUFFIX}"
    assert archive.exists(), f"there is no {archive}: run `make stored-data RELEASE={release.name}`"
    folder.mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive, "--directory", folder], check=True)
    return folder


def files_in(folder: Path) -> dict[str, Path]:
    """Return the files and links below a folder, by relative name. A missing folder has none."""
    paths = (path for path in sorted(folder.rglob("*")) if path.is_symlink() or not path.is_dir())
    return {path.relative_to(folder).as_posix(): path for path in paths}
