"""Packer's templates are formatted. Terraform reads the same language, and fails where it is none."""

import os
import subprocess

import pytest

from tests.delivery.paths import PACKER, TEMPLATES

pytestmark = pytest.mark.delivery


@pytest.mark.parametrize("name", TEMPLATES)
def test_the_template_is_formatted(name: str) -> None:
    text = (PACKER / name).read_text()
    environment = {"PATH": os.environ["PATH"], "CHECKPOINT_DISABLE": "1"}
    done = subprocess.run(
        ["terraform", "fmt", "-"], input=text, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout == text
