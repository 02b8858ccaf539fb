"""Makes the fixture of one scene, in a process of its own. That process cannot import a package's `__main__`."""

import os
import shutil
import socket
import traceback
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import mkdtemp

from tests.kit.etcd import versions
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.releases import Release
from tests.stored_data.fixture_files import pack
from tools.stored_data.scenes import Stage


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
    assert os.geteuid() == 0, "the recipe needs root"
    os.unshare(os.CLONE_NEWUTS)
    socket.sethostname(name)
