"""Files and answers that are too large, too deep or endless are refused, and bounds.md names each limit."""

import os
import re
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from agent.aws.imds import Imds
from agent.cli.give_back.candidates import Allowance
from agent.cli.give_back.newer_warning import MOST_SECONDS
from agent.etcd.channels import TlsFiles
from agent.etcd.files import records as etcd_records
from agent.etcd.files.damage import Damage
from agent.etcd.files.inspection import inspect_files
from agent.etcd.metrics import leader_seen
from agent.etcd.protobuf_fields import encode_ints, encode_varint
from agent.host.disk import DataRoot
from agent.model import limits
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.settings import loading
from agent.settings.schema import SettingsError
from agent.system.clock import SystemClock
from agent.telemetry.json_values import plain
from agent.tls.authorities import LONGEST_CHAIN
from agent.wiring.status_client import read_agent_status
from tests.kit.aws.moto_server import PATIENT, answering, unavailable
from tests.kit.checkout import ROOT

DEEP_JSON = b"[" * 25_000 + b"]" * 25_000
OK = b"HTTP/1.0 200 OK\r\n"


def test_the_reference_names_exactly_the_limits_of_the_code() -> None:
    page = (ROOT / "contributing/bounds.md").read_text(encoding="utf-8")
    declared = {each.what: str(each) for each in vars(limits).values() if isinstance(each, limits.Limit)}
    assert dict(re.findall(r"^\| ([^|]+) \| (\d+ \w+) \|", page, re.MULTILINE)) == declared


def test_the_reference_names_the_bounds_of_give_back_and_of_a_bundle() -> None:
    page = (ROOT / "docs/reference/limits.md").read_text(encoding="utf-8")
    assert f"searches at most {Allowance().chunks:,} chunks" in page
    assert f"later writes for at most {MOST_SECONDS} seconds" in page
    assert f"valid for at most {LONGEST_CHAIN} [rotations" in page


def status_at(address: str) -> object:
    flags = {"cluster.name": "prod", "storage.bucket": "acme", "http.listen": address}
    return read_agent_status(loading.load(Path(os.devnull), {}, flags))


READERS: dict[limits.Limit, Callable[[str], object]] = {
    limits.IMDS_ANSWER: lambda address: Imds(f"http://{address}", timeout=PATIENT).region(),
    limits.ETCD_METRICS: lambda address: leader_seen(f"http://{address}", PATIENT),
    limits.AGENT_STATUS: status_at,
}


@pytest.mark.parametrize("limit", READERS, ids=lambda each: each.what)
def test_a_large_answer_is_refused_before_its_end(limit: limits.Limit) -> None:
    pieces = iter([OK + b"\r\n", *[bytes(1 << 20)] * 200])
    for answer in (pieces, [OK + b"Content-Length: 200000000\r\n\r\n"]):
        with answering(answer) as address, pytest.raises(Unavailable, match=str(limit.exceeded())):
            READERS[limit](address)
    assert len(list(pieces)) > 100


def test_an_answer_that_drips_for_ever_times_out() -> None:
    def drops() -> Iterator[bytes]:
        yield OK + b"\r\n"
        while True:
            time.sleep(0.02)
            yield b"a"

    with answering(drops()) as address, unavailable(UnknownReason.TIMEOUT):
        leader_seen(f"http://{address}", timedelta(seconds=0.2))


@pytest.mark.parametrize("body", [DEEP_JSON, b"[]", b'"{}"'], ids=["deep", "list", "text"])
def test_a_status_that_is_no_object_is_no_answer(body: bytes) -> None:
    with answering([OK + b"\r\n" + body]) as address, pytest.raises(Unavailable, match=r"32 levels|expected dict"):
        status_at(address)


def test_a_web_page_is_no_token_of_imds() -> None:
    with answering([OK + b"\r\n<html>\n</html>"]) as address, pytest.raises(Unavailable, match="is this IMDS"):
        READERS[limits.IMDS_ANSWER](address)


SETTINGS = {
    "large": ("#" * (limits.SETTINGS_FILE.most + 1), limits.SETTINGS_FILE),
    "lists": ("a = " + "[" * 50_000, limits.NESTING),
    "dotted key, found before parsing": ("a . 'b'.\"c\"." * 1000, limits.NESTING),
    "dotted section": ("[" + "a." * 3000, limits.NESTING),
    "dotted inline key": ("a = {" + "a." * 3000, limits.NESTING),
    "keys": ("[etcd]\n" + "".join(f"a{n} = 1\n" for n in range(500)), limits.SETTINGS_KEYS),
}


@pytest.mark.parametrize("case", SETTINGS)
def test_settings_over_a_limit_are_one_problem(tmp_path: Path, case: str) -> None:
    text, limit = SETTINGS[case]
    (tmp_path / "config.toml").write_text(text)
    with pytest.raises(SettingsError) as raised:
        loading.load(tmp_path / "config.toml", {}, {})
    assert [each.got for each in raised.value.problems] == [str(limit.exceeded())]


def over(limit: limits.Limit, path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    os.truncate(path, limit.most + 1)
    return path


def test_a_certificate_file_must_be_small_and_regular(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="limit of 1 MiB"):
        TlsFiles(over(limits.PEM_FILE, tmp_path / "ca.pem")).stamp()
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(OSError, match="not a regular file"):
        TlsFiles(tmp_path / "pipe").stamp()


def test_a_large_identity_is_unknown(tmp_path: Path) -> None:
    over(limits.DOCUMENT, tmp_path / "identity.json")
    with pytest.raises(Unavailable, match="limit of 1 MiB"):
        DataRoot(tmp_path, SystemClock(), "b").read()


def test_a_large_raft_log_is_unknown_and_not_damaged(tmp_path: Path) -> None:
    over(limits.RAFT_FILE, tmp_path / "member" / "wal" / f"{0:016x}-{0:016x}.wal")
    with pytest.raises(Unavailable, match="limit of 1 GiB"):
        inspect_files(tmp_path)


def test_a_deep_membership_change_is_damage() -> None:
    change = encode_ints(0, 0, 7) + b"\x22" + encode_varint(len(DEEP_JSON)) + DEEP_JSON
    entry = encode_ints(1, 1, 1) + b"\x22" + encode_varint(len(change)) + change
    with pytest.raises(Damage, match="limit of 32 levels"):
        etcd_records.parse_segment(etcd_records.encode_record(etcd_records.ENTRY, entry, 0), "0.wal", last=True)


def test_a_long_fact_is_cut_after_its_secrets_are_hidden() -> None:
    start = " " * (limits.LOG_TEXT.most - 9)
    assert plain([f"{start}AKIA{'A' * 16} and more"]) == [f"{start}[hidden]…"]
