"""The doctor's checks of TLS files, by a handshake in memory, and of the password file."""

import shlex
import textwrap
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.cli.doctor.certificates import Handshake, Pair, check, check_change, check_password, read, try_handshake
from agent.cli.doctor.file_info import Account, FileInfo
from agent.cli.shared.finding import Level
from agent.model.faults import Refused
from agent.model.known import Unknown, UnknownReason
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.problems.tls import failing_connections, tls_warnings
from agent.summary.views import Expiry, Facts, TlsView
from tests.kit.examples.bundles import BOM
from tests.kit.examples.cluster import NOW
from tests.kit.examples.rounds import POLICY
from tests.kit.finding_levels import levels
from tests.kit.tls_material import Authority
from tests.summary.scene import Scene

ADDRESS = "10.0.1.5"


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "ours")


def test_a_valid_pair_completes_the_handshake(authority: Authority) -> None:
    pair = authority.issue("member", (ADDRESS,))
    found = try_handshake(pair.cert, pair.key, authority.cert, ADDRESS)
    assert (found.refused, found.names) == ("", (ADDRESS,))
    assert found.valid_until is not None
    assert timedelta(0) < found.valid_until - datetime.now(UTC) < timedelta(hours=1)


def test_a_wrong_address_expiry_or_issuer_is_refused(authority: Authority, tmp_path: Path) -> None:
    elsewhere = authority.issue("elsewhere", ("10.0.1.6",))
    assert "IP address mismatch" in try_handshake(elsewhere.cert, elsewhere.key, authority.cert, ADDRESS).refused
    over = authority.issue("over", (ADDRESS,), valid=timedelta(minutes=-5))
    assert "expired" in try_handshake(over.cert, over.key, authority.cert, ADDRESS).refused
    foreign = Authority(tmp_path, "theirs").issue("foreign", (ADDRESS,))
    assert "issuer" in try_handshake(foreign.cert, foreign.key, authority.cert, ADDRESS).refused


def test_files_that_do_not_belong_together_are_refused(authority: Authority, tmp_path: Path) -> None:
    one, other = authority.issue("one", (ADDRESS,)), authority.issue("other", (ADDRESS,))
    with pytest.raises(Refused, match="cannot be loaded together"):
        try_handshake(one.cert, other.key, authority.cert, ADDRESS)
    with pytest.raises(FileNotFoundError):
        try_handshake(tmp_path / "none.pem", one.key, authority.cert, ADDRESS)


@pytest.mark.parametrize("file", ["cert", "key", "bundle"])
def test_a_file_that_only_openssl_can_read_is_refused(authority: Authority, tmp_path: Path, file: str) -> None:
    pair = authority.issue("member", (ADDRESS,))
    paths = {"cert": pair.cert, "key": pair.key, "bundle": tmp_path / "bundle"}
    paths["bundle"].write_bytes(authority.cert.read_bytes())
    paths[file].write_bytes(BOM + paths[file].read_bytes())
    with pytest.raises(Refused, match=f"{paths[file]} cannot be used: .* byte order mark"):
        try_handshake(pair.cert, pair.key, paths["bundle"], ADDRESS)


SKIPPING = {
    "another CA is indented": ("bundle", lambda own, other: own + textwrap.indent(other, "  "), False),
    "a BOM before another CA": ("bundle", lambda own, other: BOM.decode() + other + own, False),
    "a BOM before the own CA": ("bundle", lambda own, other: BOM.decode() + own + other, True),
    "the agent cannot load a CA that is cut short": ("bundle", lambda own, other: own + other[:-60], True),
    "a needless issuer is indented": ("cert", lambda own, other: own + textwrap.indent(other, "  "), False),
    "a BOM before the certificate": ("cert", lambda own, other: BOM.decode() + own + other, True),
}


@pytest.mark.parametrize(("file", "form", "fails"), SKIPPING.values(), ids=SKIPPING)
def test_a_skipped_certificate_is_only_a_warning_if_the_pair_works(
    authority: Authority, tmp_path: Path, file: str, form: Callable[[str, str], str], fails: bool
) -> None:
    pair = authority.issue("member", (ADDRESS,), valid=timedelta(days=365))
    paths = {"cert": pair.cert, "bundle": tmp_path / "bundle"}
    paths["bundle"].write_bytes(authority.cert.read_bytes())
    paths[file].write_text(form(paths[file].read_text(), Authority(tmp_path, "other").cert.read_text()))
    pairs = read({"clients": (pair.cert, pair.key, paths["bundle"])}, ADDRESS)
    said = [finding for finding in check("files", pairs, None, datetime.now(UTC)) if finding.check == "tls"]
    assert levels(said) == ([Level.FAILURE] if fails else [Level.OK, Level.WARNING])
    assert str(paths[file]) in said[-1].found
    assert "etcd would skip 1 of its 2 certificates" in said[-1].found


def test_both_pairs_of_the_settings_are_tried(authority: Authority, tmp_path: Path) -> None:
    good, bad = authority.issue("good", (ADDRESS,)), authority.issue("bad", ("10.0.1.6",))
    files = {
        "clients": (good.cert, good.key, authority.cert),
        "peers": (bad.cert, bad.key, authority.cert),
        "not named": (None, None, None),
    }
    clients, peers = (each.handshake for each in read(files, ADDRESS))
    assert isinstance(clients, Handshake)
    assert isinstance(peers, Handshake)
    assert (clients.refused == "", peers.refused == "") == (True, False)

    gone = {**files, "clients": (tmp_path / "none.pem", good.key, authority.cert)}
    said = list(check("files", read(gone, ADDRESS), None, datetime.now(UTC)))
    assert [each.level for each in said if each.check == "tls"] == [Level.FAILURE, Level.FAILURE]
    assert "No such file" in said[0].found


# ---- judged ---------------------------------------------------------------------------------------------------------

NOON = datetime(2026, 11, 25, 12, tzinfo=UTC)


def pair(days_left: float, of_days: float = 365, key_mode: int = 0o600, owner_id: int = 998) -> Pair:
    until = NOON + timedelta(days=days_left)
    shaken = Handshake("", until - timedelta(days=of_days), until, (ADDRESS,))
    return Pair("tls.cert", shaken, FileInfo(Path("/etc/etcd/key.pem"), "etcd", owner_id, key_mode))


DENIED, ABSENT = Unknown(UnknownReason.DENIED, "may not"), Unknown(UnknownReason.OURS, "no such file")
PAIRS = {
    "valid": (pair(60), [Level.OK, Level.OK]),
    "expires soon": (pair(13), [Level.WARNING, Level.OK]),
    "short-lived, half used": (pair(0.5, of_days=1), [Level.OK, Level.OK]),
    "short-lived, expires soon": (pair(0.1, of_days=1), [Level.WARNING, Level.OK]),
    "a world-readable key": (pair(60, key_mode=0o644), [Level.OK, Level.WARNING]),
    "a key that only root can read": (pair(60, owner_id=0), [Level.OK, Level.FAILURE]),
    "root's key, readable by the group": (pair(60, owner_id=0, key_mode=0o640), [Level.OK, Level.OK]),
    "unknown validity": (Pair("tls.cert", Handshake(""), None), [Level.UNKNOWN]),
    "unreadable files": (Pair("tls.cert", DENIED, DENIED), [Level.UNKNOWN]),
    "missing files": (Pair("tls.peer_cert", ABSENT, None), [Level.FAILURE]),
}


@pytest.mark.parametrize(("given", "expected"), PAIRS.values(), ids=PAIRS)
def test_certificate_and_key(given: Pair, expected: list[Level]) -> None:
    assert levels(check("files", [given], Account("etcd", 998), NOON)) == expected


PASSWORD = Path("/etc/etcd/password")


@pytest.mark.parametrize(
    ("file", "level"),
    [
        (FileInfo(PASSWORD, "etcd", 998, 0o600), Level.OK),
        (FileInfo(PASSWORD, "etcd", 998, 0o640), Level.FAILURE),
        (FileInfo(PASSWORD, "root", 0, 0o600), Level.FAILURE),
        (None, Level.FAILURE),
        (DENIED, Level.UNKNOWN),
    ],
)
def test_only_the_agent_may_read_the_password(file: FileInfo | Unknown | None, level: Level) -> None:
    assert levels(check_password(file, PASSWORD, Account("etcd", 998))) == [level]


def test_disabled_tls_is_mentioned() -> None:
    (found,) = check("off", (), None, NOON)
    assert found.level is Level.OK
    assert "unencrypted" in found.found


def test_an_unfinished_change_of_mode_is_a_warning() -> None:
    assert [each.level for also in ("", "off", "files") for each in check_change(also)] == [Level.WARNING] * 2


def test_before_the_first_issue_there_is_one_finding() -> None:
    (found,) = check("ca", (), None, NOON)
    assert "no certificates yet" in str(found)


@pytest.mark.parametrize(("mode", "owner_id", "fix"), [(0o644, 998, ["chmod", "o="]), (0o600, 0, ["chown", "etcd"])])
def test_a_shell_reads_the_key_in_its_fix(mode: int, owner_id: int, fix: list[str]) -> None:
    key = FileInfo(Path('/etc/ann\'s "own" key'), "etcd", owner_id, mode)
    _, found = check("files", [replace(pair(60), key=key)], Account("etcd", 998), NOON)
    assert shlex.split(found.fix) == [*fix, str(key.path)]


@pytest.mark.parametrize(
    ("days_left", "ends_with_the_ca", "advice"),
    [
        (10, False, "The agent renews it"),
        (-1, False, "The agent renews it"),
        (10, True, "tls rotate"),
        (-1, True, "tls init"),
    ],
)
def test_with_the_agents_ca_the_advice_is_that_of_status(days_left: int, ends_with_the_ca: bool, advice: str) -> None:
    end = NOW + timedelta(days=days_left)
    handshake = Handshake("", end - timedelta(days=365), end) if days_left > 0 else Handshake("it has expired")
    (finding,) = check("ca", [Pair("client.pem", handshake, None)], None, NOW, *([end] if ends_with_the_ca else []))
    assert advice in finding.fix

    expiry = Expiry("client.pem", end)
    view = TlsView(client_fault=handshake.refused, certificate=expiry, authority=expiry if ends_with_the_ca else None)
    evidence = Evidence(NOW, replace(POLICY, issues_certificates=True), "i-a", Roster(), Facts(), {}, {}, own_tls=view)
    (problem,) = (*failing_connections(evidence), *tls_warnings(Scene().summary(), evidence))
    assert advice in problem.todo
