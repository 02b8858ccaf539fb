"""What `tls` says and refuses. `tls issue` writes a key that only its owner reads."""

import stat
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from agent.aws.permissions import policy
from agent.cli.main import main
from agent.cli.tls.command import clients_need, first_unused, issue_client
from agent.model.faults import Refused
from agent.model.host.certificates import Authorities, IssuedCertificates
from agent.settings import loading
from agent.tls.authorities import Keys, chain_to
from agent.tls.signing import AUTHORITY_LIFE, CertificateSpec, new_authority
from agent.wiring.iam_scope import iam_scope
from lab.aws.iam.policies import Request, allowed
from tests.kit.manual.pages import MANUAL

NOW = datetime(2026, 1, 1, tzinfo=UTC)
GIVEN = ("--set", "cluster.name=prod", "--set", "storage.bucket=acme-etcd")


def of_release_2(keys: Keys) -> Keys:
    """Return the authority as release 0.2.0 creates it, with a path length of 0."""
    root = x509.load_pem_x509_certificate(keys.clients.certificate.encode())
    key = serialization.load_pem_private_key(keys.clients.key.encode(), None)
    builder = x509.CertificateBuilder(root.subject, root.subject, root.public_key(), 1, NOW, NOW + AUTHORITY_LIFE)
    limited = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), True).sign(key, hashes.SHA256())
    pem = limited.public_bytes(serialization.Encoding.PEM).decode()
    return replace(keys, clients=replace(keys.clients, certificate=pem))


def test_a_restart_of_clients_is_asked_for_exactly_if_no_chain_can_be_made() -> None:
    old, new = (Keys(new_authority("peers", NOW), new_authority(name, NOW)) for name in ("old", "new"))
    assert chain_to(old, new, NOW)
    assert "needs no restart until 2035-12-30" in clients_need("issues", 1, old, NOW)
    for issuer, now in ((of_release_2(old), NOW), (old, NOW + AUTHORITY_LIFE)):
        assert chain_to(issuer, new, now) == ()
        assert "must then be restarted" in clients_need("issues", 1, issuer, now)


def test_no_restart_is_promised_only_as_far_as_the_chain_reaches() -> None:
    def authority(year: int) -> Keys:
        return Keys(*(new_authority(f"{name} {year}", NOW.replace(year=year)) for name in ("peers", "clients")))

    line = [authority(2020)]
    for new in map(authority, (2021, 2022, 2023)):
        line.append(replace(new, chain=chain_to(line[-1], new, NOW)))
    for number, year, promise in (
        (1, 2026, "2029-12-29 00:00:00 UTC if it read CA 1 or later"),
        (2, 2026, "2029-12-29 00:00:00 UTC if it read CA 1 or later"),
        (3, 2026, "2029-12-29 00:00:00 UTC if it read CA 1 or later"),
        (4, 2026, "2030-12-30 00:00:00 UTC if it read CA 2 or later"),
        (3, 2030, "2030-12-30 00:00:00 UTC if it read CA 2 or later"),
    ):
        assert promise in clients_need("issues", number, line[number - 1], NOW.replace(year=year))


def test_no_certificate_without_a_common_name_is_issued_while_the_members_present_the_operators(
    capsys: pytest.CaptureFixture[str],
) -> None:
    files = [f"--set=tls.{port}{each}=/etc/{each}" for port in ("", "peer_") for each in ("ca", "cert", "key")]
    words = [
        "--client",
        "app",
        "--no-common-name",
        "--out",
        "/nonexistent",
        "--set=tls.mode=files",
        "--set=tls.also=ca",
    ]
    assert main(["tls", "issue", *words, *GIVEN, *files]) == 1
    assert "can act as the common name of tls.cert" in capsys.readouterr().err


def test_a_client_key_is_private_and_never_overwritten(tmp_path: Path) -> None:
    keys = Keys(new_authority("peers", NOW), new_authority("clients", NOW))
    out = tmp_path / "app"
    until = issue_client(keys, keys.clients.certificate, CertificateSpec("app"), out, NOW, timedelta(days=1))
    assert until == NOW + timedelta(days=1)
    assert stat.S_IMODE((out / "app.key").stat().st_mode) == 0o600
    before = (out / "app.key").read_bytes()
    with pytest.raises(Refused, match="move it away"):
        issue_client(keys, keys.clients.certificate, CertificateSpec("app"), out, NOW, timedelta(days=1))
    assert (out / "app.key").read_bytes() == before


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--client", "../root", "--out", "/nonexistent"), "--client"),
        (("--client", "app", "--out", "/nonexistent", "--machine", "a/b"), "--machine"),
        (("--client", "app", "--out", "/nonexistent", "--machine", ""), "--machine"),
        (("--client", "app", "--out", "/nonexistent", "--life", "1s"), "--life"),
    ],
)
def test_issue_refuses_invalid_arguments(words: tuple[str, ...], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["tls", "issue", *words, *GIVEN, "--set", "tls.mode=ca"]) == 2
    assert said in capsys.readouterr().err


def test_a_lost_authority_is_replaced_by_a_higher_number() -> None:
    """Members would ignore a lower number as a stale read until their certificates need renewal, and then split."""
    issued = IssuedCertificates(Authorities((1, 2), 1), "i-a", "10.0.0.1", NOW, NOW, NOW)
    assert first_unused(issued, None) == 3
    assert first_unused(issued, 7) == 7
    for wanted in (1, 2):
        with pytest.raises(Refused, match="omit --number"):
            first_unused(issued, wanted)


def test_without_certificates_the_operator_must_give_the_number() -> None:
    """A new instance alerts first, and has no certificates that show which numbers were used."""
    with pytest.raises(Refused, match="run this on an instance with certificates"):
        first_unused(None, None)
    assert first_unused(None, 1) == 1


@pytest.mark.parametrize("verb", ["status", "bundle", "rotate", "init"])
def test_tls_commands_refuse_if_tls_is_off(verb: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["tls", verb, *GIVEN]) == 1
    assert 'tls.mode is "off"' in capsys.readouterr().err


def may_the_role_make(number: int, folder: Path) -> bool:
    config = folder / "config.toml"
    config.write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "acme-etcd"\n[tls]\nmode = "ca"\n')
    arn = f"arn:aws:ssm:eu-west-1:123456789012:parameter/etcd-asg-agent/prod/{number:06d}/authority"
    asked = Request("ssm:PutParameter", arn, {"ssm:overwrite": ["false"]})
    return allowed(asked, policy(iam_scope(loading.load(config)))["Statement"])


@pytest.mark.parametrize(("page", "entry"), [("operate.md", "**`no-authority`**"), ("ca.md", "**Keep people from")])
def test_the_docs_say_that_later_authorities_need_an_operator(page: str, entry: str, tmp_path: Path) -> None:
    assert may_the_role_make(1, tmp_path), "any agent may create the first one"
    assert not may_the_role_make(2, tmp_path)
    told = MANUAL[page].read_text().partition(entry)[2].partition("\n#")[0]
    assert "an operator's" in told


def test_no_rotation_begins_during_a_change_of_mode(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["tls", "rotate", *GIVEN, "--set", "tls.mode=ca", "--set", "tls.also=off"]) == 1
    assert "finish the change of mode first" in capsys.readouterr().err
