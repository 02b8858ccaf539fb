"""Which flags each line of etcd refuses or ignores."""

import pytest

from agent.model.etcd.flags import Effect, FlagVerdict, fix_for, is_for_another_line, unfit_flags
from agent.model.etcd.risky_flags import ISSUED_KEYS, KeyKind, risky_flags
from agent.model.etcd.versions import LINES
from tests.kit.etcd.flags import FLAG_CASES


@pytest.mark.parametrize(("extra", "expected"), FLAG_CASES, ids=str)
def test_what_each_line_does(extra: dict[str, str], expected: str) -> None:
    found = [unfit_flags(extra, line.minor) for line in LINES]
    assert [str(each[0]).split()[2] if each else "takes" for each in found] == expected.split()


@pytest.mark.parametrize(
    ("flag", "fix"),
    [
        ("experimental-memory-mlock", "rename it to memory-mlock,"),
        ("experimental-enable-lease-checkpoint", 'replace it by feature-gates = "LeaseCheckpoint=true"'),
        ("experimental-never-existed", "remove it"),
    ],
)
def test_the_fix_names_the_replacement(flag: str, fix: str) -> None:
    (unfit,) = unfit_flags({flag: "true"}, (3, 7))
    assert unfit.fix.startswith(fix)


def test_an_ignored_flag_is_no_mistake_beside_its_other_form() -> None:
    both = {"memory-mlock": "true", "experimental-memory-mlock": "true"}
    assert is_for_another_line("memory-mlock", both, (3, 5))
    assert is_for_another_line("experimental-memory-mlock", both, (3, 7))
    assert not is_for_another_line("memory-mlock", {"memory-mlock": "true"}, (3, 5))
    assert not is_for_another_line("mlock", {"mlock": "true"}, (3, 5))


def test_a_verdict_has_etcds_message_and_the_tables_fix() -> None:
    assert str(FlagVerdict("cors", Effect.REFUSED, "invalid value")) == "etcd refuses cors: invalid value"
    assert fix_for("memory-mlock", {"memory-mlock": "true"}, (3, 5)) == "rename it to experimental-memory-mlock"
    assert "etcd --help" in fix_for("cors", {"cors": "%"}, None)


@pytest.mark.parametrize(
    ("flag", "risky", "harmless"),
    [
        ("enable-v2", "True", "false"),
        ("enable-log-rotation", "true", "false"),
        ("unsafe-no-fsync", "1", "0"),
        ("strict-reconfig-check", "f", "true"),
        ("tls-min-version", "TLS1.3", "TLS1.2"),
    ],
)
def test_a_flag_is_risky_by_its_value(flag: str, risky: str, harmless: str) -> None:
    assert list(risky_flags({flag: risky, "snapshot-count": "1"}, (3, 5))) == [flag]
    assert not risky_flags({flag: harmless}, (3, 5))


def test_cipher_suites_are_risky_if_none_fits_a_certificate() -> None:
    rsa, ecdsa = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    assert risky_flags({"cipher-suites": rsa}, None, ISSUED_KEYS)
    assert risky_flags({"cipher-suites": ecdsa}, None, set(KeyKind))
    assert not risky_flags({"cipher-suites": f"{rsa},{ecdsa}"}, None, set(KeyKind))
    assert not risky_flags({"cipher-suites": ""}, None, ISSUED_KEYS)
    assert not risky_flags({"cipher-suites": rsa}, None, ())


def test_the_v2_api_is_no_risk_on_a_line_that_lacks_it() -> None:
    assert not risky_flags({"enable-v2": "true"}, (3, 6))
    assert risky_flags({"enable-v2": "true"}, None)
