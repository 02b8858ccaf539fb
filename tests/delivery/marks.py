"""The marks of tests that need root and something that `make delivery` builds or the machine has."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from tests.delivery.paths import CACHE

ON_THE_TREE = [
    pytest.mark.delivery,
    pytest.mark.root,
    pytest.mark.timeout(400),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.skipif(shutil.which("systemd-nspawn") is None, reason="needs systemd-nspawn (systemd-container)"),
    pytest.mark.skipif(not (CACHE / "tree").exists(), reason="no tree: run `make delivery`"),
]

ON_THE_IMAGE = [
    pytest.mark.delivery,
    pytest.mark.root,
    pytest.mark.timeout(400),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.skipif(shutil.which("systemd-nspawn") is None, reason="needs systemd-nspawn (systemd-container)"),
    pytest.mark.skipif(not (CACHE / "image").exists(), reason="no image: run `make delivery`"),
]

ON_LOOP_DEVICES = [
    pytest.mark.delivery,
    pytest.mark.root,
    pytest.mark.skipif(
        os.geteuid() != 0 or not Path("/dev/loop-control").exists(), reason="needs root and loop devices"
    ),
]
