"""The CAs that the agent passes on from an operator's file: to clients, to commands, and to a combined bundle."""

from pathlib import Path

import pytest

from agent.tls.pem import read_pem
from tests.kit.examples.bundles import MISREAD, READ_WHOLE
from tests.kit.tls_material import Authority


@pytest.mark.parametrize(
    "form", [*READ_WHOLE, "a BOM", "joined to a file with a BOM", "joined without a newline", "all indented", "only CR"]
)
def test_the_cas_of_a_file_are_passed_on_in_the_form_that_etcd_reads(tmp_path: Path, form: str) -> None:
    one, two = Authority(tmp_path, "one").cert.read_bytes(), Authority(tmp_path, "two").cert.read_bytes()
    bundle = tmp_path / "bundle"
    bundle.write_bytes((READ_WHOLE | MISREAD)[form](one, two))
    assert read_pem(bundle) == (one + two).decode()


@pytest.mark.parametrize("form", ["cut short", "a lost character"])
def test_a_damaged_ca_does_not_withhold_the_others(tmp_path: Path, form: str) -> None:
    one, two = Authority(tmp_path, "one").cert.read_bytes(), Authority(tmp_path, "two").cert.read_bytes()
    bundle = tmp_path / "bundle"
    bundle.write_bytes(MISREAD[form](one, two))
    assert read_pem(bundle) == one.decode()
