"""spin searches every order of the steps in `write_stop.pml`."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.tier("release"),
    pytest.mark.skipif(not shutil.which("spin"), reason="no spin: `make tools` installs it"),
]


def violation(folder: Path, variant: str) -> str | None:
    """Return what the search has reached although the model forbids it, or None after a whole search."""
    model = shutil.copy(Path(__file__).with_name("write_stop.pml"), folder)
    for command in (
        ["spin", *(f"-D{each}" for each in variant.split()), "-a", model],
        ["cc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-o", "pan", "pan.c"],  # `provided` rules the reduction out
        ["./pan", "-E", "-m100000"],  # a command may end at any step
    ):
        out = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout
    if found := re.search(r"assertion violated[ !(]*([^)]+)", out):
        return found[1]
    assert "errors: 0" in out, out
    assert not re.search("too small|not completed", out), out
    return None


@pytest.mark.parametrize("variant", ["", "OVERWRITE"])
def test_commands_lose_nothing_and_report_a_loss_that_an_overwritten_hold_causes(variant, tmp_path):
    assert violation(tmp_path, variant) is None


@pytest.mark.parametrize(
    ("variant", "reached"),
    [
        ("OVERWRITE NO_SECOND_LOOK", "lost&&succeeded"),
        ("NO_SWAP", "lost&&record"),
        ("NO_TAKEOVER", "lost&&record"),
        ("WITNESS", "succeeded"),
    ],
)
def test_the_search_finds_a_race_for_each_rule_that_is_left_out(variant, reached, tmp_path):
    assert violation(tmp_path, variant) == reached
