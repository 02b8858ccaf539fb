"""The CAs that the agent passes on from an operator's file: to clients, to commands, and to a combined bundle."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.model.faults import Refused
from agent.tls.pem import read_pem
from tests.kit.examples.bundles import MISREAD, READ_WHOLE
from tests.kit.tls_material import Authority


def test_the_cas_of_a_file_are_passed_on_all_or_not_at_all(tmp_path: Path) -> None:
    one, two = Authority(tmp_path, "one").cert.read_bytes(), Authority(tmp_path, "two").cert.read_bytes()
    bundle = tmp_path / "bundle"
    for form in MISREAD.values():
        bundle.write_bytes(form(one, two))
        with pytest.raises(Refused, match="etcd would skip"):
            read_pem(bundle)
    for form in READ_WHOLE.values():
        bundle.write_bytes(form(one, two))
        assert read_pem(bundle) == (one + two).decode()
