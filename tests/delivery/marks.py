"""The marks of tests that boot what `make delivery` has built, or that use loop devices."""

import os
import shutil
from pathlib import Path

import pytest

from tests.delivery.paths import DEBIANS


def _booted_from(built: str) -> list[pytest.MarkDecorator]:
    is_built = all((debian.folder / built).exists() for debian in DEBIANS.values())
    return [
        pytest.mark.delivery,
        pytest.mark.root,
        pytest.mark.timeout(400),
        pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
        pytest.mark.skipif(shutil.which("systemd-nspawn") is None, reason="needs systemd-nspawn (systemd-container)"),
        pytest.mark.skipif(not is_built, reason=f"no {built}: run `make delivery`"),
    ]


ON_THE_TREE, ON_THE_IMAGE = _booted_from("tree"), _booted_from("image")
ON_LOOP_DEVICES = [
    pytest.mark.delivery,
    pytest.mark.root,
    pytest.mark.skipif(
        os.geteuid() != 0 or not Path("/dev/loop-control").exists(), reason="needs root and loop devices"
    ),
]
