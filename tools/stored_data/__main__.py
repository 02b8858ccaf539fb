"""Make the fixtures of a release: run its agent and its commands in labs, and save what they store.

    python -m tools.stored_data VERSION [SCENE …]      (`make stored-data RELEASE=VERSION`)

It needs root and git's history. A scene that fails leaves its lab's files and its log in a temporary folder.
"""

import argparse
import ctypes
import shutil
import socket
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from tests.kit.etcd import versions
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.releases import RELEASES, Release
from tests.stored_data.fixture_files import pack
from tools.stored_data.scenes import SCENES, Stage, is_at_least

CLONE_NEWUTS = 0x0400_0000


def main() -> int:
    releases = {release.name: release for release in RELEASES}
    parser = argparse.ArgumentParser(prog="python -m tools.stored_data", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("version", choices=releases)
    parser.add_argument("scenes", nargs="*", metavar="SCENE", help="default: all that the release can play")
    parser.add_argument("--jobs", type=int, default=2, help="how many scenes run at once")
    arguments = parser.parse_args()

    release = releases[arguments.version]
    playable = {scene.__name__: scene for scene, first in SCENES.items() if is_at_least(release, first)}
    if unknown := set(arguments.scenes) - set(playable):
        parser.error(f"release {release.name} has no scene {min(unknown)}: choose from {', '.join(playable)}")

    with ProcessPoolExecutor(arguments.jobs) as pool:
        made = list(pool.map(partial(make, release), [playable[name] for name in arguments.scenes or playable]))
    return 0 if all(made) else 1


def make(release: Release, scene: Callable[[Stage], None]) -> bool:
    """Play one scene and pack its fixture. Return whether that succeeded."""
    folder = Path(mkdtemp(prefix="stored-data-"))
    release.check_out(folder / "code", "agent")

    # Stored documents name the host of a command and the path of etcd. Neither may be this computer's own.
    _rename_host("lab")
    (folder / "etcd").symlink_to(versions.of_line(release.etcd_line).folder)
    stage = Stage(release, folder / "code", folder / "etcd" / "etcd", folder / "work", folder / "saved")

    log = folder / "scene.log"
    try:
        with network_of_its_own(), log.open("w", buffering=1) as output, redirect_stdout(output):
            scene(stage)
    except Exception:  # noqa: BLE001 - the other scenes go on
        print(f"{traceback.format_exc()}{release.name} {scene.__name__} failed: see {log}", flush=True)
        return False

    print(pack(stage.saved, release, scene.__name__), flush=True)
    shutil.rmtree(folder)
    return True


def _rename_host(name: str) -> None:
    """Give this process and its children a host name of their own."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWUTS) == 0, "the recipe needs root"
    socket.sethostname(name)


if __name__ == "__main__":
    sys.exit(main())
