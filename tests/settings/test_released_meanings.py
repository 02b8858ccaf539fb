"""Compares the readers of this checkout with those of the last release, on values made of awkward parts."""

import json
import random
import runpy
import subprocess
import sys
import tomllib
from itertools import product

import pytest

from agent.settings.schema import DECLARED
from packer.image import data_volume
from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE

pytestmark = pytest.mark.tier("release")

READER = """
import agent, json, os, sys
assert agent.__file__ == os.path.abspath("agent/__init__.py")
from agent.settings.schema import DECLARED

def normal_form(key, method, raw):
    if key not in DECLARED:
        return "no such setting"
    try:
        return DECLARED[key].kind.toml(getattr(DECLARED[key].kind, method)(raw))
    except ValueError:
        return None

json.dump([normal_form(*case) for case in json.load(sys.stdin)], sys.stdout)
"""

PARTS = [
    ["0", "1", "5", "030", "2048", ".", " ", "-", "_", "ms", "s", "m", "h", "d", "w", "M", "MiB", "GiB", "GB", "%"],
    ["etcd", "Z1", "A", "a.b", ".", "/", "*.", ",", ", ", "'", "s3://", "/hostedzone/", "0.0.0.0", "[::1]", ":9379"],
    ["Key=a", "Value=b", "aa=1", 'bb="c"', "--a_b=", ",", ",", " ", "{", "}", "[", "]", '"', '"a":"b"', "="],
]
WORDS = [
    "true",
    "false",
    "True",
    "yes",
    "auto",
    "off",
    "ca",
    "info",
    "INFO",
    "warn",
    "AES256",
    "gp3",
    "",
    "8GB",
    "1TiB",
]
OTHERS = [0, 1, 30, 2379, 1 << 31, 1.5, True, False, [], ["a", "a"], {}, {"Key": "a", "Value": "b"}, {"aa": 1}]


def cases():
    chance = random.Random(0)
    texts = {"".join(chance.choices(parts, k=chance.randint(1, 5))) for parts in PARTS for _ in range(400)}
    keys = {each.kind: key for key, each in DECLARED.items()}.values()
    written = product(keys, ("read", "read_text"), [*sorted(texts), *WORDS])
    return [*written, *product(DECLARED, ["read"], OTHERS)]


def normal_forms(checkout, asked):
    done = subprocess.run(
        [sys.executable, "-c", READER],
        cwd=checkout,
        input=json.dumps(asked),
        capture_output=True,
        text=True,
        check=True,
    )
    return json.loads(done.stdout)


@pytest.fixture(scope="module")
def ours():
    asked = cases()
    return asked, normal_forms(ROOT, asked)


def test_what_a_release_accepts_keeps_its_value_and_the_release_reads_the_normal_form(ours, tmp_path):
    LAST_RELEASE.check_out(tmp_path, "agent")
    asked, now = ours
    printed = sorted({(key, form) for (key, _, _), form in zip(asked, now, strict=True) if form})
    again = [(key, "read", tomllib.loads(f"value = {form}")["value"]) for key, form in printed]
    then = normal_forms(tmp_path, asked + again)
    wanted = [*now, *(form for _, form in printed)]
    compared = [each for each in zip(asked + again, then, wanted, strict=True) if each[1] != "no such setting"]
    assert [(case, old, new) for case, old, new in compared if old is not None and old != new] == []
    refused = [case for case, old in zip(again, then[len(asked) :], strict=True) if old is None]
    assert refused == []
    assert sum(old is not None for _, old, _ in compared) > 1000, "the release accepts enough of the cases"


LINES = [
    *(
        "DEVICE=",
        "DEVICE=/dev/xvdb",
        ' DEVICE = "/dev/xvdc"',
        "DEVICE=none",
        "DEVICE=/dev/xvdd # data",
        "# DEVICE=kept",
    ),
    *("export DEVICE=/dev/xvde", "export DEVICE=", "export", "device=/dev/xvdf", ""),
]


def test_a_data_volume_file_with_which_a_release_ran_names_the_same_device(tmp_path):
    LAST_RELEASE.check_out(tmp_path, "packer/image/data_volume.py")
    released = runpy.run_path(str(tmp_path / "packer/image/data_volume.py"))
    file, ran = tmp_path / "data-volume", 0
    for lines in product(LINES, repeat=3):
        file.write_text("\n".join(lines))
        try:
            device = released["asked_for"](file)
        except released["GivenUp"]:
            continue
        assert data_volume.asked_for(file) == device, lines
        ran += 1
    assert ran > 500
