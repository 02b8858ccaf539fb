"""A report passes on what its instance has for a restore."""

from dataclasses import replace

from agent.model.bucket.generation import Report
from agent.model.decision.actions import FileReport
from agent.model.host.tls import LocalTls, TlsFileContents
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.cluster import TIMEOUT, before_the_first_generation
from tests.kit.examples.successors import FIT


def filed(**facts: object) -> Report:
    example = before_the_first_generation().seeing(**{"reports": (), "installation": FIT, **facts})
    return Report.from_json(example.action_as(FileReport).report.to_json())


def test_a_lasting_fault_is_added() -> None:
    assert filed(reports=TIMEOUT).installation == FIT
    assert "kms:Decrypt" in filed(reports=Unknown(UnknownReason.DENIED, "kms:Decrypt")).installation.problem
    assert filed(tls=LocalTls(TlsFileContents(unusable="no key"))).installation.problem == "no key"


def test_other_free_space_or_an_invalid_value_makes_no_other_report() -> None:
    assert filed(installation=replace(FIT, free_bytes=1)) == filed()
    assert filed(installation=replace(FIT, free_bytes="much")).installation is None
